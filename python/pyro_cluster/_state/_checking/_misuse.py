"""Finds the ways in which a call can change something that is never saved.

The call that makes such a change fails. What is found at a start or a load gets a note in the log and in the status,
so that a program always loads the state that it has stored.
"""

from __future__ import annotations

import contextlib
import inspect
from collections.abc import Callable, Container

from .._storing._codec import StateCodec, pickle_with
from .._storing._mutable import MutableRecords
from .._storing._notes import Notes
from .._storing._stored_object import StoredObject
from .._storing._table import TableNumbers
from .._storing._table_entries import EntryCodec, ReadEntry
from .._storing._table_writeback import Writeback
from ._arrays import SharedMemory
from ._caches import Caches
from ._omitted import Found, OmittedAttributes
from ._places import TablePlaces
from ._reads import ReadCheck, Tables
from ._stale import KeptRecords, referred_to_from_outside
from ._unsaved import UnsavedData


class Misuse:
    """The ``Checks`` of one replica."""

    def __init__(self, initial: object, codec: StateCodec, mutable: MutableRecords, notes: Notes) -> None:
        self._codec, self._mutable, self._notes = codec, mutable, notes
        self._class_name = type(initial).__qualname__
        caches = Caches(codec)
        self._reads, self._kept = ReadCheck(codec, caches), KeptRecords(caches)
        self._omitted = OmittedAttributes(initial, codec, mutable, (StoredObject, Misuse))
        self._unsaved = UnsavedData(initial, codec, notes)
        self._places = TablePlaces()
        self._arrays = SharedMemory(codec, notes)
        if codec.has_arrays:  # Calls run on a copy of the initial object, whose arrays are separate already.
            self._arrays.search([initial], pickle_with(initial, None).parts(), refuses=False)

    @property
    def may_have_caches(self) -> bool:
        return self._reads.may_have_caches

    def begin_call(self, obj: object, entries: EntryCodec, method: str, reads: bool) -> None:
        if entries.read_entries:
            self._watch_read_entries(obj, entries)
        self._unsaved.begin_call(method)
        self._kept.begin_call(method)
        if self._omitted.may_exist and not reads:
            self._omitted.begin_write(obj)

    def _check_outside_of_state(self, saved: Callable[[], Container[int]], reads: bool) -> None:
        if problem := self._unsaved.end_call(reads):
            raise TypeError(problem)
        if (changed := self._kept.changed(saved)) is not None:
            raise TypeError(
                f"a method of {self._class_name} has changed a record ({type(changed).__qualname__}) that was kept "
                "from an earlier call, and that is only a copy now: look it up in each call, and do not cache it"
            )

    def check_write(self, obj: object, saved: Writeback) -> None:
        self._kept.remember([value for value in saved.touched if self._mutable.is_record(value)])
        self._check_outside_of_state(lambda: saved.owners.keys() | saved.rest_parts.keys(), reads=False)
        self._places.check()
        if self._omitted.may_exist:
            for name, records in self._omitted.left_by_write(obj, saved).items():
                self._kept.remember(records)  # The rollback may leave them there.
                self._omitted.search_anew()
                raise TypeError(self._in_omitted(name))
        if self._codec.has_arrays:
            self._arrays.check(obj, saved, is_call=True)

    def check_read(self, obj: object, tables: Tables, entries: EntryCodec, method: str) -> None:
        read = self._watch_read_entries(obj, entries)
        self._check_outside_of_state(tuple, reads=True)
        self._reads.check(obj, tables, entries, read, method)

    def _watch_read_entries(self, obj: object, entries: EntryCodec) -> list[ReadEntry]:
        """Watch these copies, in case the application keeps them."""
        read = entries.read_entries.copy()  # A thread may still add one.
        if records := {id(value): value for _, _, value in read if self._mutable.is_record(value)}:
            self._kept.remember(records.values())
            if self._omitted.may_exist:
                self._note(self._omitted.leading_to(obj, records))
        return read

    def undo_call(self) -> None:
        self._unsaved.end_call()

    def retire(self, obj: object, tables: Tables) -> None:
        """Watch the loaded entries, and the records to which something else refers. They are only copies from now on."""
        parts = []
        with contextlib.suppress(Exception):  # the call has left something that cannot be pickled
            parts = [part for _, part in pickle_with(obj, TableNumbers(tables)).parts().values()]
            parts = referred_to_from_outside(parts, obj)
        for table in tables.values():
            parts += [*table._entries.updated.values(), *table._entries.added.values()]
        records = {id(part): part for part in parts if self._mutable.is_record(part) and not inspect.isroutine(part)}
        self._omitted.empty_caches(obj, records)
        self._kept.remember(records.values())

    def check_loaded(self, obj: object, saved: Writeback) -> None:
        if saved.owners and self._omitted.may_exist:
            self._omitted.search_anew()
            found = self._omitted.entries_in(obj, saved)
            self._kept.indexed = [record for records in found.values() for record in records]
            self._note(found)
        if self._codec.has_arrays:
            self._arrays.check(obj, saved, is_call=False)

    def follow(self, obj: object, tables: Tables, saved: Writeback | None) -> None:
        self._reads.follow(obj, tables, saved.rest_pickle if saved else None)
        self._unsaved.follow(obj)
        self._places.follow(obj, tables)
        if saved is None:
            self._kept.indexed = []

    def _note(self, found: Found) -> None:
        for name in found:
            self._notes.add(self._in_omitted(name))

    def _in_omitted(self, name: str) -> str:
        return (
            f"{self._class_name}.{name} is left out of the state, but refers to records in it, and changes through "
            "it would be lost: keep their keys there, or copies"
        )
