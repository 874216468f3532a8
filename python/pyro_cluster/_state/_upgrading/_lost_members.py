"""Finds sets and dicts that come back from a pickle with fewer members.

Pickle hashes a record that is part of a cycle before it has restored its fields. If the hashed fields have defaults,
all such records are equal at that moment, and a set keeps only one of them.
"""

from __future__ import annotations

import pickle
from collections.abc import Collection

from .._storing._graph import reachable
from .._storing._mutable import is_frozen
from .._storing._pickling import Loaded, Pickle

_CONTAINERS = frozenset({set, frozenset, dict})
_SET_OPCODES = pickle.EMPTY_SET + pickle.MEMOIZE, pickle.FROZENSET + pickle.MEMOIZE


def losing_members(saved: Pickle, copy: Loaded, hashed: Collection[type], has_migration: bool) -> set[type]:
    """Return those of the ``hashed`` classes whose records are the members of a container that has shrunk."""
    may_have_set = any(opcodes in saved.data for opcodes in _SET_OPCODES)
    if not may_have_set and all(map(is_frozen, hashed)):  # This spares the usual frozen records the search.
        return set()

    found: set[type] = set()
    copies = copy.parts()
    for position, part in saved.parts().values():
        if type(part) not in _CONTAINERS or len(copies[position]) >= len(part):
            continue
        within = reachable(list(part))
        may_have_collided = id(part) in within and len(copies[position]) > 0
        if may_have_collided or not has_migration:  # A __setstate__ may remove members on purpose.
            found.update(type(each) for each in within.values() if type(each) in hashed)
    return found


def explain_lost_members(cls: type) -> str:
    return (
        f"a set or dict of {cls.__qualname__} records loses members when it is loaded, since pickle finds them equal: "
        "link such records by their keys or in lists, and do not change the fields that they are hashed by"
    )
