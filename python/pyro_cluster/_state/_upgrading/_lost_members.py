"""Finds sets and dicts that come back from a pickle with fewer members.

Pickle hashes a record that is part of a cycle before it has restored its fields. If the hashed fields have defaults,
all such records are equal at that moment, and a set keeps only one of them.

Subclasses of ``dict`` that the application defines are not checked.
"""

from __future__ import annotations

import collections
import itertools
from collections.abc import Collection, Iterable, Sized
from typing import Any

from .._storing._pickling import Loaded, Pickle

_CONTAINERS = frozenset({set, frozenset, dict, collections.defaultdict, collections.OrderedDict})


def keyed_containers(loaded: Loaded, hashed: Collection[type]) -> dict[int, Any]:
    """Return the sets and dicts that have records of the ``hashed`` classes in their keys, by position."""
    if not hashed:
        return {}
    parts = loaded.parts()
    containers = [part for part in parts.values() if type(part) in _CONTAINERS]
    if not _classes_in_keys(containers, hashed):  # This spares most states a search of each container.
        return {}
    return {at: part for at, part in parts.items() if type(part) in _CONTAINERS and _classes_in_keys([part], hashed)}


def losing_members(saved: Pickle, keyed: dict[int, Any], hashed: Collection[type], has_migration: bool) -> set[type]:
    """Return the classes in the keys of those ``keyed`` containers that were larger when they were saved."""
    originals = dict(saved.parts().values())
    # Any object may reduce to a dict, and need not have a size to compare.
    sizes = {at: len(originals[at]) for at in keyed if isinstance(originals[at], Sized)}
    shrunk = [keyed[at] for at, size in sizes.items() if len(keyed[at]) < size]
    # A __setstate__ may remove members on purpose. But only a collision leaves a member behind under a wrong hash.
    return misplaced_members(shrunk, hashed) if has_migration else _classes_in_keys(shrunk, hashed)


def misplaced_members(containers: Iterable[Any], hashed: Collection[type]) -> set[type]:
    """Return the classes in the keys of those containers in which a lookup misses a member."""
    return _classes_in_keys([each for each in containers if not _finds_members(each)], hashed)


def _finds_members(container: Any) -> bool:
    try:
        # These copies keep the stored hashes. A dict itself may find a key by chance, since it tests identity first.
        members = set(dict(container) if isinstance(container, dict) else container)
        return all(member in members for member in members)
    except Exception:  # noqa: BLE001 - __hash__ may raise anything, and an OrderedDict raises KeyError
        return False


def _classes_in_keys(containers: list[Any], hashed: Collection[type]) -> set[type]:
    # The iterator of an OrderedDict would look each key up.
    iterables = [dict.keys(each) if type(each) is collections.OrderedDict else each for each in containers]
    keys = list(itertools.chain.from_iterable(iterables))
    classes = set(map(type, keys))
    if compound := {cls for cls in classes if issubclass(cls, tuple | frozenset)}:
        classes |= _classes_in_keys([key for key in keys if type(key) in compound], hashed)
    return classes.intersection(hashed)


def explain_misplaced_members(cls: type) -> str:
    return (
        f"a set or dict of {cls.__qualname__} records does not find its members once it is loaded, since pickle hashes "
        "them before they have their fields: link such records by their keys or in lists"
    )


def explain_lost_members(cls: type) -> str:
    return (
        f"a set or dict of {cls.__qualname__} records loses members when it is loaded, since pickle finds them equal: "
        "link such records by their keys or in lists, and do not change the fields that they are hashed by"
    )
