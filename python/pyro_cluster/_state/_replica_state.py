"""The object of a replica: saves it, whole or as deltas, and follows the committed state."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import Pyro5.errors

from ._allowlist import Allowed
from ._codec import StateCodec
from ._graph import attributes
from ._table import Table
from ._table_entries import EntryCodec
from ._table_store import HEADER, Store
from ._table_writeback import AnyTable, Writeback

log = logging.getLogger("pyro_cluster.serve")

MAX_TABLE_BYTES = 256 << 20
_LARGE_STATE = 1 << 20  # the nodes note the same size

Sizes = tuple[int, int, int]
"""Bytes of the object without its entries, of the entries, and their limit."""


class ReplicaState:
    """Not thread-safe. Saving raises TypeError, and loading ValueError."""

    def __init__(
        self,
        name: str,
        initial: object,
        allow: Iterable[Allowed] = (),
        max_table_bytes: int = MAX_TABLE_BYTES,
        has_atomic: bool = False,
    ) -> None:
        self.rolled_back = False
        """Whether the latest call was undone."""
        self._name, self._limit = name, max_table_bytes
        self._codec = StateCodec(initial, allow)
        self._declared = [name for name, value in attributes(initial).items() if type(value) is Table]
        self._noted: set[str] = set()
        self._object: Any = None  # None while it does not match the store
        self._tables: dict[int, AnyTable] = {}
        self._after_reads = False
        self._reset()
        # Even the first member works on a copy, so that it behaves like one that has taken over.
        self._object = self._codec.load(self._codec.dump(initial))
        self._write_back(limited=True)

    def _reset(self) -> None:
        self._store = Store()
        self._entries = EntryCodec(self._codec, self._store)
        self._leader_has_snapshot = False  # to which the next delta applies

    def call(self, run: Callable[[Any], Any], reads: bool, atomic: bool = False, method: str = "a method") -> Any:
        """Run a call, and write back what it has touched. Unless it is atomic, also if it raises."""
        self.rolled_back = False
        obj, latest, had_tables = self._loaded(), Table._latest, bool(self._tables)
        if had_tables and reads:
            return self._read(run)
        if had_tables and self._after_reads:
            self._end_call(had_tables)  # this call is not to blame for what they have changed
            obj = self._object
        savepoint = self._write_back(limited=True) if atomic and not had_tables else None
        try:
            return run(obj)
        except BaseException:
            if atomic:
                self.rolled_back = True
                self._open(savepoint)
            raise
        finally:
            may_have_tables = had_tables or Table._latest is not latest
            if may_have_tables and not self.rolled_back and (error := self._end_call(had_tables)):
                self.rolled_back = True
                raise Pyro5.errors.PyroError(f"the call was rolled back: {error}") from error

    def notes(self) -> list[str]:
        """Return what the status should say about the object."""
        return sorted(self._noted)

    def close(self) -> None:
        self._noted.clear()

    def _read(self, run: Callable[[Any], Any]) -> Any:
        self._entries.reading = self._after_reads = True
        try:
            return run(self._object)
        finally:
            self._entries.reading = False
            for table in self._tables.values():
                table._entries.updated.clear()

    def _end_call(self, had_tables: bool) -> TypeError | None:
        """Return the error for which the call was rolled back."""
        try:
            self._write_back(limited=True)
        except TypeError as error:
            if had_tables:  # otherwise the object was not saved before the call, and the leader rolls it back
                self._open()
                return error
        return None

    def _write_back(self, limited: bool) -> bytes:
        """Return the object without the entries of its tables."""
        saved = Writeback(self._loaded(), self._tables, self._codec, self._entries, self._store)
        size = sum(saved.sizes.values())
        if limited and size > max(self._limit, sum(self._store.sizes.values())):
            raise TypeError(
                f"the tables of {self._name} would have {size:,} bytes, and max_table_bytes is {self._limit:,}: "
                "delete entries, or raise the limit"
            )
        if saved.tables or self._tables:
            saved.store()
        self._tables, self._after_reads = saved.tables, False
        if len(saved.rest) > _LARGE_STATE:
            self._note(
                "its state has over 1 MiB outside of tables, all saved at each change: keep records in a pc.Table"
            )
        return saved.rest

    def _loaded(self) -> Any:
        if self._object is None:
            raise TypeError("this server has not loaded the state")
        return self._object

    def _note(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            log.warning("%s: %s", self._name, text)

    def sizes(self) -> Sizes:
        return len(self._store.rest), sum(self._store.sizes.values()), self._limit

    def dump(self) -> bytes:
        """Return all of the state."""
        rest = self._write_back(limited=True)
        return self._store.dump() if self._tables else rest

    def delta(self, delta_id: bytes, committed: bytes) -> bytes | tuple[bytes, bool, Sizes]:
        """Return the changes since the last delta, and whether they are a snapshot; without tables, the state."""
        self._store.confirm(committed)
        if self._tables:
            if self._after_reads:
                self._end_call(had_tables=True)
        else:
            rest = self._write_back(limited=True)
            if not self._tables:
                self._reset()
                return rest
        whole, self._leader_has_snapshot = not self._leader_has_snapshot, True
        return self._store.send(delta_id, whole), whole, self.sizes()

    def snapshot(self, committed: bytes) -> tuple[bytes, Iterator[bytes]]:
        """Return the latest state that is known to be committed, and its mark."""
        self._store.confirm(committed)
        return self._store.mark, self._store.snapshot()

    def load(self, state: bytes) -> None:
        """Replace the state by a result of ``dump``. A failure changes nothing."""
        before = vars(self).copy()
        self._object = None
        self._reset()
        try:
            if state.startswith(HEADER):
                self.apply(state, False, b"complete")
                self._store.mark, self._leader_has_snapshot = b"", False
            else:
                self._open(state)
        except BaseException:
            vars(self).update(before)
            raise
        if before["_object"] is not None:
            self._codec.discard(before["_object"])

    def rewind(self, committed: bytes) -> bytes:
        """Roll back to the latest state that is known to be committed, and return its mark. ``apply`` must follow."""
        self._store.confirm(committed)
        self._close()
        self._store.rewind()
        return self._store.mark

    def apply(self, data: bytes, is_snapshot: bool, mark: bytes) -> None:
        """Take the next bytes of the committed state. With a mark they are the last, and the object is loaded."""
        self._close()
        if is_snapshot:
            self._reset()
        try:
            for entries in self._store.apply(data, mark, lambda frame: self._codec.unpickle(frame)[0]):
                self._entries.note_arrival(entries)
            if mark:
                self._entries.check()
        except Exception as error:
            raise self._codec.cannot_load(error) from error
        if mark:
            self._open()
            self._leader_has_snapshot = True

    def _close(self) -> None:
        if self._object is not None:
            self._codec.discard(self._object)
        self._object, self._tables = None, {}

    def _open(self, plain: bytes | None = None) -> None:
        """Load the object from the store, or from a state without tables."""
        self._close()
        latest, tables = Table._latest, dict[int, AnyTable]()

        def open_table(number: int) -> AnyTable:
            tables[number] = Table()
            tables[number]._attach(self._store.read(number), self._entries)
            return tables[number]

        self._entries.pin_defaults()
        self._object = self._codec.load(self._store.rest if plain is None else plain, open_table)
        self._tables = tables
        if Table._latest is not latest:  # __setstate__ and new attributes may have added entries or tables
            try:
                self._write_back(limited=False)
            except TypeError as error:
                self._close()
                raise self._codec.cannot_load(error) from error
        for name in self._declared:
            if isinstance(getattr(self._object, name, None), dict):
                self._note(
                    f"{name} is stored as a dict, and stays one until a method runs self.{name} = pc.Table(self.{name})"
                )
