"""The session of a ``with`` block. A stock Pyro5 class has one instance per connection.

A block keeps its connection even if the server leaves the group. Its calls take turns, so a call that waits for another
must be made outside the block. In ``with proxy as bound``, only ``bound`` carries the session into other threads
and tasks.

If a host name comes to lead to another server, the probes reach that one. A call that waits at the dead server then
ends only at its timeout, or when TCP closes the connection.
"""

from __future__ import annotations

from .._io._process import PerProcess
from .._io._runtime import Runtime, log
from .._io._semaphore import Semaphore
from ._connection import Connection
from ._member import Member

KEEPALIVE_TIMEOUT = 10.0
"""Seconds for which a session waits for a server that answers nothing."""


class Session:
    """Keeps a block's first stateful connection while that is open. Only the holder of the turn may use it."""

    _turn = PerProcess(lambda self: Semaphore(self._runtime, 1))
    _users = PerProcess[set[object]](lambda _: set())
    _posted = PerProcess[list[tuple[Connection, bytes]]](lambda _: [])

    def __init__(self, runtime: Runtime) -> None:
        self.member: Member | None = None
        self.connection: Connection | None = None
        self.ended = False
        self._runtime = runtime

    def join(self, user: object) -> None:
        """Keep the connection open for a call or an iterator, also beyond the end of the block."""
        self._users.add(user)

    def leave(self, user: object) -> None:
        self.end_turn(user)
        self._users.discard(user)
        if self.ended:
            self.end()

    def end(self) -> None:
        self.ended = True
        if not self._users and (connection := self.connection):
            connection.close()

    def has_turn(self, user: object) -> bool:
        return self._turn.holds(user)

    async def take_turn(self, user: object, deadline: float) -> bool:
        """Report whether the user got the turn before the deadline. End the turn however this ends."""
        if self.has_turn(user):
            return True
        self._turn.release(user)
        return await self._turn.acquire(user, deadline)

    def end_turn(self, user: object) -> None:
        while self._posted and self.has_turn(user):
            connection, payload = self._posted.pop()
            try:
                connection.stream.send_nowait(connection.request(payload, oneway=True))
            except OSError:
                connection.close()
        self._turn.release(user)

    def post(self, connection: Connection, payload: bytes) -> None:
        """Send a small one-way request now, or else at the end of a turn."""
        self._posted.append((connection, payload))
        with self._turn.ticket() as ticket:
            self._turn.enqueue(ticket)
            self.end_turn(ticket)

    def member_for(self, user: object) -> Member | None:
        """Return the member that has the session, unless there is none yet, or its connection has broken."""
        if self.has_turn(user):
            self._drop_if_broken()
        return self.member

    def _drop_if_broken(self) -> None:
        if self.member and self.connection and not self.connection.stream.is_quiet():
            log.warning("a with block has lost its connection to %s, and any session instance there", self.member.uri)
            self.connection.close()
            self.member = self.connection = None
