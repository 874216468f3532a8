"""The entries of tables as bytes: the number of a shape, then a pickle.

An entry is upgraded each time that it is loaded, until a call writes it back. So that it reads the same each time,
table -1 keeps the default that a new field had when it appeared.
"""

from __future__ import annotations

import collections
import contextlib
import datetime
import reprlib
import uuid
from collections.abc import Callable
from pickle import PicklingError, UnpicklingError
from typing import Any, NoReturn

from ._codec import StateCodec
from ._pickling import Loaded, Name, Pickle, describe, dumps, reducers
from ._table import AnyTable, Table
from ._table_shapes import PREFIX_BYTES, Shapes
from ._table_store import Store

DEFAULTS = -1

NO_CALL = "a table can be changed only while a call runs, and not by a thread or task that the call has left behind"
READ_ONLY = "a read_only method or the getter of a property cannot change a table"

_REMEMBERED = 16  # of the entries that a call has loaded
_KEYS = frozenset({str, bytes, int, bool, type(None), uuid.UUID, datetime.date})


class EntryCodec:
    """Saves and loads the entries of one store. It is the source of the store's tables."""

    def __init__(self, codec: StateCodec, store: Store) -> None:
        self._codec, self._store = codec, store
        self._reducers = reducers({Table: _refuse_table})
        self._resolve = codec.resolver(codec.module)
        self.shapes = Shapes(codec, store)
        self.reading = False
        self.refusal: str | None = NO_CALL
        self.failure: ValueError | None = None
        """The error of an entry that the running call could not load."""
        self.read_entries = collections.deque[Any](maxlen=_REMEMBERED)
        """The latest entries that a read-only call has loaded. Its tables do not keep those of a scan."""

    def begin(self, reading: bool = False) -> None:
        """Let a call, or the ``__setstate__`` of the served object, use the tables."""
        self.reading, self.failure = reading, None
        self.refusal = READ_ONLY if reading else None

    def end(self) -> None:
        self.reading, self.refusal = False, NO_CALL

    def pickle(self, value: object) -> Pickle:
        return Pickle(value, self._reducers)

    def verify(self, saved: Pickle) -> bytes:
        """Return the text of the shape. Raises unless the pickle loads, and is then the same."""
        copy = Loaded(saved.data, self._resolve)
        if suspects := self._codec.round_trip.suspects(copy.found.values()):
            self._codec.round_trip.check(saved, copy, suspects, EntryCopier(self, self._codec))
        return self.shapes.text_for(copy.found)

    def is_stored_as(self, stored: bytes, pickled: bytes) -> bool:
        """Report whether writing an entry would change neither its value nor its shape."""
        is_same = len(stored) == PREFIX_BYTES + len(pickled) and stored.endswith(pickled)
        return is_same and self.shapes.of(stored).is_current

    def load(self, key: Any, stored: bytes) -> Any:
        try:
            value = self.decode(stored)
        except Exception as error:
            self.failure = ValueError(f"cannot load the entry {reprlib.repr(key)} of a table: {describe(error)}")
            raise ValueError(*self.failure.args) from error
        if self.reading:
            self.read_entries.append(value)
        return value

    def decode(self, stored: bytes, checking: bool = False) -> Any:
        """With ``checking``, refuse a default that would differ at the next load."""
        shape = self.shapes.of(stored)
        prefix, pickled = stored[:PREFIX_BYTES], stored[PREFIX_BYTES:]
        if not shape.upgrade.changes:
            return Loaded(pickled, shape.resolve).value

        def choose(name: Name, field: str, default: Callable[[], object]) -> object:
            pinned = self._store.read(DEFAULTS)
            if (prefix, name, field) in pinned:
                return self.decode(pinned[prefix, name, field], checking)
            if checking and dumps(default()) != dumps(default()):
                raise varying_default(name, field)
            return default()

        value = shape.upgrade.load(pickled, shape.unpickle, None, choose)
        self._codec.undeclared |= shape.upgrade.undeclared
        return value

    def pin_defaults(self) -> None:
        """Add to the open delta the defaults of the fields that stored shapes lack."""
        self.shapes.record_versions()
        for prefix, shape in self.shapes.all().items():
            for name, change in shape.upgrade.changes.items():
                old = change.written.layout
                gained = change.now.new_defaults(change.now.layout if old is None else old)
                for field, default in (gained | change.now.new_private_defaults(change.written)).items():
                    self._pin((prefix, name, field), default)

    def _pin(self, key: tuple[bytes, Name, str], default: Callable[[], object]) -> None:
        store = self._store
        if key in store.read(DEFAULTS) or not is_constant(default):
            return
        with contextlib.suppress(Exception):  # it cannot be saved, and neither can the entry
            saved = self.pickle(default())
            prefix = self.shapes.prefix_for(self.verify(saved))
            store.edit(DEFAULTS)[key] = prefix + saved.data
            store.update(store.rest, store.sizes | {DEFAULTS: 0})

    def check_key(self, key: object) -> None:
        """Keys stay loaded, so they must not depend on the version of the application."""
        if type(key) in _KEYS:
            return
        if type(key) is tuple:
            for part in key:
                self.check_key(part)
        elif type(key) is datetime.datetime:
            self._codec.unpickle(dumps(key))  # its time zone
        else:
            raise PicklingError(
                f"a key of type {type(key).__qualname__}: want str, bytes, int, None, UUID, date, datetime "
                "or a plain tuple of these"
            )


class EntryCopier:
    """Makes the copies for the round trip of an entry."""

    def __init__(self, entries: EntryCodec, codec: StateCodec) -> None:
        self._entries, self._codec = entries, codec

    def pickle(self, value: object) -> Pickle:
        return self._entries.pickle(value)

    def load(self, pickled: bytes) -> Loaded:
        return self._codec.unpickle(pickled)


def _refuse_table(table: AnyTable) -> NoReturn:
    raise PicklingError("an entry cannot contain a table, or refer to an object that has one: use a dict, or a key")


def is_constant(default: Callable[[], object]) -> bool:
    """Report whether a default is the same each time, and needs no record."""
    try:
        return dumps(default()) == dumps(default())
    except Exception:  # noqa: BLE001 - a factory may raise anything
        return False


def varying_default(name: Name, field: str) -> UnpicklingError:
    return UnpicklingError(
        f"the default of {name[1]}.{field} differs each time, but the entries that lack it "
        "can only share one: first deploy a constant default, and assign the field in all entries"
    )


def stored_size(key: object, pickled: bytes) -> int:
    """Return what an entry counts towards the limit."""
    return key_size(key) + PREFIX_BYTES + len(pickled)


def key_size(key: object) -> int:
    """Equal keys have equal sizes."""
    if isinstance(key, (str, bytes)):
        return len(key)
    return sum(map(key_size, key)) if isinstance(key, tuple) else 8
