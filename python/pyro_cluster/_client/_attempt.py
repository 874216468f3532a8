"""Requests that wait for their replies, and how a slow server is told from a dead one."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from .._codec._wire import Message
from .._io._runtime import is_deadline
from ._connection import Connection
from ._member import CONNECT_TIMEOUT, PROBE_AFTER, TRANSPORT_ERRORS, Member

_TURN = 0.01  # seconds for which each of several open attempts is read


@dataclass(slots=True, eq=False)
class Attempt:
    """A request that was sent to one member."""

    member: Member
    connection: Connection
    repeatable: bool
    sent: float
    deadline: float
    reply: Message = field(init=False, repr=False)
    error: BaseException | None = None

    def is_suspect(self) -> bool:
        return self.member.ejected or self.member.has_moved(self.connection)


async def first_ended(attempts: Sequence[Attempt]) -> Attempt | None:
    """Wait briefly, and return an attempt that has got its reply or an error."""
    wait = PROBE_AFTER if len(attempts) == 1 else _TURN
    for attempt in attempts:
        try:
            attempt.reply = await attempt.connection.receive(min(time.monotonic() + wait, attempt.deadline))
        except TRANSPORT_ERRORS as error:
            if is_deadline(error) and time.monotonic() < attempt.deadline:
                continue
            attempt.error = error
        return attempt
    return None


def needs_another(attempts: Sequence[Attempt], members: Sequence[Member]) -> bool:
    """Probe the servers of overdue attempts, and report whether all are silent and the call may be repeated."""
    if all(member is attempts[0].member for member in members):
        return False
    for attempt in attempts:
        if time.monotonic() - attempt.sent >= PROBE_AFTER:
            attempt.member.probe()  # also for a plain call, so that new calls avoid a server that hangs
    overdue = time.monotonic() - CONNECT_TIMEOUT
    return all(attempt.repeatable and attempt.is_suspect() and attempt.sent <= overdue for attempt in attempts)
