"""A server's admission control."""

from __future__ import annotations

import collections
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from ._context import CallInfo

MAX_ABANDONED = 100  # running calls of one method whose deadlines have passed
_GAIN = 0.125
_JITTER = 0.01  # seconds
_FREE_WAIT = 0.1  # the share of its time that any call may wait
_STALLED_WAIT = 0.5  # the share that it waits if no call ends; the rest is for another member
_MIN_STALLED_WAIT = 0.25  # seconds
_LOSS_CHECK = 1.0  # seconds between checks that the client of a waiting call is still there


class Overloaded(Exception):
    """The call was not admitted."""


class Stalled(Overloaded):
    """The call has time left, in which the client may try other members, and this one again."""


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

    def __init__(self, limit: int | None, max_abandoned: int = MAX_ABANDONED) -> None:
        self._limited, self._max_abandoned = limit is not None, max_abandoned
        self._lock = threading.Lock()
        self._free = limit or 0
        self._queue = collections.deque[_Waiter]()
        self._closed = False
        self._finished = 0  # calls
        self._running: dict[CallInfo, float] = {}  # with the times at which they got their slots
        self._durations: dict[str | None, float] = {}  # moving averages

    def acquire(self, call: CallInfo, is_lost: Callable[[], bool], mid_batch: bool = False) -> None:
        """Take a slot, or raise Overloaded. A call without a deadline waits until ``is_lost()`` or ``close``."""
        if self._closed:
            raise ShuttingDown
        if len(self._running) >= self._max_abandoned and call._deadline != math.inf:
            self._check_abandoned(call._member)
        if self._limited:
            self._take_turn(call, is_lost, retryable=call._deadline != math.inf and not mid_batch)
        self._running[call] = time.monotonic()

    def release(self, call: CallInfo) -> None:
        began = self._running.pop(call)
        if self._limited:
            seconds = time.monotonic() - began
            with self._lock:
                usual = self._durations.get(call._member, seconds)
                self._durations[call._member] = usual + _GAIN * (seconds - usual)
                self._finished += 1
                self._pass_turn()

    def running(self) -> list[CallInfo]:
        return list(self._running.copy())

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

    def _check_abandoned(self, method: str | None) -> None:
        now = time.monotonic()
        if sum(each._deadline < now and each._member == method for each in self._running.copy()) >= self._max_abandoned:
            raise Overloaded(f"{self._max_abandoned} calls of {method} still run after their deadlines (max_abandoned)")

    def _pass_turn(self) -> None:
        if self._queue:
            waiter = self._queue.popleft()
            waiter.admitted = True
            waiter.decided.set()
        else:
            self._free += 1

    def _take_turn(self, call: CallInfo, is_lost: Callable[[], bool], retryable: bool) -> None:
        with self._lock:
            if self._closed:
                raise ShuttingDown
            if self._free:
                self._free -= 1
                return
            self._queue.append(waiter := _Waiter(retryable))
        reason = self._wait(call, waiter, is_lost)
        lost = is_lost()
        with self._lock:
            if not waiter.decided.is_set():
                self._queue.remove(waiter)
                raise reason
            if not waiter.admitted:
                raise ShuttingDown
            if lost:
                self._pass_turn()
                raise reason

    def _wait(self, call: CallInfo, waiter: _Waiter, is_lost: Callable[[], bool]) -> Overloaded:
        """Wait for the decision, and return the reason to give if there is none."""
        began, finished = time.monotonic(), self._finished
        budget = call._deadline - began
        while not waiter.decided.is_set() and not is_lost():
            left, waited = math.inf, time.monotonic() - began
            if budget != math.inf and (left := self._max_wait(call._member, budget) - waited) <= 0:
                return Overloaded("the call would not finish before its deadline")
            stalled = waiter.retryable and self._finished == finished and budget * _STALLED_WAIT >= _MIN_STALLED_WAIT
            if stalled and (left := min(left, budget * _STALLED_WAIT - waited)) <= 0:
                return Stalled(f"the server is at max_concurrency, and no call has ended for {waited:.3g} s")
            waiter.decided.wait(min(left, _LOSS_CHECK))
        return Overloaded("the client has hung up")

    def _max_wait(self, method: str | None, budget: float) -> float:
        usual = self._durations.get(method, 0.0)
        needed = min(2 * usual + _JITTER, (usual + budget) / 2)
        margin = budget * _FREE_WAIT  # also the time for a refusal to reach the caller
        return max(budget - max(needed, margin), margin)
