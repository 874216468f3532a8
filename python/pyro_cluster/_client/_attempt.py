"""Requests that wait for their replies."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence

from .._codec._wire import Message
from .._io._runtime import is_deadline
from ._connection import Connection
from ._evidence import Evidence
from ._member import TRANSPORT_ERRORS, Member

_TURN = 0.01  # seconds for which each of several open attempts is read, so a hedge_after below 20 ms gains little
_TRUST_NOTICE = 1.0  # seconds for which a drain notice shows that its server lives; it sends five in that time
# Seconds after a drain notice for which a server does not count as silent. A method that holds the GIL interrupts the
# notices. The client does not know the server's drain timeout, so this is the default of pc.serve.
_DRAIN_TIMEOUT = 20.0


class Attempt:
    """A request that was sent to one member. When it has ended, it has a reply or an error."""

    __slots__ = ("connection", "deadline", "error", "is_late", "late_at", "member", "repeatable", "reply", "sent")

    reply: Message

    def __init__(self, member: Member, connection: Connection, repeatable: bool, sent: float, deadline: float) -> None:
        self.member = member
        self.connection = connection
        self.repeatable = repeatable
        self.sent = sent
        self.deadline = deadline
        self.error: BaseException | None = None
        self.late_at = math.inf
        """When it will have exceeded ``hedge_after``."""
        self.is_late = False
        """Whether it has exceeded ``hedge_after``. It has then counted as a failure, however it ends."""

    @property
    def is_at_node(self) -> bool:
        """Whether a node has got the request, which therefore cannot have crashed the receiver."""
        return self.member.is_node or self.connection.metadata.is_forwarded

    def note_error(self, error: BaseException) -> None:
        """End the attempt, unless the error only says that a brief wait for its reply is over."""
        if not is_deadline(error) or time.monotonic() >= self.deadline:
            self.error = error

    def is_suspect(self) -> bool:
        """Report whether the reply may never come. A draining server fails its probes, but sends notices."""
        if time.monotonic() - self.connection.drain_notice_at < _TRUST_NOTICE:
            return False
        member = self.member
        if member.has_moved(self.connection):
            return True
        # A node may reject handshakes because it is cut off, and another node can then do better.
        is_only_full = member.evidence is Evidence.ANSWERED and not self.is_at_node
        lacks_only_dns = member.evidence is Evidence.UNRESOLVED
        return member.ejected and not (is_only_full or lacks_only_dns)

    def silent_since(self, now: float) -> float:
        """Return the time since which the server has sent nothing, or infinity if its silence has an excuse."""
        member, connection = self.member, self.connection
        may_be_draining = now - connection.drain_notice_at < _DRAIN_TIMEOUT
        was_not_probed = member.evidence is Evidence.NOT_TRIED
        if may_be_draining or was_not_probed:
            return math.inf
        return max(member.silent_since, connection.piece_at)


async def first_ended(
    attempts: Sequence[Attempt], check_every: float, waiting_since: float | None = None
) -> Attempt | None:
    """Wait briefly, and return an attempt that has got its reply or an error.

    The wait counts from ``waiting_since``, if the fast path has already waited.
    """
    wait = check_every if len(attempts) == 1 else _TURN
    for attempt in attempts:
        if attempt.error is None:
            until = (time.monotonic() if waiting_since is None else waiting_since) + wait
            try:
                attempt.reply = await attempt.connection.receive(min(until, attempt.deadline, attempt.late_at))
                return attempt
            except TRANSPORT_ERRORS as error:
                attempt.note_error(error)
        if attempt.error is not None:
            return attempt
    return None
