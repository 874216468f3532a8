"""Finds a call that puts a dict in the place of a table, as ``self.accounts = {}`` does."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from .._storing._graph import attributes, reachable
from .._storing._table import AnyTable


class _Place(NamedTuple):
    """An attribute or an item that holds a table."""

    holder: Any
    key: Any
    table: AnyTable

    @property
    def value(self) -> object:
        return self.holder.get(self.key) if isinstance(self.holder, dict) else getattr(self.holder, self.key, None)

    def __str__(self) -> str:
        if isinstance(self.holder, dict):
            return f"the item {self.key!r}"
        return f"{type(self.holder).__qualname__}.{self.key}"


class TablePlaces:
    def __init__(self) -> None:
        self._places: list[_Place] = []

    def follow(self, obj: object, tables: Mapping[int, AnyTable]) -> None:
        """Note where the object keeps its tables, for the next call."""
        held = {id(place.table) for place in self._places if place.value is place.table}
        if len(held) != len(self._places) or held != set(map(id, tables.values())):
            self._places = _places_of(obj, tables)

    def check(self) -> None:
        """Raise TypeError for a dict, unless it has the keys of the table. That is the way back to a dict."""
        for place in self._places:
            if isinstance(value := place.value, dict) and value.keys() != set(place.table):
                raise TypeError(
                    f"{place} is a table, and the call has put a dict in its place, all of which would be saved at "
                    "each change: delete entries from the table, or assign pc.Table(...)"
                )


def _places_of(obj: object, tables: Mapping[int, AnyTable]) -> list[_Place]:
    wanted = set(map(id, tables.values()))
    places = {id(value): _Place(obj, name, value) for name, value in attributes(obj).items() if id(value) in wanted}
    if len(places) == len(wanted):
        return list(places.values())

    # The attributes come first, since the __dict__ of a record would give them a poorer name.
    for holder in sorted(reachable(obj).values(), key=lambda part: isinstance(part, dict)):
        for key, value in (holder if isinstance(holder, dict) else attributes(holder)).items():
            if id(value) in wanted:
                places.setdefault(id(value), _Place(holder, key, value))
    return list(places.values())
