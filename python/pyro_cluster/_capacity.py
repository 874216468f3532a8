"""A server's admission control."""

from __future__ import annotations

import collections
import contextlib
import math
import threading
import time
from collections.abc import Iterator

MAX_ABANDONED = 100  # running calls of one method whose deadlines have passed
_GAIN = 0.125
_JITTER = 0.01  # seconds
_FREE_WAIT = 0.1  # the share of its time that any call may wait


class Overloaded(Exception):
    """The call was not admitted."""


class Capacity:
    """Runs up to ``limit`` calls at a time. Others wait in order, for as long as they could still finish in time."""

    def __init__(self, limit: int | None) -> None:
        self._lock = threading.Lock()
        self._free = math.inf if limit is None else limit
        self._queue = collections.deque[threading.Event]()
        self._deadlines = collections.defaultdict[str, list[float]](list)  # of the running calls, by method
        self._durations: dict[str, float] = {}  # moving averages

    @contextlib.contextmanager
    def slot(self, method: str, deadline: float) -> Iterator[None]:
        """Hold a slot, or raise Overloaded. A call without a deadline is never refused."""
        self._acquire(method, deadline)
        began = time.monotonic()
        with self._lock:
            self._deadlines[method].append(deadline)
        try:
            yield
        finally:
            seconds = time.monotonic() - began
            with self._lock:
                self._deadlines[method].remove(deadline)
                usual = self._durations.get(method, seconds)
                self._durations[method] = usual + _GAIN * (seconds - usual)
                if self._queue:
                    self._queue.popleft().set()
                else:
                    self._free += 1

    def _acquire(self, method: str, deadline: float) -> None:
        now = time.monotonic()
        with self._lock:
            if deadline != math.inf and sum(each < now for each in self._deadlines[method]) >= MAX_ABANDONED:
                raise Overloaded(f"{MAX_ABANDONED} calls of {method} still run after their deadlines")
            if self._free:
                self._free -= 1
                return
            self._queue.append(turn := threading.Event())
            usual = self._durations.get(method, 0.0)
        budget = deadline - now
        needed = min(2 * usual + _JITTER, (usual + budget) / 2)
        margin = budget * _FREE_WAIT  # also the time for a refusal to reach the caller
        turn.wait(None if deadline == math.inf else max(budget - max(needed, margin), margin))
        with self._lock:
            if not turn.is_set():
                self._queue.remove(turn)
                raise Overloaded("the call would not finish before its deadline")
