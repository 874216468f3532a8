"""Refuses the tables of an object that is not replicated, since nothing would save them."""

from __future__ import annotations

import gc
import types

from .._state._storing._graph import GLOBAL, attributes, walk
from .._state._storing._table import Table


def refuse_tables(obj: object, servers: tuple[type, ...]) -> None:
    """Raise ValueError if an object has a table. What lies behind an instance of ``servers`` is not the object's."""
    if Table._latest is None:  # A program without tables need not search its data, which may be large.
        return
    cls = type(obj)
    of_classes = {name: value for base in reversed(cls.__mro__) for name, value in vars(base).items()}
    places = {f"{cls.__qualname__}.{name}": value for name, value in (of_classes | attributes(obj)).items()}
    places[cls.__qualname__] = gc.get_referents(obj)  # the items of a subclass of dict or list
    seen = {id(obj)}
    for place, value in places.items():
        found, _ = walk(value, seen, (*GLOBAL, types.FunctionType, *servers))
        seen |= found.keys()
        # A table that has a source or a refusal belongs to a replica, and can only be read here.
        if any(type(part) is Table and part._source is None and part._refusal is None for part in found.values()):
            raise ValueError(
                f"{place} has a pc.Table, which is saved only in a replicated object: add replicated=True, "
                "or use a dict for data that each server keeps to itself and loses when it stops"
            )
