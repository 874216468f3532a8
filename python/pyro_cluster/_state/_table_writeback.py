"""The end of a call: pickles the object and the entries that the call has touched, and checks them."""

from __future__ import annotations

import contextlib
import copy
import enum
import functools
import reprlib
from collections.abc import Callable
from typing import Any, NamedTuple

from ._codec import References, StateCodec, describe
from ._graph import attributes, is_mutable
from ._pickling import dumps
from ._table import Table
from ._table_entries import SHAPES, EntryCodec, is_same, key_size, stored_size
from ._table_store import Store

AnyTable = Table[Any, Any]

_VALUES = (type, str, bytes, int, float, tuple, frozenset, enum.Enum)


@functools.cache
def _is_frozen(cls: Any) -> bool:
    """Recognize the frozen classes of dataclasses, msgspec, pydantic and attrs."""
    return bool(
        any(
            getattr(getattr(cls, name, None), "frozen", False) for name in ("__dataclass_params__", "__struct_config__")
        )
        or getattr(cls, "model_config", {}).get("frozen")
        or cls.__setattr__.__name__ == "_frozen_setattrs"
    )


class _Owner(NamedTuple):
    table: AnyTable
    key: object
    parts: dict[int, tuple[int, Any]]  # of its pickle; the references keep the ids unique


class _Copies:
    """The source of a throwaway table on top of another one."""

    reading = False
    load = staticmethod(copy.deepcopy)


class Writeback:
    """Raises TypeError if the state cannot be saved. Nothing is stored before ``store``."""

    def __init__(
        self, obj: object, attached: dict[int, AnyTable], codec: StateCodec, entries: EntryCodec, store: Store
    ) -> None:
        self._object, self._codec, self._entries, self._store = obj, codec, entries, store
        self._numbers = {id(table): number for number, table in attached.items()}
        self._next = max(attached, default=SHAPES) + 1
        self.tables: dict[int, AnyTable] = {}  # those that the object has now
        self.rest, pickled = codec.dump_with(obj, References(self._number, self._open))
        self.sizes: dict[int, int] = {}
        self._owners: dict[int, _Owner] = {}  # of the mutable records in entries, by id
        self._harmless: set[int] = set()
        self._written: dict[int, list[tuple[Any, bytes, bytes]]] = {}  # key, shape and pickle
        for number, table in self.tables.items():
            if number not in attached and table._source is not None:  # it was dropped or rolled back, and returns
                table._entries.added = dict(table.items())
                table._entries.below, table._entries.updated, table._entries.deleted = {}, {}, set()
            self._prepare(number, table, store.sizes[number] if number in attached else 0)
        rest = pickled.parts() if self._owners else {}
        for shared in sorted(self._owners.keys() & rest.keys(), key=lambda identity: rest[identity][0]):
            self._refuse_sharing(self._owners[shared], {shared}, lambda _: "the rest of the object")

    def _number(self, table: AnyTable) -> int:
        if id(table) not in self._numbers:
            self._numbers[id(table)] = self._next
            self._next += 1
        self.tables[self._numbers[id(table)]] = table
        return self._numbers[id(table)]

    def _open(self, number: int) -> AnyTable:
        """Return a table for the load that checks the pickle, whose ``__setstate__`` may use it."""
        view: AnyTable = Table()
        view._attach(self.tables[number], _Copies)
        return view

    def _prepare(self, number: int, table: AnyTable, size: int) -> None:
        changes, stored = table._entries, table._entries.below
        size = 0 if changes.cleared else size - sum(key_size(key) + len(stored[key]) for key in changes.deleted)
        written = []
        for key in changes.deleted:  # it may only be equal to the stored one
            try:
                self._entries.check_key(key)
            except Exception as error:
                raise TypeError(f"cannot delete {self._name(table, key)}: {describe(error)}") from error
        for values in changes.updated, changes.added:
            for key, value in values.items():
                try:
                    pickled = self._entries.pickle(value)
                    if values is changes.added or not is_same(stored[key], pickled.data):
                        self._entries.check_key(key)
                        written.append((key, self._entries.shape_of(pickled.data), pickled.data))
                        size += stored_size(key, pickled.data)
                        size -= 0 if values is changes.added else key_size(key) + len(stored[key])
                except Exception as error:
                    raise TypeError(f"cannot save {self._name(table, key)}: {describe(error)}") from error
                self._claim(_Owner(table, key, pickled.parts()))
        self.sizes[number], self._written[number] = size, written

    def _claim(self, entry: _Owner) -> None:
        records = [identity for identity, (_, part) in entry.parts.items() if self._is_record(part)]
        if shared := self._owners.keys() & records:
            self._refuse_sharing(entry, shared, lambda identity: self._name(*self._owners[identity][:2]))
        self._owners.update(dict.fromkeys(records, entry))

    def _is_record(self, part: object) -> bool:
        """Report whether an object may change. Applications also give mutable classes a hash."""
        cls: Any = type(part)
        if issubclass(cls, _VALUES):
            return False
        return is_mutable(part) or (self._codec.allowed.owns(cls) and not _is_frozen(cls))

    def _refuse_sharing(self, entry: _Owner, shared: set[int], other: Callable[[int], str]) -> None:
        for identity in sorted(shared - self._harmless, key=lambda identity: entry.parts[identity][0]):
            part = entry.parts[identity][1]
            if not self._is_harmless(part, entry):
                raise TypeError(
                    f"cannot save {self._name(entry.table, entry.key)}: it shares a mutable {type(part).__qualname__} "
                    f"with {other(identity)}, and each entry is stored separately. Refer to the record by its key, "
                    "copy it, or make it immutable"
                )
            self._harmless.add(identity)

    def _is_harmless(self, part: object, entry: _Owner) -> bool:
        """Recognize the attributes of a frozen record, and what is pickled by name, like a function or a time zone."""
        for _, holder in entry.parts.values():
            if any(getattr(holder, name, None) is part for name in ("__dict__", "__pydantic_fields_set__")):
                return not self._is_record(holder)
        with contextlib.suppress(Exception):
            return self._codec.unpickle(dumps(part))[0] is part
        return False

    def _name(self, table: AnyTable, key: object) -> str:
        name = next((name for name, value in attributes(self._object).items() if value is table), "<table>")
        return f"{type(self._object).__qualname__}.{name}[{reprlib.repr(key)}]"

    def store(self) -> None:
        """Add the changes to the open delta. The tables forget the entries that they have loaded."""
        store, shapes = self._store, dict.fromkeys(each[1] for written in self._written.values() for each in written)
        prefixes = self._entries.prefixes(shapes) if shapes else {}
        for number, table in self.tables.items():
            changes, is_new = table._entries, number not in store.sizes
            if self._written[number] or changes.deleted or changes.cleared or is_new:
                stored = store.edit(number)
                if changes.cleared:
                    stored.clear()
                for key in changes.deleted:
                    del stored[key]
                for key, shape, pickled in self._written[number]:
                    stored[key] = prefixes[shape] + pickled
            if changes.has_changes() or is_new:
                table._attach(store.read(number), self._entries)
        own = {number: 0 for number in store.sizes if number <= SHAPES} | ({SHAPES: 0} if shapes else {})
        store.update(self.rest, self.sizes | own)
