"""Periodic background work."""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Awaitable, Callable

from ._process import PerProcess
from ._runtime import Event, Runtime
from ._single_task import SingleTask


class Periodic:
    """Calls a method at intervals, until it returns False or its object is garbage."""

    def __init__(
        self, runtime: Runtime, name: str, interval: float, method: Callable[[], Awaitable[bool]], at_once: bool = False
    ) -> None:
        """With ``at_once``, each process makes its first call without waiting for the interval."""
        self._runtime, self._interval = runtime, interval
        self._method = weakref.WeakMethod(method)
        self._task = SingleTask(runtime.spawn, name)
        self._at_once = at_once

    @PerProcess
    def _due(self) -> Event:
        due = self._runtime.event()
        if self._at_once:
            due.set()
        return due

    def start(self) -> None:
        """Make sure that the method is called again."""
        if not self._runtime.closed:
            with contextlib.suppress(RuntimeError):  # no thread can start, as in an atexit handler
                self._task.start(self._run)

    def hurry(self) -> None:
        """Skip the wait before the next call."""
        self._due.set()

    async def _run(self) -> None:
        due = self._due
        while True:
            await due.wait(self._interval)
            if due is not self._due:  # a greenlet survives a fork
                return
            due.clear()
            if not await self._step():
                return

    async def _step(self) -> bool:
        method = self._method()
        return method is not None and await method()
