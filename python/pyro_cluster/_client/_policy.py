"""How a group chooses its members, and what it learns from their replies."""

from __future__ import annotations

import time
from random import Random

from .._io._process import PerProcess
from .._io._runtime import log
from ._attempt import Attempt
from ._balancer import pick
from ._member import Member
from ._outlier import Step

# Seconds after its last answer for which the leader is preferred. Clients with little traffic stay spread over the nodes.
_FOLLOW_LEADER_FOR = 0.05


class Policy:
    """What all policies share. Threads use one without a lock."""

    spreads_calls: bool
    """Whether the members are servers of their own, which may be busy, or run different versions."""
    calls_nodes = False
    """Whether this package makes the calls, to the nodes. It knows their contracts, and paces them itself."""
    random = PerProcess(lambda _: Random())  # The application may have seeded the global generator.

    def __init__(self) -> None:
        self.preferred: str | None = None
        """The location that gets the calls while it answers."""

    def pick(self, members: list[Member], method: str = "", for_stream: bool = False) -> Member | None:
        return pick(members, self.preferred, not self.spreads_calls, self.random, method, for_stream)

    def note_leader(self, location: str, members: list[Member]) -> None:
        """A node has said that it had to forward the call."""

    def note_answer_of_leader(self, member: Member) -> None:
        """A node has answered for a replicated object, and has said that it did not have to forward the call."""

    def note_result(self, member: Member, sent: float) -> None:
        """Record that the method has returned. ``sent`` is the time at which the request was sent."""

    def note_exception(self, attempt: Attempt, members: list[Member], step: Step = Step.CALL) -> None:
        """The method has raised, or the generator that it returned has."""

    def note_failure(self, attempt: Attempt, members: list[Member]) -> None:
        """The attempt has got no answer, or none in time."""

    def note_late(self, attempt: Attempt, members: list[Member]) -> None:
        """The attempt has exceeded ``hedge_after``. Unlike a failure, that never makes a client leave its zone."""


class Balanced(Policy):
    """The policy for a name. It spreads the calls, and avoids a member that fails far more often than its peers."""

    spreads_calls = True
    _leader: Member | None = None
    _follows_until = 0.0

    def pick(self, members: list[Member], method: str = "", for_stream: bool = False) -> Member | None:
        leader = self._leader
        if leader and time.monotonic() < self._follows_until:
            # Concurrent calls stay spread, or a leader that hangs would hold up all of them.
            # A probe cannot prevent that: one that is quick enough also fails at a leader that is merely busy.
            is_idle = leader.is_healthy and not leader.calls
            if is_idle and leader in members:
                return leader
        return pick(members, self.preferred, False, self.random, method, for_stream)

    def note_answer_of_leader(self, member: Member) -> None:
        self._leader = member
        self._follows_until = time.monotonic() + _FOLLOW_LEADER_FOR

    def note_leader(self, location: str, members: list[Member]) -> None:
        # The leader's host name may have several addresses.
        named = (each.location for each in members if each.uri.location == location and not each.ejected)
        self.preferred = next(named, location)

    def note_result(self, member: Member, sent: float) -> None:
        member.failures.succeed(sent)

    def note_exception(self, attempt: Attempt, members: list[Member], step: Step = Step.CALL) -> None:
        attempt.member.failures.note_answer()
        self._count_failure(attempt, members, step)

    def note_failure(self, attempt: Attempt, members: list[Member]) -> None:
        self._leader = None
        attempt.member.failures.note_no_answer(attempt.sent)
        self._count_failure(attempt, members)

    def note_late(self, attempt: Attempt, members: list[Member]) -> None:
        near = [member for member in members if member.is_as_near_as(attempt.member)]
        # A broken outlier is compared with all members, or it would return for lack of a better one in its own zone.
        is_broken_outlier = attempt.member.failures.outlier and not attempt.member.failures.is_only_slow
        self._count_failure(attempt, members if is_broken_outlier else near)
        attempt.is_late = True

    def _count_failure(self, attempt: Attempt, members: list[Member], step: Step = Step.CALL) -> None:
        failures = attempt.member.failures
        spares = (member for member in members if member.in_other_zone and member.is_healthy)
        has_spare_zone = not attempt.member.in_other_zone and any(spares)
        was_counted_as_late = attempt.is_late and not (has_spare_zone and failures.is_hung)
        if was_counted_as_late:
            return
        was_outlier = failures.outlier
        failures.fail(attempt.sent, (member.failures for member in members), has_spare_zone, step)
        if failures.outlier and not was_outlier:
            log.warning("%s fails far more often than the other members, and gets few calls", attempt.member.uri)


class Sticky(Policy):
    """The policy for a URI. It sticks to one address for as long as that address answers."""

    spreads_calls = False

    def note_leader(self, location: str, members: list[Member]) -> None:
        if any(each.location == location and not each.fallback for each in members):
            self.preferred = location

    def note_result(self, member: Member, sent: float) -> None:
        self.preferred = member.location

    def note_exception(self, attempt: Attempt, members: list[Member], step: Step = Step.CALL) -> None:
        self.note_result(attempt.member, attempt.sent)


class ForNodes(Sticky):
    """The policy for a service of the nodes."""

    calls_nodes = True
