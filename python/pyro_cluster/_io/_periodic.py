"""Periodic background work."""

from __future__ import annotations

import weakref
from collections.abc import Awaitable, Callable

from ._process import PerProcess
from ._runtime import Event, Runtime


class Periodic:
    """Calls a method at intervals, until it returns False or its object is garbage."""

    _stopped = PerProcess(lambda _: [True])  # popping it takes the right to run atomically

    def __init__(
        self, runtime: Runtime, name: str, interval: float, method: Callable[[], Awaitable[bool]], at_once: bool = False
    ) -> None:
        """With ``at_once``, each process makes its first call without waiting for the interval."""
        self._runtime, self._name, self._interval = runtime, name, interval
        self._method = weakref.WeakMethod(method)
        self._wanted = False
        self._at_once = at_once

    @PerProcess
    def _due(self) -> Event:
        due = self._runtime.event()
        if self._at_once:
            due.set()
        return due

    def start(self) -> None:
        """Make sure that the method is called again."""
        self._wanted = True
        if self._stopped and not self._runtime.closed:
            try:
                self._stopped.pop()
                self._runtime.spawn(self._run(self._stopped), self._name)
            except IndexError:
                pass
            except RuntimeError:  # no thread can start, as in an atexit handler
                self._stopped.append(True)

    def hurry(self) -> None:
        """Skip the wait before the next call."""
        self._due.set()

    async def _run(self, stopped: list[bool]) -> None:
        try:
            while True:
                await self._due.wait(self._interval)
                if stopped is not self._stopped:  # a greenlet survives a fork
                    return
                self._due.clear()
                self._wanted = False
                if not await self._step():
                    break
        finally:
            stopped.append(True)
        if self._wanted:
            self.start()

    async def _step(self) -> bool:
        method = self._method()
        return method is not None and await method()
