"""Limits the calls that a client has in flight to one object. Each of them takes a connection."""

from __future__ import annotations

import time
import weakref
from collections.abc import Callable

from .._admission import Admission
from .._io._open_files import max_open_files
from .._io._runtime import Runtime
from .._io._semaphore import Semaphore

_SHARE_OF_FILES = 0.5  # the share of the open-file limit that all objects together may use for extra slots
# Seconds for which unused extra slots are kept. By then the pool has closed the connections that a burst has left.
KEEP_EXTRA = 20.0

# Each new slot costs a handshake, which with TLS is worth many calls. So the slots grow in steps, and in small ones
# while they turn over quickly, since the open connections will then soon have cleared the queue.
_GROWTH_INTERVAL = 0.05  # seconds
_LARGE_STEP, _SMALL_STEP = 16, 2
_QUICK_TURNOVER = 4  # Turnover is quick if this many calls have got a freed slot since the last step.
_KEEP_TURNOVER = 1.0  # seconds after which the turnover count is stale

_grown: set[weakref.ref[Slots]] = set()  # The copy of a WeakSet would raise if another thread added to it meanwhile.


class Slots(Semaphore):
    """A queue that refuses the calls that would start too late. In a plain queue, overload would time out all calls.

    It has ``permits`` slots. While calls wait, it grows up to ``limit()``, as far as the process has files to spare.
    It adds slots in steps, because each new one costs a handshake.
    """

    def __init__(self, runtime: Runtime, permits: int, limit: Callable[[], int] | None = None) -> None:
        super().__init__(runtime, permits)
        self.admission = Admission()
        self._least, self._limit = permits, limit
        self._needed_at = 0.0
        self._next_step_at = 0.0
        self._turnover = 0
        self.grows_at_once = False
        """Whether a new slot costs neither a handshake nor a file, because the calls share their connections."""

    @property
    def permits(self) -> int:
        return self._permits

    def count_most(self) -> int:
        """Return the number of slots up to which it may grow."""
        return self._permits if self._limit is None else self._limit()

    def grow_at_once(self, least: int, limit: Callable[[], int]) -> None:
        """From now on, add a slot for each call up to the limit. The number of slots then follows the calls."""
        self.grows_at_once = True
        self._least, self._limit = least, limit
        self._permits = max(len(self._holders), least)
        self._needed_at = time.monotonic()

    def count_recent_calls(self) -> int:
        """Return the number of slots, after dropping those that have grown at once and are no longer needed."""
        now = time.monotonic()
        if self.grows_at_once and now - self._needed_at > KEEP_EXTRA:
            self._permits = max(len(self._holders), self._least)
            self._needed_at = now
        return self._permits

    async def admit(self, ticket: object, method: str, deadline: float) -> bool:
        """Report whether the call got a slot with enough time left to finish. Release it however this ends."""
        return self.enqueue(ticket) or await self.wait_in_queue(ticket, method, deadline)

    async def wait_in_queue(self, ticket: object, method: str, deadline: float) -> bool:
        """The second step of ``admit``."""
        if self.grows_at_once:
            self.resize()
            if self.holds(ticket):
                return True
        arrived = time.monotonic()
        has_slot = await self._wait_while_growing(ticket, deadline)
        self._turnover += self.holds(ticket)
        now = time.monotonic()
        if has_slot and self.admission.may_start(method, arrived, deadline, now):
            return True
        self.admission.note_refusal(now)
        return False

    async def _wait_while_growing(self, ticket: object, deadline: float) -> bool:
        if self._limit is None:
            return await self._wait(ticket, deadline)
        while True:
            if time.monotonic() >= self._next_step_at:
                self.resize()
            steps_ahead = self._count_ahead_of(ticket) // _LARGE_STEP
            reached_at = time.monotonic() + (1 + steps_ahead) * _GROWTH_INTERVAL
            if await self._wait(ticket, min(reached_at, deadline)):
                return True
            if reached_at >= deadline:
                return False

    def observe_failure(self, method: str, seconds: float) -> None:
        """Record an attempt that got no reply. The method takes at least that long."""
        now = time.monotonic()
        if seconds >= self.admission.estimate(method, now).mean:
            self.admission.observe(method, seconds, now)

    def resize(self) -> None:
        """Adjust the number of slots to the limit and to the number of calls."""
        if self._limit is None:
            return
        wanted = min(max(self.count_tickets(), self._permits), self._limit())
        if wanted > self._permits and self.grows_at_once:
            self._needed_at = time.monotonic()
        elif wanted > self._permits:
            wanted = self._permits + self._take_step(wanted - self._permits)
        self._permits = max(wanted, self._least)
        self._grant_free_permits()

    def _take_step(self, missing: int) -> int:
        """Return how many slots to add now."""
        now = time.monotonic()
        if now < self._next_step_at:
            return 0
        is_turning_over = self._turnover >= _QUICK_TURNOVER and now < self._next_step_at + _KEEP_TURNOVER
        step = min(missing, _SMALL_STEP if is_turning_over else _LARGE_STEP, _spare_files())
        self._turnover = -step  # The calls that get the new slots do not count as turnover.
        self._next_step_at, self._needed_at = now + _GROWTH_INTERVAL, now
        _grown.add(weakref.ref(self, _grown.discard))
        return step

    def _extra(self, now: float) -> int:
        """Return the number of slots above the initial number, after dropping them if they are no longer needed."""
        if self.count_tickets() > self._least:
            self._needed_at = now
        elif now - self._needed_at > KEEP_EXTRA:
            self._permits = self._least
        return self._permits - self._least


def _spare_files() -> int:
    now = time.monotonic()
    grown = [reference() for reference in _grown.copy()]
    taken = sum(slots._extra(now) for slots in grown if slots is not None and not slots.grows_at_once)
    return max(int(max_open_files() * _SHARE_OF_FILES) - taken, 0)
