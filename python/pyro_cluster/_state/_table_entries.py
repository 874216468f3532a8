"""The entries of tables as bytes: the number of a shape, then a pickle.

A *shape* is a line of JSON with the classes and functions that a pickle names, and their layouts where it was written.
Entries outlive many versions of their classes, so each is upgraded when it is loaded. The shapes are table 0.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import operator
import uuid
from collections.abc import Collection, Iterable
from itertools import chain
from pickle import PicklingError
from typing import Any, NamedTuple, NoReturn, cast

from ._codec import StateCodec, describe
from ._pickling import Pickle, dumps, reducers
from ._table import Table
from ._table_store import Store
from ._upgrade import layout, upgrade

SHAPES = 0

_PREFIX = 3  # bytes of a shape's number
_prefix_of = operator.itemgetter(slice(_PREFIX))
_SAMPLE = 100  # entries to try of a shape whose classes have at most gained fields; of others, all are tried
_MAX_RECENT = 10_000


class _Shape(NamedTuple):
    module: str  # of the served class
    names: dict[str, list[str]]


def _refuse_table(table: Table[Any, Any]) -> NoReturn:
    raise PicklingError("an entry cannot contain a table, or refer to an object that has one: use a dict, or a key")


class EntryCodec:
    """Saves and loads the entries of one store."""

    def __init__(self, codec: StateCodec, store: Store) -> None:
        self.reading = False
        self._codec, self._store = codec, store
        self._texts: dict[tuple[str, ...], bytes] = {}  # this version's shapes, by their names
        self._shapes: dict[bytes, _Shape] = {}  # by their texts
        self._loadable: set[bytes] = set()  # texts
        self._arrived: set[bytes] = set()  # numbers that entries have had since the last check
        self._recent: list[bytes] | None = []  # those entries, unless they are many

    def pickle(self, value: object) -> Pickle:
        return Pickle(value, reducers({Table: _refuse_table}))

    def shape_of(self, pickled: bytes) -> bytes:
        """Return the text of the shape. Raises unless the pickle loads."""
        _, found = self._codec.unpickle(pickled)
        names = tuple(sorted(found))
        if names not in self._texts:
            layouts = {name: layout(found[name]) if isinstance(found[name], type) else [] for name in names}
            self._texts[names] = json.dumps(_Shape(self._codec.module, layouts)._asdict()).encode()
        return self._texts[names]

    def prefixes(self, texts: Iterable[bytes]) -> dict[bytes, bytes]:
        """Return the numbers of shapes, and store the new ones."""
        known = self._store.read(SHAPES) if SHAPES in self._store.sizes else {}
        prefixes = {known[prefix]: prefix for prefix in known}
        if new := [text for text in texts if text not in prefixes]:
            shapes = self._store.edit(SHAPES)
            for text in new:
                prefixes[text] = len(shapes).to_bytes(_PREFIX, "big")
                shapes[prefixes[text]] = text
        return prefixes

    def load(self, stored: bytes) -> Any:
        try:
            return self._load(stored)[0]
        except Exception as error:
            raise ValueError(f"cannot load an entry of a table: {describe(error)}") from error

    def _load(self, stored: bytes, checking: bool = False) -> tuple[Any, bool]:
        """Also report whether its classes have lost nothing since it was written."""
        text = self._store.read(SHAPES)[stored[:_PREFIX]]
        if text not in self._shapes:
            self._shapes[text] = _Shape(**json.loads(text))
        shape = self._shapes[text]
        value, found = self._codec.unpickle(stored[_PREFIX:], shape.module)
        changed = {
            cls: shape.names[name]
            for name, cls in found.items()
            if isinstance(cls, type) and layout(cls) != shape.names[name]
        }
        if changed:
            upgrade([value], changed, repeatable=checking)
        return value, all(set(old) <= set(layout(cls)) for cls, old in changed.items())

    def note_arrival(self, entries: Collection[bytes]) -> None:
        self._arrived.update(map(_prefix_of, entries))
        if self._recent is not None and len(self._recent) + len(entries) <= _MAX_RECENT:
            self._recent += entries
        else:
            self._recent = None

    def check(self) -> None:
        """Raise unless this version can load the entries that have arrived, as far as they still exist."""
        if self._recent is not None:
            with contextlib.suppress(Exception):  # a later delta may have deleted the culprit
                self._check(self._recent)
                return
        self._recent = None
        tables = (self._store.read(table) for table in self._store.sizes if table != SHAPES)
        # A committed state has no overlays.
        self._check(chain.from_iterable(cast("dict[Any, bytes]", entries).values() for entries in tables))

    def _check(self, entries: Iterable[bytes]) -> None:
        shapes = self._store.read(SHAPES)
        due = {prefix: _SAMPLE for prefix in self._arrived if prefix in shapes and shapes[prefix] not in self._loadable}
        loadable = set()
        for stored in entries if due else ():
            if (prefix := stored[:_PREFIX]) in due and self._load(stored, checking=True)[1]:
                loadable.add(shapes[prefix])
                due[prefix] -= 1
                if not due[prefix]:
                    del due[prefix]
                    if not due:
                        break
        self._loadable |= loadable
        self._arrived, self._recent = set(), []

    def check_key(self, key: object) -> None:
        """Keys stay loaded, so they must not depend on the version of the application."""
        if type(key) is tuple:
            for part in key:
                self.check_key(part)
        elif type(key) is datetime.datetime:
            self._codec.unpickle(dumps(key))  # its time zone
        elif type(key) not in _KEYS:
            raise PicklingError(
                f"a key of type {type(key).__qualname__}: want str, bytes, int, None, UUID, date, datetime "
                "or a plain tuple of these"
            )


_KEYS = frozenset({str, bytes, int, bool, type(None), uuid.UUID, datetime.date})


def is_same(stored: bytes, pickled: bytes) -> bool:
    return len(stored) == _PREFIX + len(pickled) and stored.endswith(pickled)


def stored_size(key: object, pickled: bytes) -> int:
    """Return what an entry counts towards the limit."""
    return key_size(key) + _PREFIX + len(pickled)


def key_size(key: object) -> int:
    """Equal keys have equal sizes."""
    if isinstance(key, str | bytes):
        return len(key)
    return sum(map(key_size, key)) if isinstance(key, tuple) else 8
