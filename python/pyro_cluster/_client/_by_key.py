"""Chooses a member by a key, with weighted rendezvous hashing.

Each member draws an exponentially distributed number for the key, and the smallest wins. The functions must agree with
those of Go (failover/key.go) and of the last release, so what they return must never change.
"""

from __future__ import annotations

import functools
import math
from collections.abc import Container

from ._member import Member

_MASK = 2**64 - 1


def hash_of_key(key: str) -> int:
    return max(_fnv1a(key), 1)  # Go reserves 0 for calls without a key.


def _fnv1a(text: str) -> int:
    value = 14695981039346656037
    for byte in text.encode(errors="surrogatepass"):
        value = (value ^ byte) * 1099511628211 & _MASK
    return value


_hash_of_id = functools.lru_cache(maxsize=4096)(_fnv1a)


def _draw(key_hash: int, member: Member) -> float:
    # The finalizer of MurmurHash3 makes each bit of the result depend on all bits of both hashes.
    mixed = key_hash ^ _hash_of_id(member.id)
    mixed = (mixed ^ mixed >> 33) * 0xFF51AFD7ED558CCD & _MASK
    mixed = (mixed ^ mixed >> 33) * 0xC4CEB9FE1A85EC53 & _MASK
    mixed ^= mixed >> 33
    return -math.log(((mixed >> 11) + 1) / 2**53) / member.weight


def pick_by_key(members: list[Member], key_hash: int, excluded: Container[Member] = ()) -> Member | None:
    """Return the member that has a key now. If that member is excluded, the call must wait for it or fail.

    A member keeps its keys while it is only slow or busy, because another member lacks their state. The addresses of a
    host name draw the same number, so the key stays with that member while one of them answers.
    """
    ranked = sorted(members, key=functools.partial(_draw, key_hash))
    for member in ranked:
        if member.ejected and not member.fallback:
            member.probe()
        is_gone = member.fallback or (member.ejected and not member.is_only_busy)
        if not is_gone:
            return None if member in excluded else member

    untried = [member for member in ranked if member not in excluded]
    return min(untried, key=lambda member: member.ejected and not member.is_only_busy, default=None)
