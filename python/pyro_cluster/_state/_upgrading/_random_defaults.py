"""New fields whose default differs each time, such as an id, in the records outside of tables.

Each load draws other values for them, until a commit stores them. So the first read needs a commit too.

Such a default is detected by calling its factory again, so a counter skips some numbers. A random value that
``__setstate__`` or the served class's ``__init__`` assigns is not detected.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from .._storing._allowlist import is_standard
from .._storing._graph import slots
from .._storing._pickling import Name, dumps
from ._stored import stored_names
from ._table_reader import is_constant
from ._upgrade import Change

_DRAWS = 32  # A default with few values, such as a random group, often gives the same one twice.


class _Draw(NamedTuple):
    """The value that a default has given to one record."""

    pickled: bytes
    default: Callable[[], object]

    def differs_now(self) -> bool:
        try:
            return dumps(self.default()) != self.pickled
        except Exception:  # noqa: BLE001 - a factory may raise anything
            return False


class RandomDefaults:
    """Watches the load of one pickle. ``local`` are the attributes of the served object that are never saved."""

    def __init__(
        self,
        changes: Iterable[Change] = (),
        pickled: bytes = b"",
        served: type | None = None,
        local: Collection[str] = (),
    ) -> None:
        self._changes = list(changes)
        self._pickled = pickled if self._changes else b""
        self._served, self._local = served, local
        self._draws: dict[tuple[Name, str], list[_Draw]] = {}  # for each field the first, and those that differ from it
        self.fields: list[str] = []
        """The fields that have got such a default, each with the name of its class. ``find`` fills this."""

    def choose(self, name: Name, field: str, default: Callable[[], object]) -> object:
        """Return the default of a new field, and remember it for ``find``."""
        value = default()
        with contextlib.suppress(Exception):  # A value that cannot be saved cannot be committed either.
            draw = _Draw(dumps(value), default)
            draws = self._draws.setdefault((name, field), [])
            if not draws or draw.pickled != draws[0].pickled:
                draws.append(draw)
        return value

    def find(self) -> None:
        """Try the defaults again. Doing that during the load would make a counter skip numbers between records."""
        for change in self._changes:
            now, written = change.now, change.written
            gets_defaults_from_constructor = now.is_positional or (now.cls is self._served and bool(now.fields))
            if gets_defaults_from_constructor and written.layout is not None:
                omitted = self._local if now.cls is self._served else ()
                for field, default in now.new_defaults([*written.layout, *omitted]).items():
                    if not all(is_constant(default) for _ in range(_DRAWS // 2)):
                        self.fields.append(f"{now.name}.{field}")

        for (name, field), (first, *others) in self._draws.items():
            # A default that is computed from its record differs between records too, so each is drawn once more.
            trials = [first] * _DRAWS + others
            label = f"{name[1]}.{field}"
            if label not in self.fields and any(draw.differs_now() for draw in trials):
                self.fields.append(label)
        self._draws = {}  # They refer to the records, which calls may delete.

    def writer_loads(self, upgraded: bytes) -> bool:
        """Report whether the version that wrote the pickle is sure to load what this version has made of it."""
        new_names = set(stored_names(upgraded)).difference(stored_names(self._pickled))
        return all(map(is_standard, new_names)) and all(map(_only_gains_attributes, self._changes))


def _only_gains_attributes(change: Change) -> bool:
    """Report whether a class differs at most by new attributes, which its earlier version keeps in a dict."""
    now, written = change.now, change.written
    if written.layout is None or now.may_have_other_code(written) or written.options != now.definition.options:
        return False
    had = [*written.layout, *(written.assigned or ()), *written.private_attributes]
    has = [*now.layout, *now.assigned, *now.definition.private_attributes]
    if had == has:
        return written.arguments == now.definition.arguments
    replaces_property = not set(has).difference(had).isdisjoint(written.computed or ())
    if replaces_property:
        return False
    keeps_unknown = now.kind == "pydantic" or (now.has_dict and not slots(now.cls) and not now.is_constructed)
    return keeps_unknown and set(had) <= set(has) and not now.chooses_state
