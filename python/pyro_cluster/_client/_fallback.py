"""Limits the methods whose calls time out, for a client with ``multiplex=True``. All of this runs in one thread."""

from __future__ import annotations

import collections
import math
import sys
import time
from collections.abc import Callable

from .._io._runtime import Runtime
from ._call import Call
from ._slots import Slots

_TIMEOUTS_TO_FALL_BACK = 8
_FIRST_HOLD, _LONGEST_HOLD = 5, 80  # in timeouts of a call
# While a method has no replies, and for at most this many timeouts after its last ones, the limit is a quarter.
_STALLED_FOR, _STALLED_SHARE = 2, 4


class Fallback:
    """Makes the calls of such methods take one of its ``slots``, of which there are ``limit()``, before their usual one.

    Other methods neither wait for these slots nor use them up. The fallback ends when no call has had to wait for the
    length of a timeout. If calls keep waiting, only a trial shows whether the servers are still overloaded. So it also
    ends after a hold, which doubles with each relapse.
    """

    def __init__(self, runtime: Runtime, limit: Callable[[], int]) -> None:
        self._limit = limit
        self.slots = Slots(runtime, 1)
        self.slots.grow_at_once(1, self._count_slots)
        self._surplus = collections.Counter[str]()  # by how many the timeouts of a method outnumber its replies
        self._held_until: dict[str, float] = {}  # by method
        self._stalled_until: dict[str, float] = {}  # for the methods that have had no reply since their timeouts
        self._hold = _FIRST_HOLD
        self._timeout = 0.0  # the longest of the calls that have caused this fallback
        self._calm_at = self._trial_at = -math.inf

    def _is_active(self, now: float) -> bool:
        return now < self._calm_at and now < self._trial_at

    def covers(self, call: Call, now: float) -> bool:
        return self._is_active(now) and now < self._held_until.get(call.name, now)

    def _count_slots(self) -> int:
        now = time.monotonic()
        if not self._is_active(now):
            return sys.maxsize
        # The servers may still be running the calls that have timed out, and more calls would prolong their backlog.
        is_stalled = any(now < until for until in self._stalled_until.values())
        return self._limit() // _STALLED_SHARE if is_stalled else self._limit()

    def note_wait(self) -> None:
        if self.slots.count_tickets() > self._count_slots():
            self._calm_at = time.monotonic() + self._timeout

    def note_reply(self, call: Call) -> None:
        self._stalled_until.pop(call.name, None)
        if call.name in self._surplus:
            self._surplus -= collections.Counter([call.name])

    def note_timeout(self, call: Call) -> None:
        self._surplus[call.name] += 1
        if self._surplus[call.name] < _TIMEOUTS_TO_FALL_BACK:
            return
        del self._surplus[call.name]
        now, timeout = time.monotonic(), call.deadline - call.started
        if not self._is_active(now):
            self._timeout = timeout
            self._stalled_until.clear()
            self._held_until.clear()
            is_relapse = self._trial_at <= self._calm_at and now < self._trial_at + _FIRST_HOLD * self._timeout
            self._hold = min(2 * self._hold, _LONGEST_HOLD) if is_relapse else _FIRST_HOLD
        self._timeout = max(self._timeout, timeout)
        _extend(self._stalled_until, call.name, now + _STALLED_FOR * timeout)
        self._calm_at, self._trial_at = now + self._timeout, now + self._hold * self._timeout
        _extend(self._held_until, call.name, now + self._hold * timeout)
        self.slots.resize()


def _extend(ends: dict[str, float], method: str, end: float) -> None:
    """Set an end unless the method has a later one, since its calls may have different timeouts."""
    ends[method] = max(end, ends.get(method, end))
