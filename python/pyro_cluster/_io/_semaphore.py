"""A fair semaphore for both runtimes."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from ._runtime import Event, Runtime, time_left


class Semaphore:
    """A queue of tickets, of which the first ones hold the permits. A ticket is any object of the caller's.

    There is no count that an interruption could leave wrong, and no lock that could predate gevent's
    patching: each step is one atomic operation on a list or a dict.
    """

    def __init__(self, runtime: Runtime, permits: int) -> None:
        self._runtime = runtime
        self._permits = permits
        self._queue: list[object] = []
        self._waiting: dict[object, Event] = {}

    @contextlib.contextmanager
    def ticket(self) -> Iterator[object]:
        """Return a ticket that is released at the end of the block."""
        ticket = object()
        try:
            yield ticket
        finally:
            self.release(ticket)

    def enqueue(self, ticket: object) -> bool:
        """Join the queue without waiting, and report whether the ticket surely has a permit."""
        self._queue.append(ticket)
        return len(self._queue) <= self._permits

    def holds(self, ticket: object) -> bool:
        return ticket in self._queue[: self._permits]

    async def acquire(self, ticket: object, deadline: float) -> bool:
        """Report whether the ticket got a permit before the deadline. Release it however this ends."""
        return self.enqueue(ticket) or await self._wait(ticket, deadline)

    async def _wait(self, ticket: object, deadline: float) -> bool:
        try:
            turn = self._waiting[ticket] = self._runtime.event()
            while not self.holds(ticket):
                if time.monotonic() >= deadline:
                    return False
                await turn.wait(time_left(deadline))
                if turn.is_set() and not self.holds(ticket):  # The number of permits has shrunk.
                    turn = self._waiting[ticket] = self._runtime.event()
            return True
        finally:
            self._waiting.pop(ticket, None)

    def release(self, ticket: object) -> None:
        """Give up the ticket's permit or place in the queue, if it has one."""
        if ticket in self._queue:
            self._queue.remove(ticket)
        if self._waiting:
            self._wake_holders()

    def _wake_holders(self) -> None:
        for holder in filter(self._waiting.__contains__, self._queue[: self._permits]):
            if turn := self._waiting.get(holder):
                turn.set()
                self._waiting.pop(holder, None)
