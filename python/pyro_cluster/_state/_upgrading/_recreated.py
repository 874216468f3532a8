"""Finds the attributes that the served class leaves out of its state, and creates anew when it is loaded.

A reader takes an attribute that the header lists, and that the pickle lacks, for one that a method has deleted. So the
header must not list a cache that ``__setstate__`` creates, or an earlier version that stores the cache would lack it.
Unlisted, it gets that version's initial value. That would be wrong for an index or a sum that is computed from the
state, so an attribute stays listed unless a load gives it the same value as in the initial object.
"""

from __future__ import annotations

import contextlib
from typing import Any

from .._storing._codec import StateCodec
from .._storing._graph import attributes, is_mutable
from .._storing._pickling import Pickle, dumps
from ._classes import examine
from ._stored import stored_attributes


class RecreatedAttributes:
    def __init__(self, initial: object, codec: StateCodec) -> None:
        self._fresh: dict[str, Any] = {}  # the values that they get in a copy of the initial object
        served: type = type(initial)
        if examine(served).chooses_state:
            with contextlib.suppress(Exception):  # Not every pickle can be read without its classes.
                self._fresh = _unstored(initial, codec)

    def in_copy(self, copy: object) -> list[str]:
        """Name those that have their initial value in an object that has just been loaded."""
        held = attributes(copy) if self._fresh else {}
        return [name for name, fresh in self._fresh.items() if name in held and _is_same(held[name], fresh)]


def _unstored(initial: object, codec: StateCodec) -> dict[str, Any]:
    saved, held = Pickle(initial), attributes(initial)
    names, parts = stored_attributes(saved.data), saved.parts()

    def is_stored(name: str) -> bool:
        return name in names or (name in held and is_mutable(held[name]) and id(held[name]) in parts)

    return {name: value for name, value in codec.initial.pristine.items() if not is_stored(name)}


def _is_same(value: Any, fresh: Any) -> bool:
    try:
        cls: Any = type(value)
        compares_identity = cls.__eq__ is object.__eq__
        return cls is type(fresh) and bool(dumps(value) == dumps(fresh) if compares_identity else value == fresh)
    except Exception:  # noqa: BLE001 - a lock cannot be pickled, and an array has no truth value
        return False
