"""The entries of tables as bytes: the number of a shape, then a pickle.

A *shape* is a line of JSON with the classes and functions that a pickle names, and their layouts where it was written.
Entries outlive many versions of their classes, so each is upgraded when it is loaded. The shapes are table 0.
So that an entry reads the same each time, table -1 keeps the default that a new field had when it appeared.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import math
import operator
import uuid
from collections.abc import Callable, Collection, Iterable
from itertools import chain
from pickle import PicklingError, UnpicklingError
from typing import Any, NamedTuple, NoReturn, cast

from ._codec import Name, StateCodec, describe
from ._pickling import Pickle, dumps, reducers
from ._table import Table
from ._table_store import Store
from ._upgrade import has_fields, layout, new_defaults, upgrade

SHAPES, DEFAULTS = 0, -1

_PREFIX = 3  # bytes of a shape's number
_prefix_of = operator.itemgetter(slice(_PREFIX))
_SAMPLE = 100  # entries to try of a shape whose classes have at most gained defaults; of others, all are tried
_MAX_RECENT = 10_000


class _Shape(NamedTuple):
    module: str  # of the served class
    names: dict[Name, list[str]]


def _refuse_table(table: Table[Any, Any]) -> NoReturn:
    raise PicklingError("an entry cannot contain a table, or refer to an object that has one: use a dict, or a key")


def _constant(default: Callable[[], object]) -> bytes | None:
    """Return the pickle of a default, unless it varies or needs a record."""
    with contextlib.suppress(Exception):
        if (pickled := dumps(default())) == dumps(default()):
            return pickled
    return None


class EntryCodec:
    """Saves and loads the entries of one store."""

    def __init__(self, codec: StateCodec, store: Store) -> None:
        self.reading = False
        self._codec, self._store = codec, store
        self._texts: dict[tuple[Name, ...], bytes] = {}  # this version's shapes, by their names
        self._shapes: dict[bytes, _Shape] = {}  # by their texts
        self._gains: dict[bytes, list[tuple[Name, str, Callable[[], object]]]] = {}  # class, field, default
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
            layouts = [(*name, layout(found[name]) if isinstance(found[name], type) else []) for name in names]
            self._texts[names] = json.dumps({"module": self._codec.module, "names": layouts}).encode()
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
            return self._load(stored)
        except Exception as error:
            raise ValueError(f"cannot load an entry of a table: {describe(error)}") from error

    def _load(self, stored: bytes, checking: bool = False) -> Any:
        prefix = stored[:_PREFIX]
        shape = self._shape(self._store.read(SHAPES)[prefix])
        value, found = self._codec.unpickle(stored[_PREFIX:], shape.module)
        changed = {
            cls: shape.names[name]
            for name, cls in found.items()
            if isinstance(cls, type) and layout(cls) != shape.names[name]
        }

        def choose(cls: type, field: str, default: Callable[[], object]) -> object:
            key = prefix, next(name for name in found if found[name] is cls), field
            if key in (defaults := self._store.read(DEFAULTS)):
                return self._load(defaults[key], checking)
            if checking and dumps(default()) != dumps(default()):
                raise UnpicklingError(
                    f"the default of {cls.__qualname__}.{field} differs each time, but the entries that lack it "
                    "can only share one: first deploy a constant default, and assign the field in all entries"
                )
            return default()

        if changed:
            upgrade([value], changed, choose)
        return value

    def _shape(self, text: bytes) -> _Shape:
        if text not in self._shapes:
            shape = json.loads(text)
            self._shapes[text] = _Shape(shape["module"], {(module, name): old for module, name, old in shape["names"]})
        return self._shapes[text]

    def pin_defaults(self) -> None:
        """Add to the open delta the defaults of the fields that stored shapes lack."""
        store, shapes = self._store, self._store.read(SHAPES)
        for prefix, text in [(prefix, shapes[prefix]) for prefix in shapes]:
            for name, field, default in self._gained(text):
                if (prefix, name, field) in store.read(DEFAULTS):
                    continue
                with contextlib.suppress(Exception):  # it cannot be saved, and neither can the entry
                    if pickled := _constant(default):
                        shape = self.shape_of(pickled)
                        store.edit(DEFAULTS)[prefix, name, field] = self.prefixes([shape])[shape] + pickled
                        store.update(store.rest, store.sizes | {DEFAULTS: 0})

    def _gained(self, text: bytes) -> list[tuple[Name, str, Callable[[], object]]]:
        if text not in self._gains:
            shape = self._shape(text)
            gains = self._gains[text] = []
            for name, old in shape.names.items():
                with contextlib.suppress(Exception):  # a class that is gone, or a function
                    cls = self._codec.resolve(name, shape.module)
                    gains += ((name, field, default) for field, default in new_defaults(cls, old).items())
        return self._gains[text]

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
        tables = (self._store.read(table) for table in self._store.sizes if table > SHAPES)
        # A committed state has no overlays.
        self._check(chain.from_iterable(cast("dict[Any, bytes]", entries).values() for entries in tables))

    def _check(self, entries: Iterable[bytes]) -> None:
        shapes = self._store.read(SHAPES)
        due = {prefix for prefix in self._arrived if prefix in shapes and shapes[prefix] not in self._loadable}
        left: dict[bytes, float] = {}  # entries to try, for the shapes that have any
        for stored in entries if due else ():
            if (prefix := stored[:_PREFIX]) in due:
                if prefix not in left:
                    left[prefix] = _SAMPLE if self._check_shape(prefix) else math.inf
                self._load(stored, checking=True)
                left[prefix] -= 1
                if not left[prefix]:
                    due.remove(prefix)
                    if not due:
                        break
        self._loadable.update(shapes[prefix] for prefix, count in left.items() if count < math.inf)
        self._arrived, self._recent = set(), []

    def _check_shape(self, prefix: bytes) -> bool:
        """Refuse to lose a stored default. Report whether all entries of the shape load if some do."""
        shape, defaults = self._shape(self._store.read(SHAPES)[prefix]), self._store.read(DEFAULTS)
        alike = True
        for name, old in shape.names.items():
            if not isinstance(cls := self._codec.resolve(name, shape.module), type):
                continue
            now, present = layout(cls), new_defaults(cls, old)
            pinned = {key[2]: defaults[key] for key in defaults if key[:2] == (prefix, name)}
            unpinned = set(now) - set(old) - pinned.keys()
            # Neither __setstate__ nor the constructor of a named tuple gets to see a stored default.
            migrates = bool(unpinned) or self._codec.allowed.migrates(cls)
            for field, stored in pinned.items():
                if field not in now:
                    is_lost = migrates
                else:
                    is_lost = issubclass(cls, tuple) and (
                        field not in present or self._load(stored) != present[field]()
                    )
                if is_lost:
                    raise UnpicklingError(
                        f"older entries have {cls.__qualname__}.{field} only as a default, which this version would "
                        "lose: first let a method of the previous version, not a read_only one, touch all entries"
                    )
            lacks_default = has_fields(cls) and not all(f in present and _constant(present[f]) for f in unpinned)
            alike = alike and set(old) <= set(now) and not lacks_default
        return alike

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
