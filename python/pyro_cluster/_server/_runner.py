"""Runs the application's code: plain methods in the calling thread, and async ones on an event loop."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import inspect
import math
import operator
import queue
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Future
from typing import Any

from Pyro5.callcontext import current_context

from .._codec._packed import Packed
from .._errors import CommunicationError, NamingError, NoRoom, PyroError, is_nested_refusal
from ._abandonment import WATCH
from ._context import task_factory, with_pyro_context
from ._expose import Operation

_DATA = frozenset({type(None), bool, int, float, str, bytes, list, tuple, dict, Packed})
_GROUP: Any = getattr(builtins, "ExceptionGroup", ())  # from Python 3.11
# Seconds to wait for the cleanup of an abandoned async generator. It then continues in the background.
_CLEANUP_WAIT = 5.0


class ReaderGone(Exception):
    """The reader of an iterator has hung up. This does not count as an error of the method."""


def contain(function: Callable[[Any], Any], argument: object) -> Any:
    """Call the application's code, and replace the exceptions that would fail more than this call."""
    try:
        return function(argument)
    except Exception as error:
        replacement = _without_false_outcome(error)
        if replacement is error:
            raise
        raise replacement from error
    except (SystemExit, KeyboardInterrupt, GeneratorExit, asyncio.CancelledError) as error:
        raise _as_exception(error) from error


def _without_false_outcome(error: Exception) -> Exception:
    """Replace the error of a nested call, which the caller would take for the outcome of its own call.

    A NamingError is replaced only if it has a remote traceback. Otherwise the method has raised it itself.
    """
    if isinstance(error, _GROUP):  # as from a TaskGroup, whose members the caller catches with except*
        members = [_without_false_outcome(each) for each in error.exceptions]
        is_unchanged = all(map(operator.is_, members, error.exceptions))
        group: Exception = error if is_unchanged else error.derive(members)
        return group
    if isinstance(error, NoRoom):
        return ValueError(*error.args)
    is_nested_naming = isinstance(error, NamingError) and "_pyroTraceback" in vars(error)
    if is_nested_naming or isinstance(error, CommunicationError):
        return PyroError(f"{type(error).__name__} in the remote method: {error}")
    return TypeError(*error.args) if is_nested_refusal(error) else error


class _Steps:
    """The items of an async generator, on their way to the thread of its reader. None marks the end."""

    def __init__(self) -> None:
        self.queue = queue.SimpleQueue[Any]()
        self.woken = threading.Event()

    def put(self, step: object) -> None:
        self.queue.put(step)
        self.woken.set()


class Runner:
    """Runs operations in the calling thread, and their coroutines on one event loop that starts on demand."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._borrowed: asyncio.AbstractEventLoop | None = None
        self._pending: set[Future[Any]] = set()

    def borrow(self, loop: asyncio.AbstractEventLoop) -> None:
        """Use the application's loop."""
        self._borrowed = loop

    def run(self, operation: Operation, obj: object) -> Any:
        result = contain(operation, obj)
        if type(result) in _DATA:
            return result
        if inspect.isawaitable(result):
            result = contain(self._wait, result)
        return self._iterate(result) if isinstance(result, AsyncIterator) else result

    def close(self) -> None:
        with self._lock:
            loop, self._loop = self._loop, None
        if loop is not None:
            loop.call_soon_threadsafe(loop.stop)
        elif self._borrowed is not None and not self._borrowed.is_closed():
            for future in self._pending.copy():
                future.cancel()

    def _wait(self, awaitable: Awaitable[Any]) -> Any:
        values = current_context.to_global()
        if watch := WATCH.get():
            result = watch.wait(awaitable, lambda watched: self._start(watched, values))
        else:
            result = self._start(awaitable, values).result()
        current_context.from_global(values)
        return result

    def _start(self, awaitable: Awaitable[Any], values: dict[str, Any]) -> Future[Any]:
        async def wait() -> Any:
            try:
                return await awaitable
            except (SystemExit, KeyboardInterrupt) as error:
                raise _as_exception(error) from error

        async def in_context() -> Any:
            if watch := WATCH.get():
                watch.adopt_task()
            return await with_pyro_context(wait(), values)

        with self._lock:
            loop = self._borrowed or self._loop
            if loop is None:
                loop = self._loop = asyncio.new_event_loop()
                loop.set_task_factory(task_factory)
                threading.Thread(target=_run_loop, args=[self._loop], name="pyro-cluster methods", daemon=True).start()
            future = asyncio.run_coroutine_threadsafe(in_context(), loop)
            self._pending.add(future)
        future.add_done_callback(self._pending.discard)
        return future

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
        task.result()


def _next_step(steps: _Steps, task: Future[Any]) -> Any:
    """Wait for the generator's next item. Cancel it if its reader hangs up, or that item would be lost."""
    reader = current_context.client
    while not reader.is_lost():
        if steps.queue.empty():
            reader.wait(steps.woken, math.inf)
        if not steps.queue.empty():
            return steps.queue.get()
    task.cancel()
    raise ReaderGone("the client has hung up")


async def _pump(items: Any, steps: _Steps) -> None:
    """Queue each item with a thread-safe function, by which the reader says whether it wants another item."""
    wanted, is_generator = asyncio.Queue[bool](), hasattr(items, "athrow")
    loop = asyncio.get_running_loop()

    def resume(more: bool) -> None:
        loop.call_soon_threadsafe(wanted.put_nowait, more)

    try:
        item = await anext(items)
        while True:
            steps.put((item, resume))
            try:
                more = await wanted.get()
            except asyncio.CancelledError as error:  # The generator's own timeout may have caused this.
                if not is_generator:
                    raise
                item = await items.athrow(error)
                if not await wanted.get():
                    return
                continue
            if not more:
                return
            item = await anext(items)
    except StopAsyncIteration:
        pass
    finally:
        if is_generator:
            await items.aclose()


def _as_exception(error: BaseException) -> Exception:
    """Return what the caller gets for an exception that would end the connection's thread, or the event loop."""
    return RuntimeError(f"the remote method raised {error!r}")


def _run_loop(loop: asyncio.AbstractEventLoop) -> None:
    while True:
        with contextlib.suppress(SystemExit, KeyboardInterrupt):  # A task that a method has started may raise these.
            loop.run_forever()
            break
    tasks = asyncio.all_tasks(loop)
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.wait(tasks))
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()
