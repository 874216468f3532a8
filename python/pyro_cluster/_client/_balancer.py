"""Load balancing between the members of a group."""

from __future__ import annotations

import random
import time

from ._member import Member


def pick(members: list[Member], preferred: str | None, sticky: bool, rng: random.Random) -> Member | None:
    """Choose among the healthiest members: one drawn by weight, unless another is less busy.

    The ``preferred`` location comes first while it answers; as a fallback only if the group is ``sticky``.
    """
    total_weight = 0
    for member in members:
        if member.ejected or member.fallback or member.failures.outlier:
            return _pick_amid_trouble(members, preferred, sticky, rng)
        total_weight += member.weight
    if preferred:
        for member in members:
            if member.location == preferred:
                return member
    return _draw(members, total_weight, rng)


def _pick_amid_trouble(members: list[Member], preferred: str | None, sticky: bool, rng: random.Random) -> Member | None:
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
    candidates = [member for member in members if member.is_healthy] or regular or members
    return _draw(candidates, sum(member.weight for member in candidates), rng)


def _draw(candidates: list[Member], total_weight: int, rng: random.Random) -> Member | None:
    if not candidates:
        return None
    point = rng.random() * total_weight  # random.choices would take as long as all the rest of the choice
    for drawn in candidates:
        point -= drawn.weight
        if point < 0:
            break
    return _or_less_busy(drawn, candidates, rng) if drawn.calls else drawn


def _or_less_busy(drawn: Member, candidates: list[Member], rng: random.Random) -> Member:
    # The better of two draws would still let slow members collect calls, until they have all slots of the group.
    idlest = min(candidates, key=lambda member: ((len(member.calls) + 1) / member.weight, rng.random()))
    return idlest if (len(idlest.calls) + 1) * drawn.weight <= len(drawn.calls) * idlest.weight else drawn
