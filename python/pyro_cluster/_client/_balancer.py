"""Load balancing between the members of a group."""

from __future__ import annotations

import random
import time

from ._member import Member


def pick(members: list[Member], preferred: str | None, sticky: bool, rng: random.Random) -> Member | None:
    """Choose among the healthiest members: one drawn by weight, unless another is less busy.

    The ``preferred`` location comes first while it answers; as a fallback only if the group is ``sticky``.
    """
    candidates = [member for member in members if not (member.ejected or member.fallback or member.failures.outlier)]
    if len(candidates) < len(members):
        answering = [member for member in members if not member.ejected]
        for member in members:
            if member.ejected and answering:
                member.probe()
        regular = [member for member in answering if not member.fallback] or answering
        for member in answering if sticky else regular:
            if member.location == preferred:
                return member
        for member in regular:
            if member.failures.outlier and member.failures.begin_trial(time.monotonic()):
                return member
        candidates = candidates or regular or members
    elif preferred:
        for member in members:
            if member.location == preferred:
                return member
    if not candidates:
        return None
    (drawn,) = rng.choices(candidates, [member.weight for member in candidates])
    if not drawn.calls:
        return drawn
    # The better of two draws would still let slow members collect calls, until they have all slots of the group.
    idlest = min(candidates, key=lambda member: ((len(member.calls) + 1) / member.weight, rng.random()))
    return idlest if (len(idlest.calls) + 1) * drawn.weight <= len(drawn.calls) * idlest.weight else drawn
