"""Stops the work of a call that nobody waits for, in a server with ``cancel_abandoned``."""

from __future__ import annotations

import asyncio
import contextvars
import math
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Any

from .._client._call import OUTER_DEADLINE
from ._caller import Caller
from ._context import CallInfo, is_serving


class Watch:
    """Watches the caller of one call. Only the thread of the call's connection may create it or call ``wait``."""

    def __init__(self, call: CallInfo, caller: Caller) -> None:
        self._call, self._caller = call, caller
        self._task: weakref.ref[asyncio.Task[Any]] | None = None  # weak, since the task's context has this object

    def install(self) -> None:
        """Make async methods and nested calls in the current context stop when the caller no longer waits."""
        WATCH.set(self)
        OUTER_DEADLINE.set(self._deadline)

    def adopt_task(self) -> None:
        """Note that the current task runs the method, or its async generator."""
        if task := _current_task():
            self._task = weakref.ref(task)

    def _deadline(self) -> float:
        """Return the deadline for a nested call."""
        if self._is_in_other_task() or not is_serving(self._call):
            return math.inf
        return self._call._deadline

    def _is_in_other_task(self) -> bool:
        """Report whether this is a task that the method has started on its event loop.

        Such a task may outlive the call, and a deadline cannot be taken back from the next server. If the method
        awaits the task, it is cancelled with the method. A thread cannot be cancelled, so it gets the deadline.
        """
        own = self._task() if self._task else None
        task = _current_task()
        if own is None or task is None:
            return False
        return task is not own and task.get_loop() is own.get_loop()

    def is_abandoned(self) -> bool:
        return time.monotonic() >= self._call._deadline or self._caller.is_lost()

    def wait(self, awaitable: Awaitable[Any], start: Callable[[Awaitable[Any]], Future[Any]]) -> Any:
        """Return the result of a method, or cancel it and raise TimeoutError.

        ``start`` runs it on the event loop, in a task that calls ``adopt_task`` first.
        """
        started: Future[None] = Future()

        async def run() -> Any:
            started.set_result(None)
            return await awaitable

        woken = threading.Event()
        outcome = start(run())
        outcome.add_done_callback(lambda _: woken.set())
        while True:
            self._caller.wait(woken, self._call._deadline)
            if outcome.done():
                return outcome.result()
            if self.is_abandoned():
                break

        # Cancelling the future would end this wait at once. But the call must keep its worker, and hold up a
        # graceful shutdown, until the method has cleaned up.
        started.add_done_callback(lambda _: self._cancel())
        while not outcome.done():
            woken.wait()
            woken.clear()
        if outcome.cancelled():
            raise TimeoutError("the method was cancelled, because its caller no longer waits")
        return outcome.result()

    def _cancel(self) -> None:
        task = self._task() if self._task else None
        if task is not None and not task.done():
            task.get_loop().call_soon_threadsafe(task.cancel)


WATCH = contextvars.ContextVar[Watch | None]("pyro_cluster.watch", default=None)


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs in this thread
        return None
