"""Finds stored keys that have become equal, because their class has lost the field in which they differ.

Pickle then keeps the first key with the last value, before any ``__setstate__`` of the container's owner can see both.

The check covers only removed fields. It misses a changed ``__eq__``, and a dict that a ``__setstate__`` builds from a
list, or whose keys it replaces.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, NamedTuple

from .._storing._graph import are_scalars, reachable
from .._storing._pickling import Loaded
from ._classes import examine, held_values
from ._stored import stored_keys
from ._upgrade import Change

_CONTAINERS = (dict, set, frozenset)


class Merge(NamedTuple):
    """Keys have become equal since ``cls`` no longer declares ``field``."""

    cls: type
    field: str

    def explain(self) -> str:
        name = self.cls.__qualname__
        fields = 'state["__dict__"]' if examine(self.cls).kind == "pydantic" else "state"
        return (
            f"stored keys that differ in {name}.{self.field} become equal in this version, so a dict or set loses "
            f"all but one of them: declare that field, or call {fields}.pop({self.field!r}, None) in "
            f"{name}.__setstate__ if that loss is intended"
        )


def find_merges(changes: Iterable[Change], pickled: bytes, loaded: Loaded) -> list[Merge]:
    """Return the merges in a load of ``pickled`` that no ``__setstate__`` has made on purpose."""
    narrowed = {change.now.cls: change for change in changes if change.may_merge_keys}
    if not narrowed:
        return []
    parts = loaded.parts()
    if not _may_have_records_as_keys(parts.values()):  # This spares most pickles a second reading.
        return []

    survivors = []
    for position, key_positions in stored_keys(pickled).items():
        survivors += _merged_keys(parts[position], [parts[each] for each in key_positions])
    # The __setstate__ of an owner may have replaced the container by one without those keys.
    kept = reachable(loaded.value) if survivors else {}
    merges: set[Merge] = set()
    for record in reachable([key for key in survivors if id(key) in kept]).values():
        if change := narrowed.get(type(record)):
            merges.update(Merge(type(record), field) for field in change.unmigrated_fields(held_values(record)))
    return sorted(merges, key=Merge.explain)


def _may_have_records_as_keys(parts: Iterable[Any]) -> bool:
    for part in parts:
        if type(part) in _CONTAINERS:
            if not are_scalars(part):
                return True
        elif isinstance(part, _CONTAINERS):  # Iterating a subclass could run the application's code.
            return True
    return False


def _merged_keys(container: Any, keys: list[Any]) -> list[Any]:
    """Return the container's own keys that stand for several stored ones. A ``__setstate__`` may have pruned others."""
    if not isinstance(container, _CONTAINERS):
        return []
    try:
        repeated = {key for key, count in Counter(keys).items() if count > 1}
        return [key for key in container if key in repeated] if repeated else []
    except Exception:  # noqa: BLE001 - a __setstate__ may have taken the old keys apart
        return []
