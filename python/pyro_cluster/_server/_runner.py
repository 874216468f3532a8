"""Runs the application's code: plain methods in the calling thread, and async ones on an event loop."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import logging
import math
import queue
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any, Protocol

from Pyro5.callcontext import current_context

from ._abandonment import WATCH
from ._containment import Raised, contain, raise_replacement
from ._context import CURRENT, task_factory, with_pyro_context
from ._encoder import IMMUTABLE, Encoder, copy_response_annotations
from ._expose import Operation

log = logging.getLogger("pyro_cluster.serve")

_CONTAINERS = frozenset({list, tuple, dict})
_DATA = IMMUTABLE | _CONTAINERS
_RETRY = 0.1  # seconds before an event loop that has failed runs again
# Seconds to wait for the cleanup of an abandoned async generator. It then continues in the background.
_CLEANUP_WAIT = 5.0


class ReaderGone(Exception):
    """The reader of an iterator has hung up. This does not count as an error of the method."""


class ThreadlessCall(Protocol):
    """A call of an async method for which no thread waits."""

    context: contextvars.Context
    pyro_values: dict[str, Any]

    def begin(self) -> Any: ...

    def end(self, outcome: object) -> None: ...

    def end_cancelled(self) -> None: ...


class _Steps:
    """The items of an async generator, on their way to the thread of its reader. None marks the end."""

    def __init__(self) -> None:
        self.queue = queue.SimpleQueue[Any]()
        self.woken = threading.Event()
        self.has_begun = False  # A task that is cancelled before it begins does not clean up.
        self.cleaned_up = threading.Event()

    def put(self, step: object) -> None:
        self.queue.put(step)
        self.woken.set()


class _OwnLoop:
    """An event loop in a thread of its own, which nothing but ``close`` ends."""

    def __init__(self) -> None:
        self._is_closing = False
        self.loop = asyncio.new_event_loop()
        self.loop.set_task_factory(task_factory)
        try:
            threading.Thread(target=self._run, name="pyro-cluster methods", daemon=True).start()
        except RuntimeError:
            self.loop.close()
            raise

    def close(self) -> None:
        self.loop.call_soon_threadsafe(self._stop)

    def _stop(self) -> None:
        self._is_closing = True
        self.loop.stop()

    def _run(self) -> None:
        loop = self.loop
        while not self._is_closing:
            try:
                loop.run_forever()
            except SystemExit, KeyboardInterrupt:
                pass  # A task that a method has started may raise these.
            except Exception:
                log.exception("the event loop of the async methods failed, and goes on")
                time.sleep(_RETRY)
        tasks = asyncio.all_tasks(loop)
        for task in tasks:
            task.cancel()
        if tasks:
            loop.run_until_complete(asyncio.wait(tasks))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()


class Runner:
    """Runs operations in the calling thread, and their coroutines on one event loop that starts on demand."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._own: _OwnLoop | None = None
        self._borrowed: asyncio.AbstractEventLoop | None = None
        self._pending: set[Future[Any]] = set()
        self._tasks: set[asyncio.Task[Any]] = set()  # those of threadless calls
        self._is_closed = False

    def reopen(self) -> None:
        """Undo the ``close`` of a start that has failed."""
        self._is_closed = False

    def borrow(self, loop: asyncio.AbstractEventLoop) -> None:
        """Use the application's loop."""
        self._borrowed = loop

    def run(self, operation: Operation, obj: object) -> Any:
        """Return the result. If the current call has an encoder, a result or an item of async code may be Encoded."""
        result = contain(operation, obj)
        if type(result) in _DATA:
            return result
        if inspect.isawaitable(result):
            result = self._wait(result)
        return self._iterate(result) if isinstance(result, AsyncIterator) else result

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            own, self._own = self._own, None
        if own is not None:
            own.close()
        elif self._borrowed is not None and not self._borrowed.is_closed():
            for future in self._pending.copy():
                future.cancel()
            with contextlib.suppress(RuntimeError):  # the loop has been closed meanwhile
                self._borrowed.call_soon_threadsafe(self._cancel_tasks)

    def _cancel_tasks(self) -> None:
        for task in self._tasks.copy():
            task.cancel()

    def start_all(self, calls: Sequence[ThreadlessCall]) -> None:
        """Run calls on the loop, and end each with its result or a Raised. All of them cost one wake-up of the loop."""
        try:
            with self._lock:
                loop = self._loop()
                loop.call_soon_threadsafe(self._create_tasks, loop, calls, context=contextvars.Context())
        except (OSError, RuntimeError) as error:  # If the process is out of files or threads, later calls try again.
            for call in calls:
                call.end(Raised(type(error)(*error.args)))

    def _create_tasks(self, loop: asyncio.AbstractEventLoop, calls: Sequence[ThreadlessCall]) -> None:
        for call in calls:
            task = call.context.run(loop.create_task, _run_threadless(call))
            self._tasks.add(task)
            task.add_done_callback(functools.partial(self._end_threadless, call))

    def _end_threadless(self, call: ThreadlessCall, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            call.end_cancelled()
            return
        result = task.result()
        is_stream = type(result) not in _DATA and isinstance(result, AsyncIterator)
        call.end(self._iterate(result) if is_stream else result)

    def _wait(self, awaitable: Awaitable[Any]) -> Any:
        values = current_context.to_global()
        if watch := WATCH.get():
            result = watch.wait(awaitable, lambda watched: self._start(watched, values))
        else:
            result = self._start(awaitable, values).result()
        if isinstance(result, Raised):
            raise result.take()
        current_context.from_global(values)
        return result

    def _start(self, awaitable: Awaitable[Any], values: dict[str, Any]) -> Future[Any]:
        """Run the awaitable on the loop. If it raises, the result of the future is a Raised."""

        async def in_context() -> Any:
            if watch := WATCH.get():
                watch.adopt_task()
            return await with_pyro_context(_outcome(awaitable), values)

        with self._lock:
            try:
                loop = self._loop()
            except OSError, RuntimeError:  # If the process is out of files or threads, the next call tries again.
                if inspect.iscoroutine(awaitable):
                    awaitable.close()
                raise
            future = asyncio.run_coroutine_threadsafe(in_context(), loop)
            self._pending.add(future)
        future.add_done_callback(self._pending.discard)
        return future

    def _loop(self) -> asyncio.AbstractEventLoop:
        if self._borrowed is not None:
            return self._borrowed
        if self._is_closed:  # Nobody would end a new loop.
            raise RuntimeError("the server has stopped")
        self._own = self._own or _OwnLoop()
        return self._own.loop

    def _iterate(self, items: AsyncIterator[Any]) -> Iterator[Any]:
        """Run all steps and the cleanup in one task, to which context variables, timeouts and locks belong."""
        values, steps = current_context.to_global(), _Steps()
        task = self._start(_pump(items, steps), values)
        task.add_done_callback(lambda _: steps.put(None))
        while step := _next_step(steps, task):
            item, resume = step
            current_context.from_global(values)
            try:
                yield item
            except GeneratorExit:
                with contextlib.suppress(RuntimeError, queue.Empty):  # the loop is closed; the cleanup is slow
                    resume(False)
                    steps.queue.get(timeout=_CLEANUP_WAIT)
                raise
            values.update(current_context.to_global())
            resume(True)
        if raised := task.result():
            raise raised.take()


def _encoder() -> Encoder | None:
    """Return the encoder of the current call. A one-way call and a health check have none."""
    call = CURRENT.get(None)
    return None if call is None else call._encoder


def frozen(result: object) -> Any:
    """Return a result in a form that other calls cannot change. An iterator stays as it is."""
    if type(result) in IMMUTABLE:
        return result
    is_stream = type(result) not in _CONTAINERS and isinstance(result, Iterator | AsyncIterator)
    encoder = _encoder()
    return result if is_stream or encoder is None else encoder.result(result)


def _hand_over(result: object, own_annotations: dict[str, bytes] | None = None) -> Any:
    """Prepare a result to leave the event loop. Nothing may be awaited between its ``return`` or ``yield`` and this."""
    copy_response_annotations(own_annotations)
    return frozen(result)


async def _run_threadless(call: ThreadlessCall) -> Any:
    async def method() -> Any:
        result = call.begin()
        return await result if inspect.isawaitable(result) else result

    return await with_pyro_context(_outcome(method()), call.pyro_values)


async def _outcome(awaitable: Awaitable[Any]) -> Any:
    own_annotations = current_context.response_annotations
    try:
        return _hand_over(await _contained(awaitable), own_annotations)
    except Exception as error:  # noqa: BLE001 - the thread of the call raises it
        if encoder := _encoder():
            encoder.keep_async_exception(error)
        return Raised(error)


async def _contained(awaitable: Awaitable[Any]) -> Any:
    try:
        return await awaitable
    except asyncio.CancelledError:
        raise
    except BaseException as error:
        raise_replacement(error)
        raise


def _next_step(steps: _Steps, task: Future[Any]) -> Any:
    """Wait for the generator's next item. Cancel it if its reader hangs up, or that item would be lost."""
    reader = current_context.client
    while not reader.is_lost():
        if steps.queue.empty():
            reader.wait(steps.woken, math.inf)
        if not steps.queue.empty():
            return steps.queue.get()
    task.cancel()
    if steps.has_begun:
        steps.cleaned_up.wait(_CLEANUP_WAIT)  # Until then the stream must keep its place under max_concurrency_of.
    raise ReaderGone("the client has hung up")


async def _pump(items: Any, steps: _Steps) -> None:
    """Queue each item with a thread-safe function, by which the reader says whether it wants another item."""
    wanted, is_generator = asyncio.Queue[bool](), hasattr(items, "athrow")
    loop = asyncio.get_running_loop()

    def resume(more: bool) -> None:
        loop.call_soon_threadsafe(wanted.put_nowait, more)

    steps.has_begun = True
    try:
        item = _hand_over(await anext(items))
        while True:
            # The reader takes Pyro's context with the item, and that is saved only when this task suspends.
            loop.call_soon(steps.put, (item, resume))
            try:
                more = await wanted.get()
            except asyncio.CancelledError as error:  # The generator's own timeout may have caused this.
                if not is_generator:
                    raise
                item = _hand_over(await items.athrow(error))
                if not await wanted.get():
                    return
                continue
            if not more:
                return
            item = _hand_over(await anext(items))
    except StopAsyncIteration:
        pass
    finally:
        try:
            if is_generator:
                await items.aclose()
        finally:
            steps.cleaned_up.set()
