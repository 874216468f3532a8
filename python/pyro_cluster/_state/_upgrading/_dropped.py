"""Finds the attributes that are stored, and that the ``__setstate__`` of their class does not restore."""

from __future__ import annotations

import collections
from collections.abc import Collection, Iterable
from typing import Any

from .._storing._pickling import PROTOCOL, Loaded
from ._classes import examine, held_values
from ._comparison import is_cached
from ._stored import named_values, stored_records


class DroppedAttributes:
    """They get a note, so that their state still loads. ``LostValues`` refuses the calls that would lose a value."""

    def __init__(self) -> None:
        self._found: set[tuple[type, str]] = set()
        self._kept = collections.defaultdict[type, set[str]](set)

    @property
    def revision(self) -> int:
        """Grows when an attribute is first seen to be dropped, and again if another record keeps it."""
        return sum(2 if name in self._kept[cls] else 1 for cls, name in self._found) if self._found else 0

    def of(self, cls: type) -> list[str] | None:
        """Return what the next version may drop too, since no record has kept it. None is for a class without hooks."""
        if not examine(cls).migrates:
            return None
        return sorted(name for owner, name in self._found if owner is cls and name not in self._kept[cls])

    def note_kept(self, cls: type, names: Iterable[str]) -> None:
        self._kept[cls].update(names)

    def compare(self, record: object, copy: object) -> None:
        kept = held_values(copy)
        self.note_kept(type(record), kept)
        if missing := held_values(record).keys() - kept.keys():
            self._add(type(record), missing.intersection(values_to_store(record)))

    def find_in_stored(self, pickled: bytes, loaded: Loaded, classes: Collection[type]) -> None:
        """Search a pickle of any version. An attribute that today's class lacks is left to its migration."""
        parts = loaded.parts()
        for position, stored in stored_records(pickled).items():
            cls: type = type(parts[position])
            if cls in classes:
                now, kept = examine(cls), held_values(parts[position])
                self.note_kept(cls, kept)
                missing = set(stored.form().names).difference(kept, now.computed)
                self._add(cls, missing.intersection(now.layout + now.assigned))

    def _add(self, cls: type, names: Iterable[str]) -> None:
        self._found.update((cls, name) for name in names if not is_cached(cls, name))

    def notes(self) -> list[str]:
        return sorted(explain_dropped(cls, name) for cls, name in self._found)


def explain_dropped(cls: type, name: str) -> str:
    return (
        f"{cls.__qualname__}.{name} is stored, but __setstate__ does not restore it, so each load loses its value: "
        "restore it there, or omit it in __getstate__ if it is a cache"
    )


def values_to_store(record: Any) -> dict[str, Any]:
    cls: type = type(record)
    if not examine(cls).chooses_state:
        return held_values(record)
    match record.__reduce_ex__(PROTOCOL):
        case _constructor, _arguments, state, *_:
            _style, values = named_values(state)
            return values
    return {}
