"""The members of a large group that one client prefers, so that its cost does not grow with the group."""

from __future__ import annotations

import bisect
import itertools
import time
from collections.abc import Container, Iterable
from random import Random

from ._balancer import nearest
from ._member import Member

SIZE = 32


class Subset:
    """A random sample of a group's members, drawn by weight. It is empty unless the group has more than SIZE.

    This is priority sampling (Duffield, Lund and Thorup). A member's priority is its weight divided by a random number
    that it keeps, so a member that joins or leaves replaces at most one other. A light member is in few subsets, and
    must not be held back a second time within them. So its share there is the highest priority that was left out.
    Over many clients, each member then gets calls in proportion to its weight.
    """

    def __init__(self, members: list[Member], rng: Random) -> None:
        self._rng = rng
        self._lots: dict[Member, float] = {}
        # These are the candidates by priority, and the running totals of the shares of those in the subset.
        # They are replaced together, so that calls need no lock.
        self._ranking: tuple[list[Member], list[float]] = [], []
        self.update(members)

    @property
    def members(self) -> list[Member]:
        ranked, _ = self._ranking
        return ranked[:SIZE]

    def update(self, members: list[Member]) -> None:
        """Follow a change of the group."""
        if len(members) <= SIZE:
            members = []
        self._lots = {member: self._lots.get(member) or 1 - self._rng.random() for member in members}
        candidates = nearest([member for member in members if not member.fallback])
        ranked = sorted(candidates, key=self._priority, reverse=True)
        least_share = self._priority(ranked[SIZE]) if len(ranked) > SIZE else 0.0
        shares = (max(member.weight, least_share) for member in ranked[:SIZE])
        self._ranking = ranked, list(itertools.accumulate(shares))

    def _priority(self, member: Member) -> float:
        return member.weight / self._lots[member]

    def pick(self, excluded: Container[Member] = (), method: str = "", for_stream: bool = False) -> Member | None:
        """Return the member for an attempt, or None if the choice has to be made among the whole group."""
        ranked, totals = self._ranking
        if not ranked:
            return None
        drawn = ranked[bisect.bisect_left(totals, self._rng.random() * totals[-1])]
        if drawn in excluded or not _may_be_called(drawn):
            substitutes = _first_idle(ranked, excluded, for_stream)
            return self._rng.choice(substitutes) if substitutes else None
        load = drawn.load(for_stream)
        if not load:
            return drawn

        working = (member for member in ranked if not member.is_idle_by_failing(method, drawn))
        substitutes = _first_idle(working, excluded, for_stream)
        if not substitutes:
            return None
        less_busy = [member for member in substitutes if drawn.weight <= load * member.weight]
        return self._rng.choice(less_busy) if less_busy else drawn


def _may_be_called(member: Member) -> bool:
    """Report whether a member is healthy or due for a trial call. An ejected one gets a probe instead."""
    if member.ejected:
        member.probe()
        return False
    return not member.failures.outlier or member.failures.begin_trial(time.monotonic())


def _first_idle(ranked: Iterable[Member], excluded: Container[Member], for_stream: bool) -> list[Member]:
    """Return the subset, with the next members by priority in place of those that cannot take a call now."""
    idle = (member for member in ranked if not member.load(for_stream) and member.is_healthy and member not in excluded)
    return list(itertools.islice(idle, SIZE))
