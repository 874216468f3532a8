"""The object of a replica: runs calls on it, saves it whole or as deltas, and follows the committed state."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

import Pyro5.errors

from ._codec import StateCodec, pickle_with
from ._hooks import Checks
from ._mutable import MutableRecords
from ._notes import Notes
from ._table import AnyTable, Table, TableNumbers
from ._table_entries import EntryCodec
from ._table_rewrite import Batch, Rewrite
from ._table_store import HEADER, Store
from ._table_writeback import Writeback

# Saving a dict of this size takes several times as long as a commit: see docs/performance.md#atomic-calls.
_LARGE_STATE = 100 << 10

_INITIAL_TABLE = "this table belongs to the object that was passed to serve, and calls run on a copy: use a proxy"
_REPLACED_TABLE = "this table belongs to a copy of the object that a rollback or a failover has replaced: use self"

Sizes = tuple[int, int, int]
"""Bytes of the object without its entries, of the entries, and their limit."""


class StoredObject:
    """A replica's object and its saved state. Not thread-safe. Saving raises TypeError, and loading ValueError.

    An object with tables is saved after each call, and so is any object after an atomic call. That state is the
    *savepoint*, and a call is rolled back by loading it. Other calls are saved only when the leader asks for the state
    of their batch. If that fails, the leader rolls the batch back.

    All that this server saves has its ``state_version``, since loading may have converted the records. So a state with
    a lower version is handed back as it has arrived, until a call has written: starting, reading and a call that is
    rolled back must not lock the older servers out.
    """

    def __init__(
        self,
        name: str,
        initial: object,
        codec: StateCodec,
        new_checks: Callable[[object, StateCodec, MutableRecords, Notes, bool], Checks],
        max_table_bytes: int,
        has_atomic: bool,
    ) -> None:
        self.rolled_back = False
        """Whether the latest call was undone."""
        self.leader_commits_reads = False
        """Whether the leader acts on ``needs_commit``."""
        self.needs_commit = False
        """Whether the latest load has drawn random defaults, which must be committed before a read is answered.

        Until a call writes, the state is then the savepoint. A cache that a read fills may be unfit to be committed.
        """
        self._name, self._limit = name, max_table_bytes
        self._has_atomic = has_atomic
        self._codec = codec
        self._mutable = MutableRecords(self._codec)
        self._notes = Notes(name, initial, self._codec)
        self._checks = new_checks(initial, self._codec, self._mutable, self._notes, has_atomic)
        self._object: Any = None  # None while it does not match the store
        self._tables: dict[int, AnyTable] = {}
        self._savepoint: bytes | None = None  # None if a call may have changed the object since it was saved
        self._after_reads = False
        # The error of a failed save. It must reach the leader, even if later calls make the object savable again.
        self._unsavable: TypeError | None = None
        self._awaits_first_write = False  # the state has arrived with a lower version, and no call has written since
        self._as_arrived: bytes | None = None  # the lower-version state, unless it came as a snapshot and deltas
        self._reset()
        # Even the first member works on a copy, so that it behaves like one that has taken over.
        self._object = self._codec.load(self._codec.dump(initial), check=False)
        self._save()
        self._notes.follow(self._object)

        initial_tables = TableNumbers({})
        pickle_with(initial, initial_tables)
        self._initial_tables = list(initial_tables.found.values())
        _refuse_changes(self._initial_tables, _INITIAL_TABLE)

    def close(self) -> None:
        """Give the initial object back to the application."""
        _refuse_changes(self._initial_tables, None)

    def _reset(self) -> None:
        self._store = Store()
        self._entries = EntryCodec(self._codec, self._store)
        self._rewrite = Rewrite(self._store, self._entries)
        self._leader_has_snapshot = False  # whether the leader has a base for the next delta

    def notes(self) -> list[str]:
        """Return what the status should say about the object. Any thread may call this."""
        return self._notes.all()

    def call(self, run: Callable[[Any], Any], reads: bool, atomic: bool = False, method: str = "a method") -> Any:
        """Run a call, and keep its changes. If it raises, they are rolled back if it is ``atomic``."""
        self.rolled_back = False
        self._loaded()
        try:
            if reads:
                return self._read(run, method)
            if atomic or self._tables:
                return self._write(run, atomic)
            return self._write_unsaved(run)
        finally:
            has_written = not reads and not self.rolled_back
            if has_written:
                self._end_wait_for_write()
            self._checks.check_class_attributes()

    def rewrite(self) -> dict[str, int]:
        """Rewrite the next entries of the tables, as a call that writes. Return the progress."""
        self._loaded()
        if not self._tables:
            raise ValueError(f"{self._name} has no pc.Table, and needs no rewrite: each write saves all of its records")

        def touch(batch: Batch) -> None:
            self.call(lambda _: [self._tables[number][key] for number, key in batch], reads=False, atomic=True)

        return self._rewrite.step(touch)

    def _end_wait_for_write(self) -> None:
        self._awaits_first_write, self._as_arrived = False, None
        self.needs_commit = False
        self._notes.set_uncommitted([])

    def _run(self, run: Callable[[Any], Any], reading: bool = False) -> Any:
        self._entries.begin(reading)
        try:
            return run(self._object)
        finally:
            self._entries.end()

    def _read(self, run: Callable[[Any], Any], method: str) -> Any:
        self._after_reads = True
        try:
            with self._checks.around_read(self._object, self._tables, method):
                return self._run(run, reading=True)
        finally:
            for table in self._tables.values():
                table._entries.updated.clear()
            read_entries = list(self._entries.read_entries)  # another thread may still add one
            self._entries.read_entries.clear()
            self._checks.check_read(self._object, read_entries)

    def _write_unsaved(self, run: Callable[[Any], Any]) -> Any:
        self._savepoint = None
        latest_table = Table._latest
        try:
            return self._run(run)
        finally:
            may_have_table = Table._latest is not latest_table
            if may_have_table:
                try:
                    self._save()
                except TypeError:
                    pass  # it fails again when the leader asks for the state

    def _write(self, run: Callable[[Any], Any], atomic: bool) -> Any:
        self._make_savepoint()
        self._checks.begin_write()
        try:
            result = self._run(run)
        except BaseException:
            if atomic and self._entries.failure is None:
                self._roll_back()
            else:
                self._end_call(atomic)
            raise
        self._end_call(atomic)
        return result

    def _make_savepoint(self) -> None:
        """Save the changes of earlier calls, so that the next call neither fails for them nor rolls them back."""
        if self._tables:
            self._save_after_reads()
        elif self._savepoint is None:
            try:
                self._save()
            except TypeError as error:
                self._unsavable = error  # the leader will run the calls of the batch again, one by one
                raise

    def _save_after_reads(self) -> None:
        """Save what read-only calls have changed. An object with atomic calls discards it.

        A read may have put a record of a table into an attribute, where a later change to it would miss the table.
        """
        if not self._after_reads:
            return
        try:
            saved = self._prepare(limited=True)
        except TypeError:
            saved = None
        if saved is None or (self._has_atomic and saved.rest != self._savepoint):
            self._open(self._savepoint, check=False)
            return
        self._checks.check_saved(self._object, saved, atomic=False)
        self._keep(saved)

    def _end_call(self, atomic: bool) -> None:
        # A method may have caught the error of an entry, after it has changed another one.
        problem: Exception | None = self._entries.failure
        if problem is None:
            try:
                saved = self._prepare(limited=True)
                self._checks.check_write(self._object, saved, atomic)
            except Exception as error:  # noqa: BLE001 - whatever the error is, its caller must find nothing changed
                problem = error
            else:
                self._keep(saved)
                return
        self._roll_back()
        raise Pyro5.errors.PyroError(f"the call was rolled back: {problem}") from problem

    def _roll_back(self) -> None:
        self.rolled_back = True
        self._checks.before_rollback(self._object, self._tables)
        self._open(self._savepoint, check=False)

    def _save(self) -> bytes:
        """Save the object between calls, and return it without the entries of its tables."""
        saved = self._prepare(limited=True)
        self._checks.check_saved(self._object, saved, atomic=False)
        self._keep(saved)
        return saved.rest

    def _prepare(self, limited: bool) -> Writeback:
        if self._unsavable is not None:
            raise TypeError(*self._unsavable.args)
        saved = Writeback(self._loaded(), self._tables, self._codec, self._entries, self._store, self._mutable)
        size = sum(saved.sizes.values())
        if limited and size > self._limit and size > sum(self._store.sizes.values()):
            raise TypeError(
                f"the tables of {self._name} would have {size:,} bytes, and max_table_bytes is {self._limit:,}: "
                "delete entries, or raise the limit"
            )
        return saved

    def _keep(self, saved: Writeback) -> None:
        if saved.tables or self._tables:
            saved.store()
        has_other_tables = saved.tables.keys() != self._tables.keys()
        self._tables, self._savepoint, self._after_reads = saved.tables, saved.rest, False
        self._checks.follow_tables(self._object, self._tables)
        if has_other_tables or self._notes.are_outdated:
            self._notes.follow(self._object)
        if len(saved.rest) > _LARGE_STATE:
            self._notes.log(
                "its state has over 100 KiB outside of tables, all saved at each change: keep records in a pc.Table"
            )

    @property
    def is_loaded(self) -> bool:
        return self._object is not None

    @property
    def loaded_object(self) -> Any:
        """The object itself, for a replica that runs no calls."""
        return self._loaded()

    def _loaded(self) -> Any:
        if self._object is None:
            raise TypeError("this server has not loaded the state")
        return self._object

    def sizes(self) -> Sizes:
        return len(self._store.rest), sum(self._store.sizes.values()), self._limit

    def dump(self) -> bytes:
        """Return all of the state."""
        if self._awaits_first_write:
            return self._as_arrived or b"".join(self._store.snapshot())
        rest = self._savepoint if self.needs_commit and self._savepoint else self._save()
        return self._store.dump() if self._tables else rest

    def delta(self, delta_id: bytes, committed: bytes) -> bytes | tuple[bytes, bool, Sizes]:
        """Return the changes since the last delta, and whether they are a snapshot; without tables, the state."""
        self._store.confirm(committed)
        if self._awaits_first_write:
            return self._as_arrived or (self._store.send_nothing(delta_id), False, self.sizes())
        if not self.needs_commit:
            self._save_batch()
        if not self._tables:
            assert self._savepoint is not None
            self._reset()
            return self._savepoint
        whole = not self._leader_has_snapshot
        self._leader_has_snapshot = True
        return self._store.send(delta_id, whole), whole, self.sizes()

    def _save_batch(self) -> None:
        if self._tables:
            self._save_after_reads()
        elif self._savepoint is None or self._after_reads:
            self._save()

    def snapshot(self, committed: bytes) -> tuple[bytes, Iterator[bytes]]:
        """Return the latest state that is known to be committed, and its mark."""
        self._store.confirm(committed)
        return self._store.mark, self._store.snapshot()

    def load(self, state: bytes) -> None:
        """Replace the state by a result of ``dump``. A failure changes nothing."""
        before = vars(self).copy()
        self._object, self._tables = None, {}
        self._reset()
        try:
            if state.startswith(HEADER):
                self.apply(state, False, b"complete")
                self._store.mark, self._leader_has_snapshot = b"", False
            else:
                self._open(state, check=True)
                self._awaits_first_write = self._codec.version_of(state) < self._codec.version
            self._as_arrived = state if self._awaits_first_write else None
        except BaseException:
            vars(self).update(before)
            raise
        self._retire(before["_object"], before["_tables"])

    def rewind(self, committed: bytes) -> bytes:
        """Roll back to the latest state that is known to be committed, and return its mark. ``apply`` must follow."""
        self._store.confirm(committed)
        self._unload()
        self._end_wait_for_write()
        self._store.rewind()
        return self._store.mark

    def apply(self, data: bytes, is_snapshot: bool, mark: bytes) -> None:
        """Take the next bytes of the committed state. With a mark they are the last, and the object is loaded."""
        self._unload()
        self._end_wait_for_write()
        if is_snapshot:
            self._reset()
        try:
            for table, entries in self._store.apply(data, mark, lambda frame: self._codec.unpickle(frame).value):
                self._entries.upgrader.note_arrival(table, entries)
        except Exception as error:
            raise self._codec.cannot_load(error) from error
        if mark:
            self._open_store()

    def _open_store(self) -> None:
        # Check the state_version first, because its error is more helpful than the refusal of an entry.
        version = self._codec.version_of(self._store.rest)
        self._entries.schemas.reload()
        try:
            self._entries.upgrader.check_arrivals()
        except Exception as error:
            raise self._codec.cannot_load(error) from error
        self._open(self._store.rest, check=True)
        self._leader_has_snapshot = True
        self._awaits_first_write = version < self._codec.version

    def _unload(self) -> None:
        self._retire(self._object, self._tables)
        self._object, self._tables, self._savepoint, self._unsavable = None, {}, None, None

    def _retire(self, obj: object, tables: dict[int, AnyTable]) -> None:
        if obj is not None:
            self._codec.initial.discard(obj)
        _refuse_changes(tables.values(), _REPLACED_TABLE)

    def _open(self, state: bytes | None, check: bool) -> None:
        """Load the object, whose tables are in the store. ``check`` is false for a savepoint."""
        assert state is not None
        self._unload()
        latest_table = Table._latest
        tables = dict[int, AnyTable]()

        def open_table(number: int) -> AnyTable:
            tables[number] = Table()
            tables[number]._attach(self._store.read(number), self._entries)
            return tables[number]

        self._object = self._run(lambda _: self._codec.load(state, open_table, check))
        self._tables, self._after_reads = tables, False
        # Another version's state is no savepoint: each load of it may give a new field another default.
        self._savepoint = None if check else state
        has_touched_entries = False
        if Table._latest is not latest_table:  # __setstate__ and new attributes may have added entries or tables
            self._codec.is_taking_over = True
            try:
                saved = self._prepare(limited=False)
            except TypeError as error:
                self._unload()
                raise self._codec.cannot_load(error) from error
            finally:
                self._codec.is_taking_over = False
            self._checks.check_loaded(self._object, saved)
            self._keep(saved)
            has_touched_entries = bool(saved.touched)
        if check:
            self._settle_random_defaults(state, has_touched_entries)
        self._notes.follow(self._object)

    def _settle_random_defaults(self, state: bytes, has_touched_entries: bool) -> None:
        """Ask for a commit of new random defaults, or give a note if that might shut the previous version out."""
        fields = self._codec.upgrader.random_defaults()
        may_commit = bool(fields) and self.leader_commits_reads and not has_touched_entries
        self.needs_commit = may_commit and self._save_upgraded(state)
        self._notes.set_uncommitted([] if self.needs_commit else fields)

    def _save_upgraded(self, state: bytes) -> bool:
        """Make the loaded object the savepoint if the writer of ``state`` would load that, and report whether it is."""
        if self._codec.version_of(state) < self._codec.version or self._entries.upgrader.adds_classes():
            return False
        try:
            saved = self._prepare(limited=False)
        except TypeError:
            return False  # A commit would fail, and the read with it.
        if not self._codec.upgrader.writer_loads(saved.rest):
            return False
        self._keep(saved)
        return True


def _refuse_changes(tables: Iterable[AnyTable], reason: str | None) -> None:
    for table in tables:
        table._refusal = reason
