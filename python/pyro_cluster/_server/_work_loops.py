"""The loops of ``pc.work``, which take jobs and run them in threads or in tasks.

All of it happens in daemon threads. The main thread only waits, so the KeyboardInterrupt of a signal interrupts no job,
and a second one can end the process.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import logging
import os
import ssl
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any

from .._codec._codes import Code, code_of
from .._errors import Closed, NotExecuted
from .._io._runtime import run
from .._services._stream import AsyncStream, Stream
from .._services._subscribe import AsyncEvent, BaseEvent, Event
from .._services._worker import Durable

log = logging.getLogger("pyro_cluster.work")

_POLL_INTERVAL = 0.05  # flags are polled, because a KeyboardInterrupt can leave a lock held
_REMINDER_INTERVAL = 30.0  # seconds between log lines about the jobs that a stopping worker waits for


class Worker(ABC):
    """What the two kinds of worker share: the start, the stop, and what they log."""

    def __init__(self, jobs: Durable[Any], function: Callable[[Any], Any], concurrency: int) -> None:
        self._jobs, self._function, self._concurrency = jobs, function, concurrency
        self._pid = os.getpid()
        self._context = contextvars.copy_context()
        self._running: set[BaseEvent[Any]] = set()
        self._is_stopping = False
        self._has_begun = False
        self._has_ended = False
        self._error: BaseException | None = None  # the error that has stopped the worker, if any

    @abstractmethod
    def _work(self) -> None:
        """Run the jobs until the worker stops, and close the connection."""

    def run(self) -> None:
        """Start the worker, and wait until an error stops it."""
        self._start_thread(self._main)
        while not self._is_stopping:
            time.sleep(_POLL_INTERVAL)

    def close(self) -> None:
        """Take no more jobs, and wait for those that run. Raise the error that has stopped the worker, if any."""
        self._is_stopping = True
        reminder = 0.0
        while self._has_begun and not self._has_ended:  # a thread that begins later takes no job
            awaited = self._awaited()
            if awaited and time.monotonic() >= reminder:
                log.warning("%s waits for %s before it stops; a second signal ends it now", self._jobs.name, awaited)
                reminder = time.monotonic() + _REMINDER_INTERVAL
            time.sleep(_POLL_INTERVAL)
        if self._error is not None:
            raise self._error

    def _awaited(self) -> str:
        awaited = [_name_of(job) for job in sorted(self._running.copy(), key=lambda job: job.offset or 0)]
        if self._jobs.owes_outcomes():
            awaited.append("a leader to record its finished jobs")
        return ", ".join(awaited)

    def _start_thread(self, target: Callable[[], None]) -> threading.Thread:
        thread = threading.Thread(target=target, name=f"pyro_cluster: {self._jobs.name}", daemon=True)
        thread.start()
        return thread

    def _main(self) -> None:
        self._has_begun = True
        with self._stopping_at_the_end():
            self._context.copy().run(self._work)
        self._has_ended = True

    @contextlib.contextmanager
    def _stopping_at_the_end(self) -> Iterator[None]:
        """Stop the worker when the block ends, and keep an error for the main thread."""
        try:
            yield
        except Closed:
            pass
        except BaseException as error:  # noqa: BLE001 (close raises it)
            self._error = self._error or error
        self._is_stopping = True

    async def _close_when_stopping(self) -> None:
        """Wait for the stop, and then end the waits for a node and for a job."""
        while not self._is_stopping:
            await self._jobs.client.runtime.sleep(_POLL_INTERVAL)
        await self._jobs.close()

    async def _subscribe(self) -> None:
        """Join the consumer group, and retry for as long as the nodes are unreachable."""
        while not self._jobs.opened:
            try:
                await self._jobs.fill(time.monotonic())
            except NotExecuted as error:
                if isinstance(error, Closed) or _is_not_admitted(error):
                    raise
                log.warning("%s, and goes on trying", error)
        log.info("%s waits for jobs", self._jobs.name)

    async def _leave(self) -> None:
        """Close the connection once all outcomes are reported, so that no finished job runs again."""
        try:
            while self._jobs.owes_outcomes():
                await self._jobs.client.runtime.sleep(_POLL_INTERVAL)
            await self._jobs.release()
        finally:
            await self._jobs.client.close()

    def _admit(self, job: BaseEvent[Any]) -> None:
        job.attempt  # noqa: B018 (it raises at nodes that cannot hold a job, where every job would fail)
        self._running.add(job)

    def _log_failure(self, job: BaseEvent[Any], error: BaseException) -> None:
        """Log what the block of a job has raised, which fails this job alone."""
        if os.getpid() != self._pid:
            raise error
        state = job._job
        if state is not None and state.owed is not None and error is state.outage:
            log.warning("%s will be %s when a leader is back: %s", _name_of(job), state.owed.name.lower(), error)
        else:
            log.exception("%s: attempt %d has failed", _name_of(job), job.attempt)


class ThreadWorker(Worker):
    """Runs a plain function. Its threads last as long as the worker, so they can keep connections to a database."""

    def _work(self) -> None:
        self._taking = threading.Lock()
        threads: list[threading.Thread] = []
        with self._stopping_at_the_end():
            for _ in range(self._concurrency):
                threads.append(self._start_thread(self._loop))
            run(self._close_when_stopping())
        run(self._jobs.close())
        for thread in threads:
            thread.join()
        run(self._leave())

    def _loop(self) -> None:
        with self._stopping_at_the_end():
            # A process that a job has forked ends with that job, and must not become a worker.
            while os.getpid() == self._pid:
                self._context.copy().run(self._run, self._take())

    def _take(self) -> Event[Any]:
        """Wait for a job. Only one of the idle threads asks the leader at a time."""
        with self._taking:
            if self._is_stopping:
                raise Closed
            if not self._jobs.opened:
                run(self._subscribe())
                self._stream = Stream[Event[Any]](self._jobs)
            job = self._stream.get()
        self._admit(job)
        return job

    def _run(self, job: Event[Any]) -> None:
        try:
            with job:
                _check_has_run(self._function(job))
        except BaseException as error:  # noqa: BLE001 - it fails only this job
            self._log_failure(job, error)
        finally:
            self._running.discard(job)


class TaskWorker(Worker):
    """Runs an async function, in a task for each job."""

    def _work(self) -> None:
        asyncio.run(self._work_on_the_loop())

    async def _work_on_the_loop(self) -> None:
        closing = asyncio.create_task(self._close_when_stopping())
        stream = AsyncStream[AsyncEvent[Any]](self._jobs)
        tasks: set[asyncio.Task[None]] = set()
        room = asyncio.Semaphore(self._concurrency)
        with self._stopping_at_the_end():
            await self._subscribe()
            while await room.acquire() and not self._is_stopping:
                job = await stream.get()
                self._admit(job)
                task = asyncio.create_task(self._run(job))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
                task.add_done_callback(lambda _: room.release())
        await asyncio.wait([closing, *tasks])
        await self._leave()

    async def _run(self, job: AsyncEvent[Any]) -> None:
        try:
            async with job:
                _check_has_run(await self._function(job))
        except BaseException as error:  # noqa: BLE001 - it fails only this job
            self._log_failure(job, error)
        finally:
            self._running.discard(job)


def _check_has_run(result: object) -> None:
    """Fail a job whose function has only returned the work, as a lambda around an async function does."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("the function has returned a coroutine, which nobody awaits: await it in an `async def`")


def _name_of(job: BaseEvent[Any]) -> str:
    return f"job {job.id}" if job.id else f"the job at offset {job.offset}"


def _is_not_admitted(error: BaseException) -> bool:
    """Report whether the cause of an error lasts until credentials or certificates change."""
    is_denied = code_of(error) in (Code.ACCESS_DENIED, Code.TLS_REQUIRED)
    if is_denied or isinstance(error, ssl.SSLError):
        return True
    return error.__cause__ is not None and _is_not_admitted(error.__cause__)
