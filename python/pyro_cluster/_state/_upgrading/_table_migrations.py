"""One migration at a time: refuses a version that would read old entries otherwise than the previous version.

An entry keeps the form in which it was written, and each version migrates it anew. So a version that changes that
migration, or converts a field that the entry has only as a default, would give it other values than callers have seen.
To notice that, each version records itself as the *reader* of the older schemas.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterator, Mapping
from pickle import UnpicklingError
from typing import NamedTuple

from .._storing._pickling import Name, dumps
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import PREFIX_BYTES
from .._storing._table_store import Store
from ._application import Application
from ._classes import Definition, RecordClass
from ._comparison import declared_difference
from ._own_code import are_alike
from ._table_reader import DEFAULTS, EntryReader, Pins
from ._table_schemas import Schema

# Stored data: under the key (_KEY, prefix) of the table of defaults, releases up to 0.10 keep a list of samples. Each
# is a pair of an old entry and what the reader has made of it. A record is one such pair without the pickles. So 0.10
# skips it, and each release replaces what the other has left there.
_KEY = "examples"
_NO_SCHEMA = b"\xff" * PREFIX_BYTES
_CHANGES_NOTHING = b"="

_REWRITE = '"pyro-cluster replicate rewrite"'


class Reader(NamedTuple):
    """The version that has last committed a call, as far as the entries of one schema are concerned."""

    schema: Schema
    changes_entries: bool
    """Whether a rewrite would store other bytes for any of them."""
    is_from_release: bool


class Migrations:
    """The readers of one store."""

    def __init__(self, application: Application, entries: EntryCodec, reader: EntryReader, store: Store) -> None:
        self._entries, self._reader, self._store = entries, reader, store
        self._schemas, self._refusals = reader.schemas, application.refusals
        self._unpickle = functools.cache(lambda record: application.codec.unpickle(record[PREFIX_BYTES:]).value)
        self._judged: object = None  # the records and pins from which the next attribute was computed
        self._problems: dict[bytes, list[tuple[RecordClass, str]]] = {}  # by schema prefix
        self._unused: set[bytes] = set()  # prefixes that were found to have no entries

    def reader_of(self, prefix: bytes) -> Reader | None:
        """Return None if the latest version has neither changed the entries of a schema nor met defaults of theirs."""
        table = self._store.read(DEFAULTS)
        if (_KEY, prefix) not in table:
            return None
        before, after = self._unpickle(table[_KEY, prefix])[0]
        return Reader(self._schemas.of(after), after[PREFIX_BYTES:] != _CHANGES_NOTHING, before != prefix)

    def check(self, pins: Pins, arrived: Collection[bytes], find_used: Callable[[], set[bytes]]) -> None:
        """Raise UnpicklingError if entries must be rewritten first. ``find_used`` scans all entries for prefixes."""
        records = self._records()
        if self._judged != (records, pins):
            self._judged = records, pins
            prefixes = sorted({prefix for _, prefix in records} | {prefix for prefix, _ in pins})
            self._problems = {prefix: found for prefix in prefixes if (found := list(self._judge(prefix, pins)))}

        self._unused.difference_update(arrived)
        if self._problems.keys() <= self._unused:
            return
        self._unused = self._problems.keys() - find_used()
        for prefix in sorted(self._problems.keys() - self._unused):
            for now, problem in self._problems[prefix]:
                self._refusals.refuse(now.cls, UnpicklingError(problem + self._refusals.last_resort([now.cls])))
            del self._problems[prefix]  # They were tolerated.

    def _judge(self, prefix: bytes, pins: Pins) -> Iterator[tuple[RecordClass, str]]:
        schema, reader = self._schemas.of(prefix), self.reader_of(prefix)
        for name, now in schema.classes.items():
            written, pinned = schema.written[name], pins.get((prefix, name), {})
            previous = reader.schema.written.get(name, written) if reader else written
            # Stored data: without a record, a release may have served with today's version, under another Python.
            may_be_previous = reader is None and self._schemas.history(now).has_served_with_any_code
            # Unlike a release, this version records ``own_code`` for each class that has loading code.
            is_comparable = reader and not reader.is_from_release
            has_same_code = is_comparable and are_alike(previous.own_code, now.definition.own_code)
            is_exempt = may_be_previous or has_same_code or self._refusals.is_internal(now.cls)
            has_new_code = not is_exempt and _has_other_code(now, previous)
            has_new_defaults = now.definition.has_other_defaults_than(previous)
            is_changed = has_new_code or (has_new_defaults and not self._refusals.is_internal(now.cls))

            if is_changed and reader and reader.changes_entries and _needs(written, previous, now, pinned):
                verb = "changes" if now.definition.has_own_setstate else "removes"
                problem = (
                    f"older entries still need the previous __setstate__ of {now.name}, which this version {verb}: "
                    f"first run {_REWRITE} while the previous version serves"
                )
                yield now, problem
            elif field := self._lost_default(now, written, pinned, has_new_code, reader):
                problem = (
                    f"older entries have {now.name}.{field} only as a default, which this version may lose: first run "
                    f"{_REWRITE} while a version serves that declares that field as before. If the field was rolled "
                    "back, declare it again for that"
                )
                yield now, problem

    def _lost_default(
        self,
        now: RecordClass,
        written: Definition,
        pinned: Mapping[str, bytes],
        has_new_code: bool,
        reader: Reader | None,
    ) -> str | None:
        """Name a pinned default that this version may lose, since ``__setstate__`` and constructors never see it."""
        old, history = written.layout or now.layout, self._schemas.history(now)
        may_convert = has_new_code and now.migrates and not history.has_served_with_same_code
        # A version that has served before is a rollback. Any other may have moved a field that it lacks.
        has_other_fields = bool(set(now.layout) - set(old) - pinned.keys())
        may_have_moved = (has_other_fields or now.migrates) and not history.has_served_with_any_code
        # Stored data: releases up to 0.10 also pin the new name of a renamed field, which no entry has as a default.
        may_undo_rename = (reader is None or reader.is_from_release) and set(now.layout) == set(old)

        for field, stored in pinned.items():
            if field not in now.layout and field not in now.private_defaults:
                is_renamed = may_undo_rename and history.came_with_renames_only(field, old)
                is_lost = (may_convert or may_have_moved) and not is_renamed
            elif now.is_positional:
                default = now.new_defaults(old).get(field)
                is_lost = default is None or _differ(self._reader.decode(stored), default())
            else:
                is_lost = may_convert
            if is_lost:
                return field
        return None

    def record(self, checked: Mapping[bytes, bool]) -> None:
        """Make this version the reader in the open delta. ``checked`` says by prefix whether it changes entries."""
        pinned = {prefix for prefix, _ in self._reader.pinned_defaults()}
        due = {prefix: changes for prefix, changes in checked.items() if changes or prefix in pinned}
        stored, wanted = self._records(), {(_KEY, prefix): self._encode(prefix, due[prefix]) for prefix in due}
        if wanted == stored:
            return
        table = self._store.edit(DEFAULTS)
        for key in stored.keys() - wanted.keys():
            del table[key]
        for key, record in wanted.items():
            table[key] = record
        self._store.update(self._store.rest, self._store.sizes | {DEFAULTS: 0})

    def _encode(self, prefix: bytes, changes_entries: bool) -> bytes:
        classes: dict[Name, type] = {name: now.cls for name, now in self._schemas.of(prefix).classes.items()}
        reader = self._entries.schemas.prefix_for(self._schemas.text_for(classes))
        return _NO_SCHEMA + dumps([(prefix, reader if changes_entries else reader + _CHANGES_NOTHING)])

    def _records(self) -> dict[tuple[str, bytes], bytes]:
        table = self._store.read(DEFAULTS)
        return {key: table[key] for key in table if key[0] == _KEY}


def _has_other_code(now: RecordClass, previous: Definition) -> bool:
    today = now.definition
    if today.has_other_code_than(previous) or (previous.has_own_setstate and not today.has_own_setstate):
        return True
    # Stored data: releases up to 0.10 record no version of Python. Other fields show that this is another program.
    has_other_checksum = previous.python is None and previous.code not in (None, today.code)
    return has_other_checksum and _fields(previous) != _fields(today)


def _needs(written: Definition, previous: Definition, now: RecordClass, pinned: Collection[str]) -> bool:
    """Report whether the entries of ``written`` depend on a ``__setstate__`` that today's version no longer has."""
    has_derived_fields = bool(_fields(previous) - _fields(written) - set(pinned))
    if not previous.has_own_setstate or (written.has_same_code_as(previous) and not has_derived_fields):
        return False
    today = now.definition
    only_removes = not today.has_own_setstate and _fields(today) == _fields(previous)
    is_way_back = _fields(today) == _fields(written)
    return only_removes or not is_way_back


def _fields(definition: Definition) -> set[str]:
    return {*(definition.layout or ()), *definition.private_attributes}


def _differ(one: object, other: object) -> bool:
    """Compare two defaults. Equality alone would not do, since a NaN does not even equal itself."""
    return declared_difference(one, other) is not None and one != other
