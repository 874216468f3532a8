"""Load balancing between the members of a group."""

from __future__ import annotations

import math
import random
import time

from ._member import Member


def pick(
    members: list[Member], preferred: str | None, sticky: bool, rng: random.Random, method: str, for_stream: bool
) -> Member | None:
    """Choose among the nearest of the healthiest members: one drawn by weight, unless another is less busy.

    The ``preferred`` location wins unless it is ejected. If it is a fallback member, it wins over regular members
    only in a ``sticky`` group.
    """
    total_weight = 0
    for member in members:
        if member.ejected or member.fallback or member.failures.outlier or member.in_other_zone:
            return _pick_by_tiers(members, preferred, sticky, rng, method, for_stream)
        total_weight += member.weight
    if preferred:
        for member in members:
            if member.location == preferred:
                return member
    return _draw(members, total_weight, rng, method, for_stream)


def nearest(members: list[Member]) -> list[Member]:
    """Return the members in the client's zone, or all members if that zone has none."""
    return [member for member in members if not member.in_other_zone] or members


def _pick_by_tiers(
    members: list[Member], preferred: str | None, sticky: bool, rng: random.Random, method: str, for_stream: bool
) -> Member | None:
    answering = [member for member in members if not member.ejected]
    for member in members:
        if member.ejected and answering:
            member.probe()
    regular = [member for member in answering if not member.fallback] or answering
    for member in answering if sticky else regular:
        if member.location == preferred:
            return member
    candidates = nearest([member for member in members if member.is_healthy] or regular or members)
    for member in regular:
        may_get_trial = member.failures.outlier and member.is_as_near_as(candidates[0])
        if may_get_trial and member.failures.begin_trial(time.monotonic()):
            return member
    return _draw(candidates, sum(member.weight for member in candidates), rng, method, for_stream)


def _draw(
    candidates: list[Member], total_weight: int, rng: random.Random, method: str, for_stream: bool
) -> Member | None:
    if not candidates:
        return None
    point = rng.random() * total_weight  # random.choices would take as long as all the rest of the choice
    for drawn in candidates:
        point -= drawn.weight
        if point < 0:
            break
    return _or_less_busy(drawn, candidates, rng, method, for_stream) if drawn.load(for_stream) else drawn


def _or_less_busy(drawn: Member, candidates: list[Member], rng: random.Random, method: str, for_stream: bool) -> Member:
    # Compare all candidates. With the better of two random choices, slow members would still collect calls until they
    # held all slots of the group.
    idlest, least = drawn, (math.inf, 0.0)
    for member in candidates:
        load = (member.load(for_stream) + 1) / member.weight, rng.random()
        if load < least and not member.is_idle_by_failing(method, drawn):
            idlest, least = member, load
    is_less_busy = (idlest.load(for_stream) + 1) * drawn.weight <= drawn.load(for_stream) * idlest.weight
    return idlest if is_less_busy else drawn
