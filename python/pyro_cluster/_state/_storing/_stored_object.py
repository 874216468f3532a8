"""The object of a replica: runs calls on it, saves it whole or as deltas, and follows the committed state."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any, NoReturn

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

# Saving a dict of this size takes several times as long as a commit: see loadtest/bench/README.md.
_LARGE_STATE = 100 << 10

_INITIAL_TABLE = "this table belongs to the object that was passed to serve, and calls run on a copy: use a proxy"
_REPLACED_TABLE = "this table belongs to a copy of the object that a rollback or a failover has replaced: use self"

Sizes = tuple[int, int, int]
"""Bytes of the object without its entries, of the entries, and their limit."""


class StoredObject:
    """A replica's object and its saved state. Not thread-safe. Saving raises TypeError, and loading ValueError.

    The object is saved after each call that writes. That state is the *savepoint*. A call is rolled back by loading it,
    and the leader commits it.

    All that this server saves has its ``state_version``, since loading may have converted the records. So a state with
    a lower version is handed back as it has arrived, until a call has written: starting, reading and a call that is
    rolled back must not lock the older servers out.
    """

    def __init__(
        self,
        name: str,
        initial: object,
        codec: StateCodec,
        new_checks: Callable[[object, StateCodec, MutableRecords, Notes], Checks],
        max_table_bytes: int,
    ) -> None:
        self.rolled_back = False
        """Whether the latest call was undone."""
        self.leader_commits_reads = False
        """Whether the leader acts on ``needs_commit``."""
        self.needs_commit = False
        """Whether the latest load has drawn random defaults, which must be committed before a read is answered."""
        self._name, self._limit = name, max_table_bytes
        self._codec = codec
        self._mutable = MutableRecords(self._codec)
        self._notes = Notes(name, initial, self._codec)
        self._checks = new_checks(initial, self._codec, self._mutable, self._notes)
        self._object: Any = None  # None while it does not match the store
        self._tables: dict[int, AnyTable] = {}
        self._savepoint = b""
        self._is_as_loaded = False  # the savepoint is still the state that another server may have written
        self._awaits_first_write = False  # the state has arrived with a lower version, and no call has written since
        self._as_arrived: bytes | None = None  # the lower-version state, unless it came as a snapshot and deltas
        self._reset()
        # Even the first member works on a copy, so that it behaves like one that has taken over.
        self._object = self._codec.load(self._codec.dump(initial), check=False)
        self._keep(self._prepare_between_calls(limited=True))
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

    def call(self, run: Callable[[Any], Any], reads: bool, atomic: bool = True, method: str = "a method") -> Any:
        """Run a call, and keep its changes. If it raises, they are rolled back, unless ``atomic`` is false."""
        self.rolled_back = False
        self._make_savepoint()
        try:
            return self._read(run, method) if reads else self._write(run, atomic, method)
        finally:
            self._entries.read_entries = []  # Saving and checking may have loaded some too.

    def rewrite(self) -> dict[str, int]:
        """Rewrite the next entries of the tables, as a call that writes. Return the progress."""
        self._loaded()
        if not self._tables:
            raise ValueError(f"{self._name} has no pc.Table, and needs no rewrite: each write saves all of its records")

        def touch(batch: Batch) -> None:
            self.call(lambda _: [self._tables[number][key] for number, key in batch], reads=False, method="rewrite")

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
        self._checks.begin_call(self._object, self._entries, method, reads=True)
        try:
            return self._run(run, reading=True)
        finally:
            for table in self._tables.values():
                table._entries.updated.clear()
            try:
                self._checks.check_read(self._object, self._tables, self._entries, method)
            except TypeError as problem:
                self._refuse(problem)

    def _write(self, run: Callable[[Any], Any], atomic: bool, method: str) -> Any:
        if self._checks.may_have_caches:  # They may be unfit to be saved, or hold a copy of an entry.
            self._open(self._savepoint, check=False)
        self._checks.begin_call(self._object, self._entries, method, reads=False)
        try:
            result = self._run(run)
        except BaseException:
            if atomic and self._entries.failure is None:
                self._roll_back()
            else:
                self._end_write()
            raise
        self._end_write()
        return result

    def _end_write(self) -> None:
        try:
            if self._entries.failure:  # A method may have caught the error of an entry, after it has changed another.
                raise self._entries.failure
            saved = self._codec.after_call(lambda: self._prepare(limited=True))
            self._checks.check_write(self._object, saved)
        except Exception as problem:  # noqa: BLE001 - whatever the error is, its caller must find nothing changed
            self._refuse(problem)
        self._keep(saved)
        self._end_wait_for_write()

    def _refuse(self, problem: Exception) -> NoReturn:
        self._roll_back()
        raise Pyro5.errors.PyroError(f"the call was rolled back: {problem}") from problem

    def _roll_back(self) -> None:
        self.rolled_back = True
        self._checks.undo_call()
        # Even an object that looks unchanged is replaced, since a task that the call has left behind may yet change it.
        self._open(self._savepoint, check=False)

    def _make_savepoint(self) -> None:
        """Replace another version's state as the savepoint, since each load may give a new field another default."""
        self._loaded()
        if self._is_as_loaded:
            self._is_as_loaded = False
            with contextlib.suppress(TypeError):  # Such an object can still be read, and a write may mend it.
                self._keep(self._prepare_between_calls(limited=False))

    def _prepare_between_calls(self, limited: bool) -> Writeback:
        saved = self._prepare(limited)
        self._checks.check_loaded(self._object, saved)
        return saved

    def _prepare(self, limited: bool) -> Writeback:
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
        self._tables, self._savepoint, self._is_as_loaded = saved.tables, saved.rest, False
        self._checks.follow(self._object, self._tables, saved)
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
        self._make_savepoint()
        return self._store.dump() if self._tables else self._savepoint

    def delta(self, delta_id: bytes, committed: bytes) -> bytes | tuple[bytes, bool, Sizes]:
        """Return the changes since the last delta, and whether they are a snapshot; without tables, the state."""
        self._store.confirm(committed)
        if self._awaits_first_write:
            return self._as_arrived or (self._store.send_nothing(delta_id), False, self.sizes())
        self._make_savepoint()
        if not self._tables:
            self._reset()
            return self._savepoint
        whole = not self._leader_has_snapshot
        self._leader_has_snapshot = True
        return self._store.send(delta_id, whole), whole, self.sizes()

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
        self._object, self._tables = None, {}

    def _retire(self, obj: object, tables: dict[int, AnyTable]) -> None:
        if obj is not None:
            self._checks.retire(obj, tables)
            self._codec.initial.discard(obj)
        _refuse_changes(tables.values(), _REPLACED_TABLE)

    def _open(self, state: bytes, check: bool) -> None:
        """Load the object, whose tables are in the store. ``check`` is false for a savepoint."""
        self._unload()
        latest_table = Table._latest
        tables = dict[int, AnyTable]()

        def open_table(number: int) -> AnyTable:
            tables[number] = Table()
            tables[number]._attach(self._store.read(number), self._entries)
            return tables[number]

        self._object = self._run(lambda _: self._codec.load(state, open_table, check))
        self._tables, self._savepoint, self._is_as_loaded = tables, state, check
        self._checks.follow(self._object, tables, None)
        has_touched_entries = False
        if Table._latest is not latest_table:  # __setstate__ and new attributes may have added entries or tables
            self._codec.is_taking_over = True
            try:
                saved = self._prepare_between_calls(limited=False)
            except TypeError as error:
                self._unload()
                raise self._codec.cannot_load(error) from error
            finally:
                self._codec.is_taking_over = False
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
            saved = self._prepare_between_calls(limited=False)
        except TypeError:
            return False  # A commit would fail, and the read with it.
        if not self._codec.upgrader.writer_loads(saved.rest):
            return False
        self._keep(saved)
        return True


def _refuse_changes(tables: Iterable[AnyTable], reason: str | None) -> None:
    for table in tables:
        table._refusal = reason
