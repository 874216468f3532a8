"""A fair semaphore for both runtimes."""

from __future__ import annotations

import collections
import contextlib
import itertools
import time
from collections.abc import Iterator

from ._runtime import Event, Runtime, time_left


class _Place:
    """A ticket's place in the queue. A ticket that queues again gets a new one."""

    __slots__ = ("claim", "has_passed", "number", "turn")

    def __init__(self, number: int, turn: Event) -> None:
        self.number = number
        self.turn = turn
        self.has_passed = False
        # The place itself, until its ticket is released. A permit is granted by adding this list to the holders. That
        # is one atomic step, so a permit cannot go to a place that another thread has just given up.
        self.claim = [self]


class Semaphore:
    """Grants permits to tickets in the order of their arrival. A ticket is any hashable object of the caller's.

    There is no count that an interruption could leave wrong, and no lock that could predate gevent's patching. Each
    step is one atomic operation on a set or a dict, and ``release`` cleans up after an interruption at any step.
    No step depends on the number of tickets.
    """

    def __init__(self, runtime: Runtime, permits: int) -> None:
        self._runtime = runtime
        self._permits = permits
        self._holders: set[object] = set()  # tickets that got a permit at once, and the places of those that queued
        self._places: dict[object, _Place] = {}  # by ticket; a place stays here until its ticket is released
        self._waiting = collections.OrderedDict[_Place, None]()  # A plain dict is slow to find its first key.
        self._arrivals = itertools.count()

    @contextlib.contextmanager
    def ticket(self) -> Iterator[object]:
        """Return a ticket that is released at the end of the block."""
        ticket = object()
        try:
            yield ticket
        finally:
            self.release(ticket)

    def enqueue(self, ticket: object) -> bool:
        """Take a permit or else join the queue, without waiting. Report whether the ticket has a permit."""
        holders = self._holders
        # The ticket is added before the check, so that of two threads at least one sees the other.
        holders.add(ticket)
        if not self._waiting and len(holders) <= self._permits:
            return True
        holders.discard(ticket)
        place = self._places[ticket] = _Place(next(self._arrivals), self._runtime.event())
        self._waiting[place] = None
        self._grant_free_permits()
        return place in holders

    def holds(self, ticket: object) -> bool:
        return self._places.get(ticket, ticket) in self._holders

    async def acquire(self, ticket: object, deadline: float) -> bool:
        """Report whether the ticket got a permit before the deadline. Release it however this ends."""
        return self.enqueue(ticket) or await self._wait(ticket, deadline)

    async def _wait(self, ticket: object, deadline: float) -> bool:
        place = self._places[ticket]
        while place not in self._holders and not place.has_passed:
            if time.monotonic() >= deadline:
                return False
            await place.turn.wait(time_left(deadline))
        return True

    def let_pass(self, ticket: object) -> bool:
        """End a ticket's wait without a permit, and report whether it was waiting. This is not safe among threads."""
        place = self._places.get(ticket)
        if place is None or place not in self._waiting:
            return False
        del self._waiting[place]
        place.has_passed = True
        place.turn.set()
        return True

    def overdraw(self, ticket: object) -> None:
        """Give a ticket that has passed a permit, even if none is free."""
        self._holders.add(self._places.get(ticket, ticket))

    def release(self, ticket: object) -> None:
        """Give up the ticket's permit or place in the queue, if it has one."""
        self._holders.discard(ticket)
        if self._places and (place := self._places.get(ticket)):
            place.claim.clear()
            self._waiting.pop(place, None)
            self._holders.discard(place)
            self._places.pop(ticket, None)
        if self._waiting:
            self._grant_free_permits()

    def _grant_free_permits(self) -> None:
        """Several threads may do this at once. They all grant to the same place, until that has left the queue."""
        holders = self._holders
        while first := self._first_waiting():
            if len(holders) >= self._permits and first not in holders:
                return
            holders.update(first.claim)
            first.turn.set()
            self._waiting.pop(first, None)

    def _first_waiting(self) -> _Place | None:
        while True:
            try:
                return next(iter(self._waiting), None)
            except RuntimeError:  # Another thread has changed the queue between iter() and next().
                continue

    def count_tickets(self) -> int:
        return len(self._holders) + len(self._waiting)

    def _count_ahead_of(self, ticket: object) -> int:
        """Return how many tickets wait before one that has queued, at most."""
        first = self._first_waiting()
        return max(self._places[ticket].number - first.number, 0) if first else 0
