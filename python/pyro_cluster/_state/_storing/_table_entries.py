"""The entries of tables as bytes: the number of a schema, then a pickle."""

from __future__ import annotations

import contextlib
import datetime
import reprlib
import threading
import uuid
from pickle import PicklingError
from typing import Any, NoReturn

from ._codec import StateCodec
from ._pickling import Loaded, Pickle, describe, dumps, reducers
from ._table import AnyTable, Table
from ._table_schemas import PREFIX_BYTES, StoredSchemas
from ._table_store import Store

NO_CALL = "a table can be changed only while a call runs, and not by a thread or task that the call has left behind"
READ_ONLY = "a read_only method or the getter of a property cannot change a table"

_REMEMBERED = 16  # how many of the entries that are only read are kept for the misuse checks
_KEYS = frozenset({str, bytes, int, bool, type(None), uuid.UUID, datetime.date})

ReadEntry = tuple[Any, bytes, Any]
"""The key of an entry, its stored bytes, and the value that a call has got."""


class EntryCodec:
    """Saves and loads the entries of one store. It is the source of the store's tables."""

    def __init__(self, codec: StateCodec, store: Store) -> None:
        self._codec = codec
        self._reducers = reducers({Table: _refuse_table})
        self._resolve = codec.resolver(codec.module)
        self.schemas = StoredSchemas(store)
        self.upgrader = codec.upgrader.for_entries(self, store)
        # The lock is reentrant, because a finalizer may use a table.
        self.lock: contextlib.AbstractContextManager[object] = threading.RLock()
        self.call: object | None = None
        self.reading = False
        self.refusal: str | None = NO_CALL
        self.failure: ValueError | None = None
        """The error of an entry that the running call could not load."""
        self.read_entries = list[ReadEntry]()
        """The first entries that were loaded by a read-only call, or by a thread between two calls."""

    def begin(self, reading: bool = False) -> None:
        """Let a call, or the ``__setstate__`` of the served object, use the tables."""
        with self.lock:
            self.call, self.reading, self.failure = object(), reading, None
            self.refusal, self.read_entries = READ_ONLY if reading else None, []

    def end(self) -> None:
        with self.lock:
            self.call, self.reading, self.refusal = None, False, NO_CALL

    def pickle(self, value: object) -> Pickle:
        return Pickle(value, self._reducers)

    def verify(self, saved: Pickle) -> bytes:
        """Return the text of the schema. Raises unless the pickle loads, and is then the same."""
        copy = Loaded(saved.data, self._resolve)
        self.upgrader.check_saved(saved, copy)
        return self.upgrader.schema_for(copy.found)

    def is_stored_as(self, stored: bytes, pickled: bytes) -> bool:
        """Report whether writing an entry would change neither its value nor its schema."""
        is_same = len(stored) == PREFIX_BYTES + len(pickled) and stored.endswith(pickled)
        return is_same and self.upgrader.is_current(stored)

    def load(self, key: Any, stored: bytes) -> Any:
        try:
            value = self.upgrader.decode(stored)
        except Exception as error:
            self.failure = ValueError(f"cannot load the entry {reprlib.repr(key)} of a table: {describe(error)}")
            raise ValueError(*self.failure.args) from error
        if (self.reading or self.call is None) and len(self.read_entries) < _REMEMBERED:
            self.read_entries.append((key, stored, value))
        return value

    def check_key(self, key: object) -> None:
        """Refuse a key of an unsupported type. Keys stay loaded, so they must not depend on application classes."""
        if type(key) in _KEYS:
            return
        if type(key) is tuple:
            for part in key:
                self.check_key(part)
        elif type(key) is datetime.datetime:
            self._codec.unpickle(dumps(key))  # This checks that its time zone can be loaded.
        else:
            raise PicklingError(
                f"a key of type {type(key).__qualname__}: want str, bytes, int, None, UUID, date, datetime "
                "or a plain tuple of these"
            )


def _refuse_table(table: AnyTable) -> NoReturn:
    raise PicklingError("an entry cannot contain a table, or refer to an object that has one: use a dict, or a key")


def stored_size(key: object, pickled: bytes) -> int:
    """Return what an entry counts towards the limit."""
    return key_size(key) + PREFIX_BYTES + len(pickled)


def key_size(key: object) -> int:
    """Return the bytes that a key counts towards the limit. Equal keys have equal sizes."""
    if isinstance(key, (str, bytes)):
        return len(key)
    return sum(map(key_size, key)) if isinstance(key, tuple) else 8
