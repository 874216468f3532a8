"""Background work of which at most one run exists at a time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ._process import PerProcess
from ._runtime import OnEnd

Spawn = Callable[[Coroutine[Any, Any, object], str, OnEnd], None]


class SingleTask:
    """Runs work on demand. However a run ends, the next ``start`` begins another."""

    # This has the ticket of the current run, if there is one. Threads need no lock, because setdefault is atomic.
    _current = PerProcess[dict[str, object]](lambda _: {})

    def __init__(self, spawn: Spawn, name: str) -> None:
        self._spawn, self._name = spawn, name
        self._is_wanted = False

    def start(self, work: Callable[[], Awaitable[None]], on_abort: OnEnd = None) -> None:
        """Run the work now, or else once more after its current run. Raises what ``spawn`` does.

        ``on_abort`` is called if the work raises, is cancelled, or cannot start.
        """
        self._is_wanted = True
        ticket = object()
        if self._current.setdefault("run", ticket) is ticket:
            self._begin(ticket, work, on_abort)

    def _is_current(self, ticket: object) -> bool:
        """A run that is not current is a greenlet that has survived a fork, or Ctrl-C has interrupted its start."""
        return self._current.get("run") is ticket

    def _begin(self, ticket: object, work: Callable[[], Awaitable[None]], on_abort: OnEnd) -> None:
        has_finished = False

        async def run() -> None:
            nonlocal has_finished
            while self._is_wanted and self._is_current(ticket):
                self._is_wanted = False
                await work()
            has_finished = True

        def end() -> None:
            if not self._is_current(ticket):
                return
            self._current.clear()
            if has_finished and self._is_wanted:  # A start has come just after the last check.
                self.start(work, on_abort)
            elif not has_finished and on_abort:
                on_abort()

        try:
            self._spawn(run(), self._name, end)
        except BaseException:
            end()
            raise
