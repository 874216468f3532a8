"""The end of a call: pickles the object and the entries that the call has touched, and checks them."""

from __future__ import annotations

import reprlib
from typing import Any, NamedTuple

from ._codec import StateCodec
from ._graph import attributes
from ._mutable import MutableRecords, Parts
from ._pickling import describe
from ._table import AnyTable, TableNumbers
from ._table_entries import EntryCodec, key_size, stored_size
from ._table_schemas import SCHEMAS
from ._table_store import Store


class Owner(NamedTuple):
    """The entry to which a record belongs."""

    table: AnyTable
    key: object
    parts: Parts


class _Write(NamedTuple):
    key: object
    schema: bytes
    pickled: bytes


class Writeback:
    """The pickled changes of a call, which ``store`` applies. Raises TypeError if the state cannot be saved."""

    def __init__(
        self,
        obj: object,
        attached: dict[int, AnyTable],
        codec: StateCodec,
        entries: EntryCodec,
        store: Store,
        mutable: MutableRecords,
    ) -> None:
        self._object, self._entries, self._store, self._mutable = obj, entries, store, mutable
        numbers = TableNumbers(attached)
        self.rest, self.rest_pickle = codec.dump_with(obj, numbers)
        self._rest_parts: Parts | None = None
        self.tables = numbers.found
        """The tables that the object has now."""
        self.sizes: dict[int, int] = {}
        self.touched: list[Any] = []
        """The values of the entries that the call has loaded or assigned."""
        self.owners: dict[int, Owner] = {}
        """The mutable records in those values, by id."""
        self._writes: dict[int, list[_Write]] = {}

        for number, table in self.tables.items():
            is_attached = number in attached
            if not is_attached and table._source is not None:
                _load_all(table)
            self._prepare(number, table, store.sizes[number] if is_attached else 0)
        if self.owners:
            self._refuse_sharing_with_rest()

    @property
    def rest_parts(self) -> Parts:
        if self._rest_parts is None:
            self._rest_parts = self.rest_pickle.parts()
        return self._rest_parts

    def _prepare(self, number: int, table: AnyTable, size: int) -> None:
        changes, stored = table._entries, table._entries.below
        if changes.cleared:
            size = 0
        for key in changes.deleted:
            self._check_deletion(table, key)
            size -= key_size(key) + len(stored[key])

        writes = []
        for key, value in changes.updated.items():
            old = stored[key]
            if write := self._prepare_entry(table, key, value, old):
                writes.append(write)
                size += stored_size(key, write.pickled) - key_size(key) - len(old)
        for key, value in changes.added.items():
            if write := self._prepare_entry(table, key, value, None):
                writes.append(write)
                size += stored_size(key, write.pickled)
        self.sizes[number], self._writes[number] = size, writes

    def _check_deletion(self, table: AnyTable, key: object) -> None:
        """Check the type of a deleted key, which may equal the stored key and yet have another type."""
        try:
            self._entries.check_key(key)
        except Exception as error:
            raise TypeError(f"cannot delete {self.name(table, key)}: {describe(error)}") from error

    def _prepare_entry(self, table: AnyTable, key: object, value: object, old: bytes | None) -> _Write | None:
        """Return what to store, unless the entry is as it was."""
        entries, write = self._entries, None
        try:
            saved = entries.pickle(value)
            if old is None or not entries.is_stored_as(old, saved.data):
                entries.check_key(key)
                write = _Write(key, entries.verify(saved), saved.data)
                if old and key not in table._unread and (kept := entries.upgrader.keep_unknown_fields(old, saved)):
                    write = _Write(key, entries.verify(kept), kept.data)
        except Exception as error:
            raise TypeError(f"cannot save {self.name(table, key)}: {describe(error)}") from error
        self.touched.append(value)
        self._claim(Owner(table, key, saved.parts()))
        return write

    def _claim(self, entry: Owner) -> None:
        records = self._mutable.among(entry.parts)
        if shared := self.owners.keys() & records:
            identity = self._mutable.first_shared(shared, entry.parts)
            if identity is not None:
                other = self.owners[identity]
                raise self._shared(entry, identity, self.name(other.table, other.key))
        for identity in records:
            self.owners[identity] = entry

    def _refuse_sharing_with_rest(self) -> None:
        shared = self.owners.keys() & self.rest_parts.keys()
        for identity in sorted(shared, key=lambda identity: self.rest_parts[identity][0]):  # the outermost first
            owner = self.owners[identity]
            if not self._mutable.may_be_shared(identity, owner.parts):
                raise self._shared(owner, identity, "the rest of the object")

    def _shared(self, entry: Owner, identity: int, other: str) -> TypeError:
        _, record = entry.parts[identity]
        return TypeError(
            f"cannot save {self.name(entry.table, entry.key)}: it shares a mutable {type(record).__qualname__} "
            f"with {other}, and each entry is stored separately. Refer to the record by its key, "
            "copy it, or make it immutable"
        )

    def name(self, table: AnyTable, key: object) -> str:
        name = next((name for name, value in attributes(self._object).items() if value is table), "<table>")
        return f"{type(self._object).__qualname__}.{name}[{reprlib.repr(key)}]"

    def store(self) -> None:
        """Add the changes to the open delta. The tables forget the entries that they have loaded."""
        store, schemas = self._store, self._entries.schemas
        for number, table in self.tables.items():
            changes, is_new = table._entries, number not in store.sizes
            if self._writes[number] or changes.deleted or changes.cleared or is_new:
                stored = store.edit(number)
                if changes.cleared:
                    stored.clear()
                for key in changes.deleted:
                    del stored[key]
                for key, schema, pickled in self._writes[number]:
                    stored[key] = schemas.prefix_for(schema) + pickled
            if changes.has_changes() or is_new:
                table._attach(store.read(number), self._entries)
        own_tables = {number: 0 for number in store.sizes if number <= SCHEMAS}
        store.update(self.rest, self.sizes | own_tables)


def _load_all(table: AnyTable) -> None:
    """Make all entries new ones, for a table that returns to the state after it was dropped or rolled back."""
    changes = table._entries
    loaded = changes.updated | changes.added  # the table would return copies of these, since the call has ended
    changes.added = {key: loaded[key] if key in loaded else table[key] for key in table}
    changes.below, changes.updated, changes.deleted = {}, {}, set()
