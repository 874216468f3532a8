"""What a program does with the jobs of a consumer group: it takes them, works on them, and settles or releases them.

``_job_holder`` keeps the jobs at the leader meanwhile. As there, no lock guards the state, because ``close()`` may
interrupt any line from a signal handler.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from collections.abc import Callable, Iterable, Iterator

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER, Refusal, holds
from .._errors import Closed, NotExecuted
from .._io._forks import guard_forks, unguard_forks
from .._io._hosts import check_main_guard
from .._io._process import notice_fork
from .._io._runtime import log
from ._job import End, Job, check_retry_delay
from ._job_holder import HasJob, JobHolder, job_of
from ._outcome import Outcome
from ._subscriber import REPLY_TIMEOUT


def _current_taker() -> int:
    """Identify the calling task, or else the thread."""
    try:
        task = asyncio.current_task()
    except RuntimeError:
        task = None
    return threading.get_ident() if task is None else id(task)


class Durable[V: HasJob](JobHolder[V]):
    """A worker of a consumer group. It fetches one event at a time, so a slow worker holds up no other."""

    def __init__(
        self, client: Client, kind: Callable[..., V], topic: str, group: str, options: dict[str, float], backoff: float
    ) -> None:
        super().__init__(client, kind, topic, group, options)
        self._backoff = backoff
        self._uses_blocks = False  # the program has entered the block of a job

    def take(self) -> V | None:
        check_main_guard("take a job")
        while (event := super().take()) is not None:
            job = job_of(event)
            if self.closed:  # close() has come between the check and the removal from the buffer
                self._forget(job)
                raise Closed(f"{self.name} is closed")
            if job.end is not None:  # a new leader has given it to another worker
                continue
            if self._has_expired(job):
                self._forget(job)
                continue
            now = time.monotonic()
            self._not_begun.discard(job.offset)
            self._received.add(job.offset)
            job.taker, job.until = _current_taker(), now + self._ack_wait
            job.taken = now
            self._claimer.start()
            return event
        return None

    async def ack(self, job: Job) -> None:
        await self._settle(Outcome.acknowledged(job))

    async def retry(self, job: Job, delay: float | None, error: BaseException | None) -> None:
        if delay is not None:
            check_retry_delay("delay", delay)
        job.check_held()
        seconds = job.backoff(self._backoff) if delay is None else float(delay)
        await self._give_back(Outcome.retried(job, seconds, error))

    async def reject(self, job: Job, reason: str, error: BaseException | None) -> None:
        if not isinstance(reason, str):
            raise TypeError(f"reason must be a string, got {reason!r}")
        job.check_held()
        await self._give_back(Outcome.rejected(job, reason, error))

    async def _give_back(self, outcome: Outcome) -> None:
        job = outcome.job
        # The leader ignores the outcome of a job that has gone to another attempt, but an extension finds that out.
        if not job.is_pinned and time.monotonic() > job.until:
            with self._owing_in_an_outage(outcome):
                await self._extend_at_the_leader(job)
        await self._settle(outcome)

    async def extend(self, job: Job) -> None:
        job.check_held()
        if job.in_block and self._in_outage and self._refusal is None:
            job.taken = time.monotonic()  # the next leader learns of the progress from the claims
            return
        try:
            await self._extend_at_the_leader(job)
        except NotExecuted:
            if not job.in_block or self.client.runtime.closed:
                raise
            self._in_outage = True

    async def begin(self, job: Job) -> None:
        """Enter the with block of a job. From now on, the background claims extend the job."""
        job.check_held()
        if job.in_block:
            raise RuntimeError(f"the event at offset {job.offset} is in a with block already")
        if not job.reserve("block"):
            job.end = End.RELEASED
            job.check_held()
        job.in_block, job.settled = True, False
        self._uses_blocks = True
        try:
            # A job that has waited, as in the queue of a thread pool, may be running elsewhere by now.
            has_waited = time.monotonic() - job.extended >= self._ack_wait / 3
            if has_waited or self._jobs.get(job.offset) is not job:
                await self._extend_at_the_leader(job)
        except BaseException:
            job.in_block = False
            job.unreserve()
            raise
        self._claimer.start()
        guard_forks(job, keep_handler=False)

    async def finish(self, job: Job, error: BaseException | None, *, failed: bool) -> None:
        """Leave the block of a job."""
        notice_fork()
        unguard_forks(job)
        try:
            if job.settled:
                return
            if not failed:
                await self.ack(job)
            elif job.end is None:
                await self._retry_after_failure(job, error)
        finally:
            job.in_block = False
            if not job.is_owed:
                self._forget(job)

    async def _retry_after_failure(self, job: Job, failure: BaseException | None) -> None:
        try:
            await self.retry(job, None, failure)
        except Exception as error:  # noqa: BLE001 (the program must get the exception of its job)
            when = "a leader is back" if job.is_owed else "its ack_wait"
            log.warning("%s cannot retry the event at offset %d before %s: %s", self.name, job.offset, when, error)

    async def close(self) -> None:
        # This takes no lock and calls no node. If the connection stays, the next claim returns what was prefetched.
        self.closed = True
        self._drop_buffered()
        self._disconnect_if_over()

    async def end_iteration(self) -> None:
        # Other threads and tasks may iterate too, and still be at work.
        taker = _current_taker()
        jobs = [job for job in self._running() if job.taker == taker]
        if self._uses_blocks:
            # The loop's body has returned for these jobs. So a job that is not in a with block has not begun, and is
            # probably queued in a thread pool.
            for job in jobs:
                if not job.settled and not job.is_pinned and job.reserve("release"):
                    job.end = End.RELEASED
                    self._not_begun.add(job.offset)
                    self._forget(job)
        await self._release(job for job in jobs if job.end is None)

    async def release(self) -> None:
        await self.close()
        await self._release(self._running())

    async def _release(self, jobs: Iterable[Job]) -> None:
        released = [job for job in jobs if not job.is_pinned and job.reserve("release")]
        for job in released:
            job.end = End.RELEASED
        if self._not_begun:
            await self._return_not_begun()
        if not self._owed and all(job.end is End.RELEASED for job in self._jobs.copy().values()):
            await super().close()
            self._jobs.clear()
        # The connection may have to stay for other jobs. And a new leader, which has not seen it end, would keep the
        # jobs for their ack_wait.
        for job in released:
            self._forget(job)
        numbered = [job.hold() for job in released if job.group == self._token]
        if numbered:
            cause = "its worker has closed the subscription"
            with contextlib.suppress(CommunicationError, ValueError, PermissionError):  # then ack_wait releases them
                await self._write("retry_events", holds(numbered), 0.0, cause, self._token, timeout=REPLY_TIMEOUT)

    async def _settle(self, outcome: Outcome) -> None:
        """Keep a job while the cluster records its outcome, which may take an election."""
        job = outcome.job
        job.settled = job.settling = True
        try:
            with self._owing_in_an_outage(outcome):
                await self._write(outcome.method, *outcome.arguments)
            job.end = outcome.end
            self._forget(job)
        except ValueError as error:
            if Refusal.OTHER_GROUP.explains(error):
                job.end = End.OTHER_GROUP
                self._forget(job)
                job.check_held()
            raise
        finally:
            job.settling = False

    @contextlib.contextmanager
    def _owing_in_an_outage(self, outcome: Outcome) -> Iterator[None]:
        """If the with block reaches no leader, keep the outcome to report it later."""
        job = outcome.job
        try:
            yield
        except CommunicationError as error:
            if job.end is not End.ACKNOWLEDGED:
                job.settled, job.owed, job.outage = True, outcome.end, error
                self._owed.add(outcome)
                self._jobs.setdefault(job.offset, job)  # so that a new leader keeps it from other workers
                self._claimer.start()
            raise

    async def _write(self, method: str, *args: object, timeout: float | None = None) -> None:
        await self.client.write(
            method, self._topic, self._group, *args, obj=EVENT_SERVICE, serializer=SERIALIZER, timeout=timeout
        )
