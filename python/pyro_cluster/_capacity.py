"""A server's admission control."""

from __future__ import annotations

import collections
import contextlib
import math
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

MAX_ABANDONED = 100  # running calls of one method whose deadlines have passed
_GAIN = 0.125
_JITTER = 0.01  # seconds
_FREE_WAIT = 0.1  # the share of its time that any call may wait
_STALLED_WAIT = 0.5  # the share that it waits if no call ends; the rest is for another member


class Overloaded(Exception):
    """The call was not admitted."""


class ShuttingDown(Overloaded):
    """The call was not admitted, because the server stops."""

    def __init__(self) -> None:
        super().__init__("the server is shutting down, and did not run the call")


@dataclass(eq=False)
class _Waiter:
    retryable: bool
    admitted: bool = False
    decided: threading.Event = field(default_factory=threading.Event)


class Capacity:
    """Runs up to ``limit`` calls at a time. Others wait in order, for as long as they could still finish in time."""

    def __init__(self, limit: int | None) -> None:
        self._lock = threading.Lock()
        self._free = math.inf if limit is None else limit
        self._queue = collections.deque[_Waiter]()
        self._closed = False
        self._finished = 0  # calls
        self._deadlines = collections.defaultdict[str, list[float]](list)  # of the running calls, by method
        self._durations: dict[str, float] = {}  # moving averages

    @contextlib.contextmanager
    def slot(self, method: str, deadline: float, mid_batch: bool = False) -> Iterator[None]:
        """Hold a slot, or raise Overloaded. A call without a deadline is refused only by ``close``."""
        self._acquire(method, deadline, retryable=deadline != math.inf and not mid_batch)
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
                self._finished += 1
                if self._queue:
                    waiter = self._queue.popleft()
                    waiter.admitted = True
                    waiter.decided.set()
                else:
                    self._free += 1

    def drain(self) -> None:
        """Refuse the waiting calls that can go to another member. Clients that send a deadline also fail over."""
        with self._lock:
            for waiter in [waiter for waiter in self._queue if waiter.retryable]:
                self._queue.remove(waiter)
                waiter.decided.set()

    def close(self) -> bool:
        """Refuse all waiting and future calls, and report whether any were waiting."""
        with self._lock:
            self._closed, waiting = True, bool(self._queue)
            while self._queue:
                self._queue.popleft().decided.set()
            return waiting

    def _acquire(self, method: str, deadline: float, retryable: bool) -> None:
        now = time.monotonic()
        with self._lock:
            if self._closed:
                raise ShuttingDown
            if deadline != math.inf and sum(each < now for each in self._deadlines[method]) >= MAX_ABANDONED:
                raise Overloaded(f"{MAX_ABANDONED} calls of {method} still run after their deadlines")
            if self._free:
                self._free -= 1
                return
            self._queue.append(waiter := _Waiter(retryable))
            finished = self._finished
        if deadline == math.inf:
            waiter.decided.wait()
        else:
            budget = deadline - now
            waiter.decided.wait(min(self._max_wait(method, budget), budget * _STALLED_WAIT))
            if self._finished > finished or not retryable:
                waiter.decided.wait(now + self._max_wait(method, budget) - time.monotonic())
        with self._lock:
            if not waiter.decided.is_set():
                self._queue.remove(waiter)
                raise Overloaded("the call would not finish before its deadline")
        if not waiter.admitted:
            raise ShuttingDown

    def _max_wait(self, method: str, budget: float) -> float:
        usual = self._durations.get(method, 0.0)
        needed = min(2 * usual + _JITTER, (usual + budget) / 2)
        margin = budget * _FREE_WAIT  # also the time for a refusal to reach the caller
        return max(budget - max(needed, margin), margin)
