"""A dedicated connection, for state that a server ties to a connection."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable
from typing import Any

from .._codec._wire import Message
from .._contract import Contract
from .._errors import NotExecuted, OutcomeUnknown
from .._io._process import notice_fork
from .._io._runtime import is_deadline
from ._call import Call, Method
from ._connection import Connection
from ._member import PROBE_AFTER, TRANSPORT_ERRORS, Member
from ._outcome import Outcome, classify
from ._route import Route

GiveUp = Callable[[], Awaitable[bool]]
"""A callback that is polled while there is no reply. It reports whether to stop waiting."""


class Link:
    """One connection to one server, without failover. It carries one call at a time."""

    def __init__(self, member: Member, connection: Connection) -> None:
        self._member = member
        self._connection = connection

    async def call(
        self,
        method: str,
        *args: object,
        timeout: float,
        give_up: GiveUp | None = None,
        annotations: dict[str, bytes] | None = None,
    ) -> Any:
        """Return the result, or raise the method's exception. NotExecuted and OutcomeUnknown close the link.

        The timeout measures silence: it starts again with each piece of the reply.
        """
        notice_fork()
        connection, uri = self._connection, self._member.uri
        if not connection.stream.is_quiet():
            self.close()
            raise NotExecuted(f"{method} did not run: the connection to {uri} is closed")
        call = Call(Method.of(method, args, Contract.PLAIN), args, {}, timeout)
        call.annotations.update(annotations or {})
        deadline = time.monotonic() + timeout
        route = Route(call.method, connection, self._member.object_id, Contract.PLAIN)
        request = route.request(call, connection, deadline)
        try:
            await connection.stream.send(bytes(request), deadline)
            reply = await self._receive(deadline, timeout, give_up)
        except BaseException as error:
            self.close()
            if isinstance(error, TRANSPORT_ERRORS):
                raise OutcomeUnknown(f"{method} of {uri} may have run: {error}") from error
            raise
        value = connection.decode(reply)
        outcome = classify(reply.flags, reply.annotations, value)
        if outcome is Outcome.RETURNED:
            return value
        try:
            if outcome in (Outcome.BUSY, Outcome.UNAVAILABLE, Outcome.UNKNOWN):
                self.close()
                failure = OutcomeUnknown if outcome is Outcome.UNKNOWN else NotExecuted
                raise failure(f"{method} of {uri} failed: {value}") from value
            raise value
        finally:
            del value  # Its traceback has this frame, and that cycle would keep the caller's locals.

    async def _receive(self, deadline: float, timeout: float, give_up: GiveUp | None) -> Message:
        while True:
            limit = deadline if give_up is None else min(deadline, time.monotonic() + PROBE_AFTER)
            try:
                return await self._connection.receive(limit)
            except TimeoutError as error:
                deadline = max(deadline, self._connection.piece_at + timeout)
                if not is_deadline(error) or limit == deadline:
                    raise
                if give_up is not None and await give_up():
                    raise

    def close(self) -> None:
        """Close the connection. A call in flight fails."""
        self._connection.close()
