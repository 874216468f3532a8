"""Connects the tables of a store to the code that upgrades and checks their entries."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._storing._allowlist import is_standard
from .._storing._pickling import Loaded, Name, Pickle
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import SCHEMAS
from .._storing._table_store import Store
from ._application import Application
from ._table_check import EntryCheck
from ._table_reader import EntryCopier, EntryReader
from ._unknown_fields import UnknownFields
from ._write_check import WriteCheck


class TableUpgrader:
    """The ``EntryUpgrader`` of one store."""

    def __init__(self, application: Application, entries: EntryCodec, store: Store) -> None:
        self._store = store
        self._writes = WriteCheck(application)
        self._copier = EntryCopier(entries, application.codec)
        self._reader = EntryReader(application, entries, store)
        self._check = EntryCheck(application, entries, self._reader, store)
        self._unknown = UnknownFields(entries, self._reader, self._copier)

    def check_saved(self, saved: Pickle, copy: Loaded) -> None:
        self._writes.check_entry(saved, copy, self._copier)

    def keep_unknown_fields(self, stored: bytes, saved: Pickle) -> Pickle | None:
        return self._unknown.keep(stored, saved)

    def schema_for(self, found: Mapping[Name, Any]) -> bytes:
        return self._reader.schemas.text_for(found)

    def is_current(self, stored: bytes) -> bool:
        return self._reader.schemas.of(stored).is_current

    def decode(self, stored: bytes) -> Any:
        return self._reader.decode(stored)

    def note_arrival(self, table: int, entries: Mapping[Any, bytes]) -> None:
        self._check.note_arrival(table, entries)

    def check_arrivals(self) -> None:
        self._check.check()

    def adds_classes(self) -> bool:
        schemas = self._reader.schemas.all()
        known = {name for prefix in self._store.committed_keys(SCHEMAS) for name in schemas[prefix].written}
        named = {name for schema in schemas.values() for name in schema.written}
        return not all(map(is_standard, named - known))
