"""Loads the entries that other versions of their classes have written.

An entry is upgraded each time that it is loaded, until a call writes it back. So that it reads the same each time,
table -1 keeps the default that a new field had when it appeared.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pickle import UnpicklingError
from typing import Any

from .._storing._codec import StateCodec
from .._storing._pickling import Loaded, Name, Pickle, dumps
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import PREFIX_BYTES
from .._storing._table_store import Store
from ._application import Application
from ._table_schemas import Schemas

DEFAULTS = -1

Pins = dict[tuple[bytes, Name], dict[str, bytes]]
"""The stored defaults by schema prefix and class, and then by field."""


class EntryReader:
    """Reads the entries of one store."""

    def __init__(self, application: Application, entries: EntryCodec, store: Store) -> None:
        self._application, self._entries, self._store = application, entries, store
        self.schemas = Schemas(application, entries.schemas)
        self._used: set[tuple[bytes, Name, str]] = set()  # the defaults that checked entries have got

    def decode(self, stored: bytes, checking: bool = False, unpickle: Callable[[bytes], Loaded] | None = None) -> Any:
        """Load an entry. With ``checking``, refuse a default that would differ at the next load.

        If a class of the entry has changed, ``unpickle`` takes the place of the schema's own.
        """
        schema = self.schemas.of(stored)
        prefix, pickled = stored[:PREFIX_BYTES], stored[PREFIX_BYTES:]
        if not schema.upgrade.changes:
            return Loaded(pickled, schema.resolve).value

        def choose(name: Name, field: str, default: Callable[[], object]) -> object:
            if checking:
                self._used.add((prefix, name, field))
            pinned = self._store.read(DEFAULTS)
            if (prefix, name, field) in pinned:
                return self.decode(pinned[prefix, name, field], checking)
            if checking and dumps(default()) != dumps(default()):
                self._application.refusals.refuse(schema.classes[name].cls, varying_default(name, field))
            return default()

        value = schema.upgrade.load(pickled, unpickle or schema.unpickle, None, choose)
        self._application.undeclared |= schema.upgrade.undeclared
        return value

    def pinned_defaults(self) -> Pins:
        table = self._store.read(DEFAULTS)
        pinned: Pins = {}
        for key in table:
            match key:
                case prefix, name, field:  # The keys of readers have two parts.
                    pinned.setdefault((prefix, name), {})[field] = table[key]
        return pinned

    def pin_defaults(self) -> None:
        """Add to the open delta the defaults of the fields that stored schemas lack, once all entries are checked."""
        self.schemas.record_versions()
        for prefix, schema in self.schemas.all().items():
            for name, change in schema.upgrade.changes.items():
                old = change.written.layout
                gained = change.now.new_defaults(change.now.layout if old is None else old)
                # A migration may give each entry a value. It is tried on all of them, so that is known.
                is_known = change.now.migrates and change.now.cls in schema.suspects and not change.now.is_positional
                for field, default in (gained | change.now.new_private_defaults(change.written)).items():
                    key = prefix, name, field
                    if key in self._used or not is_known:
                        self._pin(key, default)
                    elif key in self._store.read(DEFAULTS):
                        del self._store.edit(DEFAULTS)[key]

    def _pin(self, key: tuple[bytes, Name, str], default: Callable[[], object]) -> None:
        store = self._store
        if key in store.read(DEFAULTS) or not is_constant(default):
            return
        with contextlib.suppress(Exception):  # If the default cannot be saved, neither can an entry that has it.
            saved = self._entries.pickle(default())
            prefix = self._entries.schemas.prefix_for(self._entries.verify(saved))
            store.edit(DEFAULTS)[key] = prefix + saved.data
            store.update(store.rest, store.sizes | {DEFAULTS: 0})


class EntryCopier:
    """Makes the copies for the round trip of an entry."""

    def __init__(self, entries: EntryCodec, codec: StateCodec) -> None:
        self._entries, self._codec = entries, codec

    def pickle(self, value: object) -> Pickle:
        return self._entries.pickle(value)

    def load(self, pickled: bytes) -> Loaded:
        return self._codec.unpickle(pickled)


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
