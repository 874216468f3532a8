"""A connection of one's own, for state that a server ties to a connection."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Any

from Pyro5 import protocol

from .._codec._wire import Message
from .._contract import Contract
from .._errors import NotExecuted, OutcomeUnknown, is_unavailable
from .._io._runtime import is_deadline
from ._call import Call
from ._connection import Connection
from ._member import PROBE_AFTER, TRANSPORT_ERRORS, Member

GiveUp = Callable[[], Awaitable[bool]]
"""Is asked repeatedly while there is no reply, and reports whether to stop waiting."""


class Link:
    """One connection to one server, without failover. It carries one call at a time."""

    def __init__(self, member: Member, connection: Connection) -> None:
        self._member = member
        self._connection = connection

    async def call(self, method: str, *args: object, timeout: float, give_up: GiveUp | None = None) -> Any:
        """Return the result, or raise the method's exception. NotExecuted and OutcomeUnknown close the link."""
        connection, uri = self._connection, self._member.uri
        if not connection.stream.is_quiet():
            self.close()
            raise NotExecuted(f"{method} did not run: the connection to {uri} is closed")
        call = Call(method, args, {}, timeout, Contract.PLAIN)
        call.deadline = time.monotonic() + timeout
        request = call.request(connection, self._member.object_id, oneway=False)
        try:
            await connection.stream.send(request, call.deadline)
            reply = await self._receive(call.deadline, give_up)
        except BaseException as error:
            self.close()
            if isinstance(error, TRANSPORT_ERRORS):
                raise OutcomeUnknown(f"{method} of {uri} may have run: {error}") from error
            raise
        value = connection.decode(reply)
        if not reply.flags & protocol.FLAGS_EXCEPTION:
            return value
        if is_unavailable(value) or "PCDL" in reply.annotations:
            self.close()
            failure = NotExecuted if "PCNX" in reply.annotations else OutcomeUnknown
            raise failure(f"{method} of {uri} failed: {value}") from value
        raise value

    async def _receive(self, deadline: float, give_up: GiveUp | None) -> Message:
        while give_up is not None and (limit := time.monotonic() + PROBE_AFTER) < deadline:
            try:
                return await self._connection.receive(limit)
            except TimeoutError as error:
                if not is_deadline(error) or await give_up():
                    raise
        return await self._connection.receive(deadline)

    def close(self) -> None:
        """Close the connection. A call in flight fails."""
        self._connection.close()
