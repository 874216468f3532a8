"""Records how the classes in a state are defined, and loads the states that other definitions have written."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from pickle import UnpicklingError
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._codec import StateCodec, Trials
from .._storing._graph import attributes
from .._storing._pickling import Loaded, Name, Pickle
from .._storing._table import TableNumbers
from .._storing._table_entries import EntryCodec
from .._storing._table_store import Store
from ._application import Application, layout_of
from ._classes import Definition, examine
from ._comparison import declared_difference
from ._lost_members import explain_lost_members
from ._merged_keys import Merge, find_merges
from ._random_defaults import RandomDefaults
from ._recreated import RecreatedAttributes
from ._round_trip import explain
from ._stored import stored_attributes, stored_names
from ._stored_forms import check_rename, check_spelling
from ._table_upgrader import TableUpgrader
from ._upgrade import Upgrade
from ._write_check import WriteCheck

_Written = dict[Name, tuple[type, Definition]]
"""For each class name in a state, the current class and the stored definition."""


class ClassUpgrader:
    """The ``Upgrader`` of one codec."""

    _recreated: RecreatedAttributes  # ``check_initial`` sets this.

    def __init__(self, codec: StateCodec, tolerate: Iterable[type], converted: str | None) -> None:
        self._codec, self._converted = codec, converted
        self._application = Application(codec, tolerate)
        self._refusals = self._application.refusals
        self._round_trip = self._application.round_trip
        self._random = RandomDefaults()
        self._writes = WriteCheck(self._application)
        self._searched_header: Mapping[str, Any] = {}  # that of the latest state searched for dropped attributes
        # The next two describe the latest load.
        self._may_lose_members = True
        self._omits_stored_attribute = False

    @property
    def revision(self) -> int:
        return self._application.revision

    def describe(self, found: Mapping[Name, Any]) -> dict[str, Any]:
        layouts = {".".join(name): layout_of(each) for name, each in found.items() if layout_of(each)}
        return {"fields": layouts, "classes": self._application.definitions_of(found)}

    def recreated(self, copy: object) -> list[str]:
        return self._recreated.in_copy(copy)

    def check_initial(self, initial: object, found: Mapping[Name, Any]) -> None:
        self._recreated = RecreatedAttributes(initial, self._codec)
        self._adopt(initial, found, None, excused=list(found.values()))

    def check_saved(self, obj: object, saved: Pickle, copy: Loaded, trials: Trials) -> None:
        self._writes.check_object(obj, saved, copy, trials)

    def load(self, header: Mapping[str, Any], pickled: bytes, unpickle: Callable[[bytes], Loaded], check: bool) -> Any:
        merges: list[Merge] = []

        def unpickle_and_note(data: bytes) -> Loaded:
            loaded = unpickle(data)
            merges.extend(find_merges(upgrade.changes.values(), data, loaded))
            if header != self._searched_header:  # The search is too slow for each resync, and writes repeat it.
                self._searched_header = header
                self._application.note_dropped(data, loaded)
            self._may_lose_members = bool(upgrade.changes) or self._writes.has_records_as_keys(loaded)
            return loaded

        written = self._with_dropped(self._written_classes(header, pickled), header["attributes"])
        self._application.note_writer(header)
        if check:
            self._check_converted_arguments()
        upgrade = Upgrade(written, self._refusals)
        self._random = RandomDefaults(upgrade.changes.values(), pickled, self._codec.served, self._codec.initial.local)
        self._omits_stored_attribute = not set(header["attributes"]).issubset(self._codec.initial.saved)
        obj = upgrade.load(pickled, unpickle_and_note if check else unpickle, self._codec.served, self._random.choose)
        self._random.find()
        for merge in merges:  # A forgotten rename merges keys too, and the load has had a better error for that.
            self._refusals.refuse(merge.cls, UnpicklingError(merge.explain()))
        self._codec.initial.check_shared(obj)
        self._check_renamed_attributes(obj, header["attributes"], pickled)
        self._check_spelling(obj, header["attributes"], pickled, upgrade)
        self._codec.initial.complete(obj, header["attributes"])
        self._application.undeclared |= upgrade.undeclared
        return obj

    def _check_converted_arguments(self) -> None:
        """Refuse a state whose values the methods may no longer find, until a decorator says what they expect.

        Stored data: releases up to 0.10 ignored the hints of a class without a decorator. Its methods got a Decimal as
        a string, for example, and may have stored that in any form.
        """
        if self._converted and not self._refusals.writer_has_hints:
            error = UnpicklingError(
                f"{self._converted}, but it got plain values such as strings in release 0.10 or older, which has "
                "written the state: mark the class with @pc.typed(False) to keep getting those. Or mark it with "
                "@pc.typed if the state has no such values, or if you convert them in __setstate__ and raise "
                "state_version"
            )
            self._refusals.refuse(self._codec.served, error)

    def _check_renamed_attributes(self, obj: object, known: list[str], pickled: bytes) -> None:
        """Refuse a state if an attribute seems renamed. ``known`` are the writer's initial attributes."""
        initial, present = self._codec.initial, attributes(obj)
        declared = {*initial.saved, *initial.local}
        vanished = [name for name in known if name in present and name not in declared]
        if not vanished:
            return
        # An attribute that the writer lacked is new even if the state holds it: that value may be outdated.
        stored = stored_attributes(pickled)
        leftovers = [name for name in initial.saved if name in stored and name not in known]
        new = {*initial.new_attributes(obj, known), *leftovers}
        with self._refusals.checking(self._codec.served):
            check_rename(self._codec.served, vanished, sorted(new))

    def _check_spelling(self, obj: object, known: list[str], pickled: bytes, upgrade: Upgrade) -> None:
        served: type = self._codec.served
        initial, now = self._codec.initial, examine(served)
        is_new_version = any(change.now is now and not change.has_served for change in upgrade.changes.values())
        if is_new_version and now.migrates and (unset := initial.new_attributes(obj, known)):
            stored = stored_attributes(pickled)
            # The __setstate__ creates some attributes at each load, also for the initial object.
            loaded = [name for name in attributes(obj) if name in stored or name not in initial.saved]
            with self._refusals.checking(now.cls):
                check_spelling(now, stored, loaded, unset)

    def check_loaded(self, obj: object, header: Mapping[str, Any], pickled: bytes, tables: TableNumbers | None) -> None:
        written = self._written_classes(header, pickled)
        classes = {name: cls for name, (cls, _) in written.items()}
        self._adopt(obj, classes, tables, self._excused(written))
        self._writes.examined_size = len(pickled)

    def tolerates(self, cls: type) -> bool:
        return cls in self._refusals.declared or cls in self._round_trip.tolerated

    def random_defaults(self) -> list[str]:
        return self._random.fields

    def writer_loads(self, state: bytes) -> bool:
        _header, _, pickled = state.partition(b"\n")
        return not self._omits_stored_attribute and self._random.writer_loads(pickled)

    def for_entries(self, entries: EntryCodec, store: Store) -> TableUpgrader:
        return TableUpgrader(self._application, entries, store)

    def notes(self) -> list[str]:
        notes = sorted(map(explain, self._round_trip.tolerated))
        notes += sorted(map(explain_lost_members, self._application.losing_members))
        notes += self._application.dropped.notes()
        if undeclared := ", ".join(sorted(self._application.undeclared)):
            notes.append(
                f"stored records have {undeclared}, which this version does not declare. They keep that. A record "
                "that a method builds in their place keeps it only in an entry of a table that the call has read"
            )
        return notes + self._refusals.notes

    def _written_classes(self, header: Mapping[str, Any], pickled: bytes) -> _Written:
        if "classes" in header:
            recorded = {(module, name): rest for module, name, rest in header["classes"]}
        else:
            recorded = dict.fromkeys(stored_names(pickled))
        layouts = header.get("fields", {})
        resolve = self._codec.resolver(header["module"])
        written: _Written = {}
        for name, rest in recorded.items():
            cls = resolve(*name)
            if is_record_class(cls):
                written[name] = cls, Definition.from_json(layouts.get(".".join(name)), rest)
        return written

    def _with_dropped(self, written: _Written, restored: list[str]) -> _Written:
        """Complete ``dropped`` by the attributes that the writer has not restored.

        Stored data: the states of releases up to 0.7 lack it.
        """
        completed = dict(written)
        for name, (cls, definition) in written.items():
            if cls is self._codec.served:
                local = self._codec.initial.local.intersection(definition.layout or ()).difference(restored)
                completed[name] = cls, definition._replace(dropped=sorted(local.union(definition.dropped or ())))
        return completed

    def _excused(self, written: _Written) -> list[type]:
        """Return the classes whose records may have been unstable all along.

        They are tolerated, because an unchanged program must load its state. A new migration ends that.
        """
        excused = []
        for cls, definition in written.values():
            now = examine(cls)
            if cls is self._codec.served:  # Not every save has checked it.
                is_excused = not now.has_new_migration(now.respell(definition))
            else:
                is_excused = now.may_always_have_changed(definition)
            if is_excused:
                excused.append(cls)
        return excused

    def _adopt(self, obj: object, found: Mapping[Name, Any], tables: TableNumbers | None, excused: list[type]) -> None:
        if self._may_lose_members:
            # An object that cannot be saved is still loaded, and the error is left to its first write.
            with contextlib.closing(Trials(self._codec, tables)) as trials, contextlib.suppress(Exception):
                self._writes.tolerate_lost_members(obj, found, trials)
        if suspects := self._round_trip.suspects(found.values()):
            with contextlib.closing(Trials(self._codec, tables)) as trials:
                self._round_trip.adopt(obj, suspects, excused, trials)
                if example := _change_of_tables(trials):
                    self._round_trip.evaluate(self._codec.served, example, excused)


def _change_of_tables(trials: Trials) -> str | None:
    """Describe what the ``__setstate__`` of a copy has changed in the entries of the object's tables."""
    for table, copy in trials.tables:
        if len(copy) != len(table):
            return f"a table of {len(table):,} entries gets {len(copy):,}"
        for key, value in (copy._entries.updated | copy._entries.added).items():
            if difference := declared_difference(table.get(key), value):
                return difference
    return None
