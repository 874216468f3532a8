"""A server's admission control."""

from __future__ import annotations

import bisect
import collections
import contextlib
import math
import threading
import time

from .._admission import Admission, Estimate, longest_wait, margin_of
from ._caller import Caller
from ._context import CallInfo

MAX_ABANDONED = 100  # running calls of one method whose deadlines have passed
# If no running call ends, a queued call waits for this share of its timeout. The rest is left for another member.
_STALLED_WAIT = 0.5
_MIN_STALLED_WAIT = 0.25  # seconds
_SHORT_WAIT = 0.1  # seconds
_MIN_REVIEW_INTERVAL = 1.0  # seconds

_TOO_LATE = "the call would not finish before its deadline"

_Running = list[tuple[float, Estimate]]
"""For each place that is taken, the seconds since it was taken, and the estimate for its method."""
_Backlog = list[tuple[int, Estimate]]
"""For each method in the queue, the number of its calls, and its estimate."""


class Overloaded(Exception):
    """The call was not admitted."""


class Stalled(Overloaded):
    """The running calls seem stuck. The client still has time to try other members, and then this one again."""


class ShuttingDown(Overloaded):
    """The call was not admitted, because the server stops."""

    def __init__(self) -> None:
        super().__init__("the server is shutting down, and did not run the call")


class Pushback(Overloaded):
    """No worker is free, and the client has asked to try other members first."""

    def __init__(self, wait: float, step: float, runs_same_method: bool, option: str = "max_concurrency") -> None:
        super().__init__(f"the server is at {option}")
        self.wait = wait
        """Seconds that the call would probably have waited."""
        self.step = step
        """Seconds that each queued call of the same method adds to ``wait``, or 0 if there is no estimate."""
        self.runs_same_method = runs_same_method


class _Waiter:
    def __init__(self, call: CallInfo, retryable: bool, finished: int) -> None:
        self.call, self.retryable = call, retryable
        self.arrived, self.finished_before = time.monotonic(), finished
        self.refusal: Overloaded | None = None
        self.is_decided = False
        self.woken = threading.Event()

    def decide(self, refusal: Overloaded | None) -> None:
        self.refusal = refusal
        self.is_decided = True
        self.woken.set()


class _Deadlines:
    """The deadlines of the running calls, sorted for each method, so that no arrival has to look at all calls.

    A call is sorted in only when somebody counts, so that a server with few calls does not pay for that.
    """

    def __init__(self) -> None:
        self.unsorted: dict[CallInfo, bool] = {}
        """Add each call here. To remove it, pop it from here, or call ``remove_sorted`` if it is missing."""
        self._lock = threading.Lock()
        self._by_method = collections.defaultdict[str | None, list[float]](list)

    def remove_sorted(self, call: CallInfo) -> None:
        with self._lock:
            deadlines = self._by_method[call._member]
            del deadlines[bisect.bisect_left(deadlines, call._deadline)]

    def count_passed(self, method: str | None) -> int:
        with self._lock:
            with contextlib.suppress(KeyError):
                while True:
                    call, _ = self.unsorted.popitem()
                    bisect.insort(self._by_method[call._member], call._deadline)
            return bisect.bisect_left(self._by_method[method], time.monotonic())


