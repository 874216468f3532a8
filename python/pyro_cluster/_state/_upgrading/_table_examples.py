"""Checks that a version reads old entries as the versions before it have read them.

An entry keeps the form in which it was written, and each version migrates it anew. So a version that drops a part of a
migration, or converts a field that old entries have only as a default, would give them other values than callers have
seen. To notice that, each version stores a few *examples*: an old entry, and what it has made of it. The next version
must load both to the same value.
"""

from __future__ import annotations

import contextlib
import functools
import reprlib
from collections.abc import Callable, Iterable
from pickle import UnpicklingError

from .._storing._graph import reachable
from .._storing._pickling import dumps
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import PREFIX_BYTES
from .._storing._table_store import Store
from ._application import Application
from ._classes import held_values
from ._comparison import declared_difference
from ._table_reader import DEFAULTS, EntryReader
from ._table_schemas import Schema

_KEY = "examples"  # in the table of the defaults
_NO_SCHEMA = b"\xff" * PREFIX_BYTES
_PER_SCHEMA = 4


class Examples:
    """The examples of one store."""

    def __init__(self, application: Application, entries: EntryCodec, reader: EntryReader, store: Store) -> None:
        self._codec, self._round_trip = application.codec, application.round_trip
        self._entries, self._reader, self._store = entries, reader, store
        self._application, self._refusals = application, application.refusals
        self._accepted: set[bytes] = set()
        # Example entries, by schema prefix and then by how much the upgrade changes their size.
        self._chosen: dict[bytes, dict[int, bytes]] = {}
        self._results: dict[bytes, tuple[bytes, bytes]] = {}  # the schema and the pickle, by the stored entry

    def offer(self, stored: bytes, upgraded: bytes) -> None:
        """Consider an upgraded entry as an example. Entries that change in different ways are preferred."""
        chosen = self._chosen.setdefault(stored[:PREFIX_BYTES], {})
        if len(chosen) < _PER_SCHEMA:
            chosen.setdefault(len(upgraded) - len(stored), stored)

    def check(self, all_entries: Callable[[], Iterable[bytes]]) -> None:
        """Raise UnpicklingError if this version would change what an earlier one has made of the entries."""

        @functools.cache
        def live() -> set[Schema]:
            prefixes = {entry[:PREFIX_BYTES] for entry in all_entries()}
            return set(map(self._reader.schemas.of, prefixes))

        for encoded in self._stored().values():
            if encoded not in self._accepted:
                for before, after in self._codec.unpickle(encoded[PREFIX_BYTES:]).value:
                    self._check(before, after, live)
                self._accepted.add(encoded)

    def previous_reader(self, prefix: bytes) -> Schema | None:
        """Return the classes of the latest version that has committed a call, if it has upgraded some entries."""
        table = self._store.read(DEFAULTS)
        if (_KEY, prefix) not in table:
            return None
        (_before, after), *_ = self._codec.unpickle(table[_KEY, prefix][PREFIX_BYTES:]).value
        return self._reader.schemas.of(after)

    def _check(self, before: bytes, after: bytes, live: Callable[[], set[Schema]]) -> None:
        schemas = self._reader.schemas
        old, migrated = schemas.of(before), schemas.of(after)
        try:
            value = self._reader.decode(before)
        except Exception:  # noqa: BLE001 - if the entry still exists, its own check reports this
            return
        unstable = self._round_trip.tolerated.intersection(old.suspects)
        if unstable and _holds_stable_records(value, unstable, old):
            return
        has_loaded = True
        try:
            difference = self._difference(before, after, value, unstable)
        except Exception as error:  # noqa: BLE001 - it is reported below
            has_loaded = False
            difference = None if unstable else f"what that has made of one does not load: {reprlib.repr(error)}"
        if difference is None:
            return

        # A definition does not cover all that a migration depends on, such as a global constant. So a version that
        # seems to be the previous one, and reads an entry otherwise, is a new one.
        seems_unchanged = not migrated.upgrade.changes
        has_served = all(schemas.history(now).has_served for now in old.classes.values())
        is_rollback = has_served and not seems_unchanged and not _has_written(migrated, live())
        if old in live() and not is_rollback:
            classes = [now.cls for now in old.classes.values()]
            names = ", ".join(cls.__qualname__ for cls in classes)
            problem = (
                f"this version reads older entries with {names} otherwise than the previous version does "
                f"({difference}): let its __setstate__ and defaults give the first of these values, also if that came "
                "from a clock, or first let a method of the previous version, not a read_only one, touch all entries. "
                "If the first value is wrong, do neither: then a version converts wrongly, and needs to be corrected"
            )
            if has_loaded:  # The comparison has left out the classes that ``tolerate`` names.
                raise UnpicklingError(problem + self._refusals.last_resort(classes))
            self._refusals.refuse_together(classes, UnpicklingError(problem))

    def _difference(self, before: bytes, after: bytes, value: object, unstable: set[type]) -> str | None:
        """Compare ``value``, which this version has made of ``before``, with what an earlier one has made of it."""
        old, migrated = self._reader.schemas.of(before), self._reader.schemas.of(after)
        libraries = old.written if self._may_blame_libraries(before, value, migrated) else ()
        expected = self._reader.decode(after)
        if self._refusals.difference(expected, value, libraries, unstable) is None:
            return None

        saved = self._entries.pickle(value)
        is_own_example = not migrated.upgrade.changes and saved.data == after[PREFIX_BYTES:]
        if is_own_example:
            return None

        # A new field gets its default after __setstate__ has run, so either may hold an attribute that a load drops.
        # If the earlier version had kept the attribute, ``after`` would not have loaded.
        self._delete_dropped(value, migrated.suspects)
        self._delete_dropped(expected, migrated.suspects)
        return self._refusals.difference(expected, value, libraries, unstable)

    def _delete_dropped(self, value: object, classes: list[type]) -> None:
        """Delete from the records of some classes the attributes that saving and loading them would lose."""
        saved = self._entries.pickle(value)
        copies = self._codec.unpickle(saved.data).parts()
        for position, record in saved.parts().values():
            if type(record) in classes:
                for name in held_values(record).keys() - held_values(copies[position]).keys():
                    with contextlib.suppress(AttributeError):
                        object.__delattr__(record, name)

    def _may_blame_libraries(self, before: bytes, value: object, migrated: Schema) -> bool:
        """Report whether the objects of libraries in an example may differ. A new migration must not change them."""
        changed = [change.now.cls for change in migrated.upgrade.changes.values()]
        only_libraries_changed = all(map(self._refusals.is_internal, changed))
        # A migration can change without its checksum, as by a global constant.
        points_to_migration = bool(migrated.suspects) and not changed
        if only_libraries_changed and not points_to_migration:
            return True
        loaded_again = self._reader.decode(before)
        return declared_difference(loaded_again, value) is not None

    def record(self) -> None:
        """Add this version's examples to the open delta, in place of the earlier ones."""
        stored = self._stored()
        wanted = {(_KEY, prefix): self._encode(chosen.values()) for prefix, chosen in self._chosen.items()}
        if wanted == stored:
            return
        table = self._store.edit(DEFAULTS)
        for key in stored.keys() - wanted.keys():
            del table[key]
        for key, encoded in wanted.items():
            if stored.get(key) != encoded:
                table[key] = encoded
        self._store.update(self._store.rest, self._store.sizes | {DEFAULTS: 0})
        self._accepted.update(wanted.values())

    def _encode(self, chosen: Iterable[bytes]) -> bytes:
        pairs = []
        for before in chosen:
            if before not in self._results:
                saved = self._entries.pickle(self._reader.decode(before))
                copy = self._codec.unpickle(saved.data)
                self._application.note_dropped(saved.data, copy)
                self._results[before] = self._reader.schemas.text_for(copy.found), saved.data
            text, pickled = self._results[before]
            pairs.append((before, self._entries.schemas.prefix_for(text) + pickled))
        return _NO_SCHEMA + dumps(pairs)

    def _stored(self) -> dict[tuple[str, bytes], bytes]:
        table = self._store.read(DEFAULTS)
        return {key: table[key] for key in table if key[0] == _KEY}


def _holds_stable_records(value: object, unstable: set[type], schema: Schema) -> bool:
    """Report whether an unstable record leads to records of other classes, which it may change at each load too."""
    records = [part for part in reachable(value).values() if type(part) in unstable]
    stable = {now.cls for now in schema.classes.values()} - unstable
    return any(type(part) in stable for part in reachable(records).values())


def _has_written(version: Schema, live: Iterable[Schema]) -> bool:
    """Report whether a version has written any live entry, judging by the classes that have changed since."""
    others = {name: version.written[name]._replace(dropped=None) for name in version.upgrade.changes}
    definitions = (each for schema in live for each in schema.written.items())
    return any(others.get(name) == written._replace(dropped=None) for name, written in definitions)
