"""Before a server is ready, it checks that its version of the classes takes over the entries of the tables."""

from __future__ import annotations

import json
import math
import operator
from collections.abc import Iterable, Iterator, Mapping
from pickle import UnpicklingError
from typing import Any, cast

from .._storing._codec import describe_failed_load
from .._storing._pickling import Loaded, Name, Pickle, describe
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import PREFIX_BYTES, SCHEMAS
from .._storing._table_store import Store
from ._application import Application
from ._classes import held_values
from ._merged_keys import Merge, find_merges
from ._stored import stored_records, stored_tables
from ._table_migrations import Migrations
from ._table_reader import EntryCopier, EntryReader, Pins, is_constant, varying_default
from ._table_schemas import Schema
from ._upgrade import Change

_SAMPLE = 100  # the number of entries to check per schema, if all of them are known to load alike
_prefix_of = operator.itemgetter(slice(PREFIX_BYTES))


class EntryCheck:
    """Checks the entries of one store that have arrived from the nodes since the last check that passed."""

    def __init__(self, application: Application, entries: EntryCodec, reader: EntryReader, store: Store) -> None:
        self._application = application
        self._codec, self._round_trip = application.codec, application.round_trip
        self._entries, self._reader, self._store = entries, reader, store
        self._schemas, self._refusals = reader.schemas, application.refusals
        self._arrived: set[bytes] = set()  # schema prefixes of the entries received since the last check
        self._unchecked: dict[int, dict[Any, bytes]] = {}  # the entries received since then, by table and key
        self._pins: Pins = {}
        self._migrations = Migrations(application, entries, reader, store)
        self._changes_entries: dict[bytes, bool] = {}  # by the prefixes of the checked entries
        self._sampled: set[Schema] = set()
        self._searched: set[Schema] = set()  # One entry of each was searched for dropped attributes.
        self._excused: dict[Schema, list[type]] = {}
        self._named_structs: set[type] = set()

    def note_arrival(self, table: int, entries: Mapping[Any, bytes]) -> None:
        if table > SCHEMAS:
            self._arrived.update(map(_prefix_of, entries.values()))
            self._unchecked.setdefault(table, {}).update(entries)

    def check(self) -> None:
        """Raise unless this version can take over the entries. Then record that, and its defaults, in the open delta."""
        self._application.note_writer(json.loads(self._store.rest.partition(b"\n")[0]))
        self._name_struct_fields()
        self._pins = self._reader.pinned_defaults()
        self._migrations.check(self._pins, self._arrived, lambda: set(map(_prefix_of, self._all_entries())))
        self._check_arrivals()
        self._reader.pin_defaults()
        self._migrations.record(self._changes_entries)

    def _check_arrivals(self) -> None:
        """Load the entries that have arrived, as far as they still exist."""
        self._forget_deleted()
        try:
            self._check(stored for entries in self._unchecked.values() for stored in entries.values())
        except Exception as error:
            tables = self._tables_that_do_not_load()
            if not tables:
                raise
            raise UnpicklingError(f"{describe_failed_load(error)} (in entries of {' and '.join(tables)})") from error

    def _forget_deleted(self) -> None:
        for number, arrived in self._unchecked.items():
            table = self._store.read(number)
            for key in [key for key in arrived if key not in table]:
                del arrived[key]

    def _tables_that_do_not_load(self) -> list[str]:
        """Name the tables that need a migration, as far as one entry of each schema shows that."""
        _, _, pickled = self._store.rest.partition(b"\n")
        names = stored_tables(pickled)
        failing = []
        for number, entries in sorted(self._unchecked.items()):
            one_of_each_schema = {_prefix_of(stored): stored for stored in entries.values()}
            if not all(map(self._loads, one_of_each_schema.values())):
                failing.append(f"{self._codec.served.__qualname__}.{names.get(number, '<table>')}")
        return failing

    def _loads(self, stored: bytes) -> bool:
        try:
            self._reader.decode(stored)
        except Exception:  # noqa: BLE001 - the application's code may raise anything
            return False
        return True

    def _all_entries(self) -> Iterator[bytes]:
        """Yield the entries of the application's tables. They are committed, so no table is an overlay."""
        for number in self._store.sizes:
            if number > SCHEMAS:
                yield from cast("dict[Any, bytes]", self._store.read(number)).values()

    def _check(self, entries: Iterable[bytes]) -> None:
        schemas = self._schemas.all()
        due = {prefix for prefix in self._arrived if prefix in schemas and schemas[prefix] not in self._sampled}
        left: dict[bytes, float] = {}  # how many entries remain to be checked, by schema prefix
        for stored in entries:
            if not due:
                break
            prefix = stored[:PREFIX_BYTES]
            if prefix not in due:
                continue
            if prefix not in left:
                self._refuse_varying_defaults(schemas[prefix])
                self._changes_entries.setdefault(prefix, False)
                left[prefix] = _SAMPLE if self._sample_suffices(prefix, schemas[prefix]) else math.inf
            self._check_entry(stored, schemas[prefix])
            left[prefix] -= 1
            if not left[prefix]:
                due.remove(prefix)
        self._sampled.update(schemas[prefix] for prefix, count in left.items() if count < math.inf)
        self._arrived, self._unchecked = set(), {}

    def _check_entry(self, stored: bytes, schema: Schema) -> None:
        value = self._decode_and_check_keys(stored, schema)
        try:
            saved = self._entries.pickle(value)
        except Exception as error:  # noqa: BLE001 - __getstate__ may raise anything
            problem = UnpicklingError(
                f"a loaded entry cannot be saved again ({describe(error)}): "
                "let __setstate__ restore all that __getstate__ needs"
            )
            self._refusals.refuse_together([now.cls for now in schema.classes.values()], problem)
            return
        self._note_kept(saved, schema)
        upgraded = saved.data
        if upgraded == stored[PREFIX_BYTES:]:
            return
        if schema not in self._searched:
            self._searched.add(schema)
            pickled = stored[PREFIX_BYTES:]
            self._application.note_dropped(pickled, schema.unpickle(pickled))
        if schema.suspects:
            self._check_stable(stored, schema, value, upgraded)
        if schema.upgrade.changes:
            self._changes_entries[stored[:PREFIX_BYTES]] = True

    def _decode_and_check_keys(self, stored: bytes, schema: Schema) -> object:
        """Load an entry, and refuse a version that would merge keys within it."""
        merges: list[Merge] = []

        def unpickle_and_search(pickled: bytes) -> Loaded:
            loaded = schema.unpickle(pickled)
            merges.extend(find_merges(schema.upgrade.changes.values(), pickled, loaded))
            return loaded

        value = self._reader.decode(stored, checking=True, unpickle=unpickle_and_search)
        for merge in merges:
            # Stored data: releases up to 0.8 served such entries, so they must still load.
            if self._is_merged_already(stored[:PREFIX_BYTES], merge.cls):
                self._refusals.warn(merge.explain())
            else:
                self._refusals.refuse(merge.cls, UnpicklingError(merge.explain()))
        return value

    def _is_merged_already(self, prefix: bytes, cls: type) -> bool:
        """Report whether the previous version has served the entries of a schema with no more fields of a class."""
        previous = self._migrations.reader_of(prefix)
        if previous is None:
            return False
        changes = previous.schema.upgrade.changes.values()
        return not any(change.now.cls is cls and change.lost_fields for change in changes)

    def _note_kept(self, saved: Pickle, schema: Schema) -> None:
        """Keep what another entry drops from excusing a later loss in this one."""
        if layouts := schema.layouts_without_dropped:
            for _, part in saved.parts().values():
                if type(part) in layouts:
                    self._application.dropped.note_kept(type(part), held_values(part).keys() & layouts[type(part)])

    def _check_stable(self, stored: bytes, schema: Schema, value: object, upgraded: bytes) -> None:
        """Check that migrating an entry is deterministic and idempotent, since every load migrates it again."""
        if schema not in self._excused:
            self._excused[schema] = self._schemas.excused(schema)
        self._round_trip.adopt(value, schema.suspects, self._excused[schema], EntryCopier(self._entries, self._codec))

        again = self._reader.decode(stored)
        if self._entries.pickle(again).data != upgraded:
            self._round_trip.check_alike(value, again, schema.written, schema.suspects, self._excused[schema])

    def _sample_suffices(self, prefix: bytes, schema: Schema) -> bool:
        """Report whether all entries of a schema load if some do. The application's code may fail for any one."""
        if any(now.runs_code and now.cls in schema.suspects for now in schema.classes.values()):
            return False
        return all(self._only_gains_defaults(prefix, change) for change in schema.upgrade.changes.values())

    def _only_gains_defaults(self, prefix: bytes, change: Change) -> bool:
        now, written = change.now, change.written
        if change.hints:
            return False
        if written.kind is not None and (written.kind, written.form) != (now.kind, now.definition.form):
            return False
        if written.layout is None:
            return not now.is_positional
        if not set(written.layout) <= set(now.layout) or not set(now.assigned) <= set(written.assigned or now.assigned):
            return False
        if now.kind == "enum":
            return True

        gained = set(now.layout) - set(written.layout) - self._pins.get((prefix, change.name), {}).keys()
        if not now.fields:
            return all(hasattr(now.cls, name) for name in gained)
        defaults = now.new_defaults(written.layout)
        return all(name in defaults and is_constant(defaults[name]) for name in gained)

    def _refuse_varying_defaults(self, schema: Schema) -> None:
        """Check the new defaults that a constructor applies, since they cannot be pinned."""
        for name, now in schema.classes.items():
            if now.is_positional:
                for field, default in now.new_defaults(schema.written[name].layout or now.layout).items():
                    if not is_constant(default):
                        self._refusals.refuse(now.cls, varying_default(name, field))

    def _name_struct_fields(self) -> None:
        """Add the names of a Struct's fields to the schemas that lack them.

        Stored data: release 0.4 has stored only their values.

        An entry with as many values as the class has fields shows that the class has served in that release. Shorter
        ones are then from before a field was added. Without such an entry the schema stays as it is, and is refused.
        """
        for prefix, schema in self._schemas.all().items():
            unnamed = {
                name: now
                for name, now in schema.classes.items()
                if now.kind == "Struct" and schema.written[name].layout is None
            }
            if unnamed and prefix in self._arrived:
                for name, now in unnamed.items():
                    if now.cls not in self._named_structs and self._has_full_record(name, len(now.layout)):
                        self._named_structs.add(now.cls)
            if layouts := {name: now.layout for name, now in unnamed.items() if now.cls in self._named_structs}:
                self._entries.schemas.put(prefix, schema.with_layouts(layouts))

    def _has_full_record(self, name: Name, fields: int) -> bool:
        prefixes = {prefix for prefix, schema in self._schemas.all().items() if name in schema.written}
        for stored in self._all_entries():
            if stored[:PREFIX_BYTES] in prefixes:
                records = stored_records(stored[PREFIX_BYTES:]).values()
                if any(each.class_name == name and len(each.keywords or each.arguments) == fields for each in records):
                    return True
        return False