class Capacity:
    """Runs up to ``limit`` calls at a time. Others wait in order, for as long as they could still finish in time.

    ``option`` names the limit in errors. With ``covers_streams``, a call that returns a stream keeps its place.
    """

    def __init__(
        self,
        limit: int | None,
        max_abandoned: int = MAX_ABANDONED,
        option: str = "max_concurrency",
        covers_streams: bool = False,
    ) -> None:
        self.limit, self._max_abandoned = limit, max_abandoned
        self._option = option
        self.covers_streams = covers_streams
        self._lock = threading.Lock()
        self._free = limit or 0
        self._queue = collections.deque[_Waiter]()
        self._closed = False
        self._finished = 0  # the number of calls and streams that have freed their place
        self._running: dict[CallInfo, float] = {}  # The value is when the call got its worker, or 0 without a limit.
        self._streams: dict[CallInfo, float] = {}  # like _running, for the calls whose streams are open
        self._deadlines = _Deadlines()
        # A deadline covers only the opening of a stream, but the next call must wait for its end. So there are two
        # estimates: how long a call takes until its reply, and how long it keeps its place.
        self._admission = Admission()
        self._occupancy = Admission() if covers_streams else self._admission

    def acquire(self, call: CallInfo, caller: Caller, mid_batch: bool = False) -> None:
        """Take a worker, or raise Overloaded. A call without a deadline waits until a hang-up or ``close``."""
        if self._closed:
            raise ShuttingDown
        if len(self._running) >= self._max_abandoned and call._deadline != math.inf:
            self._check_abandoned(call._member)
        if self.limit is None:
            self._running[call] = 0.0
            self._deadlines.unsorted[call] = True
            return

        with self._lock:
            if self._closed:
                raise ShuttingDown
            if self._free:
                self._free -= 1
                self._running[call] = time.monotonic()
                self._deadlines.unsorted[call] = True
                return
            self._check_arrival(call, time.monotonic())
            retryable = call._deadline != math.inf and not mid_batch
            waiter = _Waiter(call, retryable, self._finished)
            self._queue.append(waiter)
        self._await_turn(waiter, caller)

    def release(self, call: CallInfo) -> None:
        if not self._deadlines.unsorted.pop(call, False):
            self._deadlines.remove_sorted(call)
        if self.limit is None:
            del self._running[call]
            return
        with self._lock:
            now = time.monotonic()
            seconds = now - self._running.pop(call)
            self._admission.observe(call._member, seconds, now)
            if self.covers_streams:
                self._occupancy.observe(call._member, seconds, now)
            self._finished += 1
            self._pass_turn(now)

    def keep_for_stream(self, call: CallInfo) -> None:
        """End a call like ``release``, but keep its place until ``release_stream``."""
        if not self._deadlines.unsorted.pop(call, False):
            self._deadlines.remove_sorted(call)
        with self._lock:
            now = time.monotonic()
            began = self._streams[call] = self._running.pop(call)
            self._admission.observe(call._member, now - began, now)

    def release_stream(self, call: CallInfo) -> None:
        with self._lock:
            now = time.monotonic()
            self._occupancy.observe(call._member, now - self._streams.pop(call), now)
            self._finished += 1
            self._pass_turn(now)

    def running(self) -> list[CallInfo]:
        return list(self._running.copy())

    def queued(self) -> list[CallInfo]:
        with self._lock:
            return [waiter.call for waiter in self._queue]

    def drain(self) -> None:
        """Refuse the waiting calls that can go to another member. Clients that send a deadline also fail over."""
        with self._lock:
            for waiter in [waiter for waiter in self._queue if waiter.retryable]:
                self._refuse(waiter, ShuttingDown())

    def close(self) -> bool:
        """Refuse all waiting and future calls, and report whether any were waiting."""
        with self._lock:
            self._closed = True
            waiting = bool(self._queue)
            while self._queue:
                self._refuse(self._queue[0], ShuttingDown())
            return waiting

    def _check_abandoned(self, method: str | None) -> None:
        if self._deadlines.count_passed(method) >= self._max_abandoned:
            raise Overloaded(f"{self._max_abandoned} calls of {method} still run after their deadlines (max_abandoned)")

    def _await_turn(self, waiter: _Waiter, caller: Caller) -> None:
        self._await_decision(waiter, caller)
        if waiter.refusal is not None:
            raise waiter.refusal
        if caller.is_lost():
            if not self._deadlines.unsorted.pop(waiter.call, False):
                self._deadlines.remove_sorted(waiter.call)
            with self._lock:
                del self._running[waiter.call]
                self._pass_turn(time.monotonic())
            raise Overloaded("the client has hung up")

    def _await_decision(self, waiter: _Waiter, caller: Caller) -> None:
        while not waiter.is_decided:
            has_hung_up = caller.is_lost()
            with self._lock:
                if waiter.is_decided:
                    return
                if has_hung_up:
                    self._refuse(waiter, Overloaded("the client has hung up"))
                    return
                now = time.monotonic()
                next_check = self._review(waiter, now)
            # The estimates change meanwhile, and may bring the refusal forward. So a call with a deadline is also
            # reviewed halfway, which wakes it only a few times however long it waits.
            halfway = now + max((next_check - now) / 2, _MIN_REVIEW_INTERVAL)
            caller.wait(waiter.woken, min(next_check, halfway))

    # The lock is held in the methods below.

    def _check_arrival(self, call: CallInfo, now: float) -> None:
        """Raise unless a call that has found no free worker should join the queue."""
        assert self.limit is not None
        budget = call._deadline - now
        queued = collections.Counter(waiter.call._member for waiter in self._queue)
        backlog = [(count, self._occupancy.estimate(method, now)) for method, count in queued.items()]
        holders = self._running | self._streams
        running = [(now - began, self._occupancy.estimate(each._member, now)) for each, began in holders.items()]

        if call._may_push_back:
            wait = _probable_wait(running, backlog, self.limit)
            # The queued calls have already found no free member. If all calls here are known to be quick, more
            # pushback would cost the members more time than the calls themselves.
            is_saturated = len(self._queue) >= self.limit and all(estimate.mean for _, estimate in backlog + running)
            if not (is_saturated and wait < min(_SHORT_WAIT, margin_of(budget))):
                step = self._occupancy.estimate(call._member, now).mean / self.limit
                methods = {each._member for each in holders} | queued.keys()
                raise Pushback(wait, step, runs_same_method=methods == {call._member}, option=self._option)

        # Refusing at once leaves the client time for another member. Best-case estimates are used, so that no call is
        # refused which could have finished in time.
        own = Estimate(mean=self._admission.estimate(call._member, now).shortest)
        if _shortest_wait(running, backlog, self.limit) > longest_wait(budget, own, overloaded=False):
            self._admission.note_refusal(now)
            raise Overloaded(_TOO_LATE)

    def _review(self, waiter: _Waiter, now: float) -> float:
        """Refuse a call that should wait no longer. Return when to look at it again."""
        latest_start = self._latest_start(waiter, now)
        if now >= latest_start:
            self._shed(waiter, now)
            return now

        stall_timeout = (waiter.call._deadline - waiter.arrived) * _STALLED_WAIT
        may_be_stalled = (
            waiter.retryable and self._finished == waiter.finished_before and stall_timeout >= _MIN_STALLED_WAIT
        )
        if not may_be_stalled:
            return latest_start
        stalled_at = max(waiter.arrived + stall_timeout, self._latest_expected_end(now))
        if now >= stalled_at:
            waited = now - waiter.arrived
            self._refuse(waiter, Stalled(f"the server is at {self._option}, and no call has ended for {waited:.3g} s"))
            return now
        return min(latest_start, stalled_at)

    def _latest_start(self, waiter: _Waiter, now: float) -> float:
        return self._admission.latest_start(waiter.call._member, waiter.arrived, waiter.call._deadline, now)

    def _latest_expected_end(self, now: float) -> float:
        """Return the time after which all running calls count as stuck, judging by their methods' longest runs."""
        holders = self._running | self._streams
        ends = (began + self._occupancy.estimate(call._member, now).longest for call, began in holders.items())
        return max(ends, default=now) + _MIN_STALLED_WAIT

    def _pass_turn(self, now: float) -> None:
        while self._queue:
            waiter = self._queue[0]
            if now > self._latest_start(waiter, now):
                self._shed(waiter, now)
                continue
            self._queue.popleft()
            self._running[waiter.call] = now
            self._deadlines.unsorted[waiter.call] = True
            waiter.decide(None)
            return
        self._free += 1

    def _shed(self, waiter: _Waiter, now: float) -> None:
        self._admission.note_refusal(now)
        self._refuse(waiter, Overloaded(_TOO_LATE))

    def _refuse(self, waiter: _Waiter, reason: Overloaded) -> None:
        self._queue.remove(waiter)
        waiter.decide(reason)


def _probable_wait(running: _Running, backlog: _Backlog, workers: int) -> float:
    """Estimate the wait of a new call, in seconds.

    A running call that is overdue is expected to need as much longer as it is overdue. Without an estimate, all of its
    time so far counts as overdue.
    """
    first_free = min((abs(estimate.mean - elapsed) for elapsed, estimate in running), default=0.0)
    return first_free + sum(count * estimate.mean for count, estimate in backlog) / workers


def _shortest_wait(running: _Running, backlog: _Backlog, workers: int) -> float:
    """Return a lower bound for the wait of a new call.

    The workers take the queue in rounds. Only full rounds count, since the new call can start with an incomplete one.
    """
    first_free = min((max(estimate.shortest - elapsed, 0.0) for elapsed, estimate in running), default=0.0)
    durations = sorted(estimate.shortest for count, estimate in backlog for _ in range(count))
    full_rounds = len(durations) // workers
    return first_free + sum(durations[: full_rounds * workers]) / workers
