"""The mapping that a replicated object saves entry by entry."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import ItemsView, Iterable, Iterator, KeysView, Mapping, MutableMapping, ValuesView
from itertools import chain, filterfalse, tee
from typing import Any, ClassVar, Protocol, TypeVar, final

from ._overlay import Overlay

K = TypeVar("K")
V = TypeVar("V")

_MAX_REPR = 20  # entries
_END = object()
_NO_LOCK = contextlib.nullcontext()


class Source(Protocol):
    """Turns a table's stored entries into values."""

    # No call begins or ends while a thread holds the lock, so the thread's changes cannot land in a later call.
    lock: contextlib.AbstractContextManager[object]
    call: object | None  # stands for the running call, or for the __setstate__ of the served object
    reading: bool  # a read-only call is running
    refusal: str | None  # why no table may be changed now

    def load(self, key: Any, stored: Any) -> Any: ...


@final
class Table(MutableMapping[K, V]):
    """A dict for a replicated object with many records: a call loads and commits only the entries that it touches.

    A table is a mutable mapping in insertion order. Make it an attribute of your class, since it cannot be subclassed.
    Outside a server it works like a dict, and a caller receives it as one.

    You may change an entry in place. Each entry is saved separately at the end of the call, so it must not share a
    mutable record with another entry, or with the rest of the object. A record is valid for one call, because the next
    call loads another copy. So refer to records by their keys.

    Keys are `str`, `bytes`, `int`, `None`, `UUID`, `date`, `datetime`, and plain tuples of these. A value cannot
    contain another table. In a server, adding, replacing or deleting an entry raises `TypeError` in a `read_only`
    method and while no call runs. A value that is read while no call runs is a copy, which is never saved.
    `docs/guide/state.md#tables` is the guide.

    A background thread may read a table, but it can see a call's changes before they are committed, and its loop raises
    `RuntimeError` if a call adds or deletes a key. The served object's `__setstate__` runs after each write, so do not
    scan a table there.

    Args:
        entries: The first entries, as a mapping or as pairs of a key and a value. By default the table is empty.

    Example:
        ```python
        class Bank:
            def __init__(self) -> None:
                self.accounts: pc.Table[str, Account] = pc.Table()

            def deposit(self, name: str, amount: int) -> None:
                self.accounts[name].balance += amount  # commits only this entry

        pc.serve("bank", Bank(), replicated=True)
        ```
    """

    __module__ = "pyro_cluster"  # stored states have this name
    __slots__ = ("_entries", "_first", "_last", "_lock", "_refusal", "_source", "_unread", "_version")

    _latest: ClassVar[object] = None  # replaced by a new object whenever a table is created

    def __init__(self, entries: Mapping[K, V] | Iterable[tuple[K, V]] = (), /) -> None:
        Table._latest = object()
        self._version = 0  # counts changes of the keys, so that iterators can detect them
        self._attach({}, None)
        self._entries.added.update(entries)

    def __init_subclass__(cls) -> None:
        raise TypeError("Table cannot be subclassed: make it an attribute of your class")

    @staticmethod
    def _numbered(number: int) -> Table[Any, Any]:
        """The name by which a state refers to a table that is stored apart. The state's codec stands in for it."""
        raise TypeError(f"table {number} is not in this state")

    def _attach(self, stored: Any, source: Source | None) -> None:
        """Forget all loaded and changed entries, and read from ``stored``."""
        self._entries = Overlay(stored)  # ``updated`` has every entry that was loaded
        self._unread: set[K] = set()  # the stored keys that were assigned without being loaded
        self._source = source
        self._lock = _NO_LOCK if source is None else source.lock
        self._refusal: str | None = None  # why this table may no longer be changed
        # The stored keys without those that were deleted at either end, so that a queue drains in linear time.
        self._first: Iterator[K] | None = None
        self._last: Iterator[K] | None = None

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: object) -> bool:
        return key in self._entries

    def __getitem__(self, key: K) -> V:
        return self._get(key, keep=True)

    def _get(self, key: K, keep: bool) -> V:
        value: V
        source = self._source
        if source is None:
            value = self._entries[key]
            return value

        with self._lock:
            call, entries = source.call, self._entries
            value, is_loaded = entries.find(key)
        if is_loaded:
            # Outside a call the value is a copy. Otherwise a timer's change would be committed with the next call.
            return copy.deepcopy(value) if call is None else value

        # Loading runs the application's code, which may wait for other threads, so it does not hold the lock.
        value = source.load(key, value)
        if keep and call is not None:
            with self._lock:
                # Meanwhile the call may have ended, or another thread may have loaded, replaced or deleted the entry.
                if source.call is call and key in entries:
                    value = entries.set_if_unchanged(key, value)
        return value

    def __setitem__(self, key: K, value: V) -> None:
        with self._lock:
            self._check_writable()
            entries = self._entries
            if key not in entries.updated:
                if key not in entries:
                    self._version += 1
                elif key not in entries.added:
                    self._unread.add(key)
            entries[key] = value

    def __delitem__(self, key: K) -> None:
        with self._lock:
            self._check_writable()
            del self._entries[key]
            self._version += 1

    def clear(self) -> None:
        """Remove all entries, without loading them.

        Raises:
            TypeError: The table may not be changed now, as in a `read_only` method.
        """
        with self._lock:
            self._check_writable()
            self._entries.clear()
            self._first = self._last = None
            self._version += 1

    def popitem(self) -> tuple[K, V]:
        """Remove the entry that was added last.

        Returns:
            The key and the value of that entry.

        Raises:
            KeyError: The table is empty.
            TypeError: The table may not be changed now, as in a `read_only` method.
        """
        with self._lock:
            self._check_writable()
            entries = self._entries
            if not entries:
                raise KeyError("popitem(): the table is empty")
            if entries.added:
                self._version += 1
                return entries.added.popitem()
            self._last = self._last or reversed(entries.below)
            key = next(key for key in self._last if key not in entries.deleted)
        return key, self.pop(key)

    def _check_writable(self) -> None:
        refusal = self._refusal or (self._source and self._source.refusal)
        if refusal:
            raise TypeError(refusal)

    def __iter__(self) -> Iterator[K]:
        with self._lock:
            is_in_call = self._source is not None and self._source.call is not None
            if is_in_call and self._entries.deleted:
                return self._checked(self._keys_after_deletions(), self._version)
            return self._checked(iter(self._entries), self._version)

    def _keys_after_deletions(self) -> Iterator[K]:
        entries = self._entries
        is_deleted = entries.deleted.__contains__
        rest = self._first or iter(entries.below)
        while True:
            rest, ahead = tee(rest)
            if not is_deleted(next(ahead, _END)):
                break
            rest = ahead
        self._first, keys = tee(rest)
        return chain(filterfalse(is_deleted, keys), entries.added)

    def __reversed__(self) -> Iterator[K]:
        return self._checked(reversed(self._entries), self._version)

    def _checked(self, keys: Iterator[K], version: int) -> Iterator[K]:
        while self._version == version:
            try:
                yield next(keys)
            except StopIteration:
                return
        raise RuntimeError("table keys changed during iteration")

    def _scan(self, keys: Iterable[K], keep: bool = True) -> Iterator[tuple[K, V]]:
        """Iterate over entries. A read-only call writes nothing back, so it does not keep them in memory."""
        keep = keep and not (self._source is not None and self._source.reading)
        return ((key, self._get(key, keep)) for key in keys)

    def copy(self) -> Table[K, V]:
        """Make a shallow copy, which loads all entries.

        Returns:
            A new table that shares its records with this one.
        """
        return Table(self)

    def __or__(self, other: Mapping[K, V]) -> Table[K, V]:
        return self.copy().__ior__(other)

    def __ior__(self, other: Mapping[K, V]) -> Table[K, V]:
        self.update(other)
        return self

    def keys(self) -> KeysView[K]:
        """View the keys in insertion order. This loads no entry.

        Returns:
            A view like that of a dict, which also supports `reversed`.
        """
        return _Keys(self)

    def items(self) -> ItemsView[K, V]:
        """View the keys with their values, in insertion order.

        Iterating loads each entry. A `read_only` method does that in constant memory. Any other call holds the entries
        that it has reached until it ends.

        Returns:
            A view like that of a dict, which also supports `reversed`.
        """
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """View the values in insertion order.

        Iterating loads each entry. A `read_only` method does that in constant memory. Any other call holds the entries
        that it has reached until it ends.

        Returns:
            A view like that of a dict, which also supports `reversed`.
        """
        return _Values(self)

    def __reduce__(self) -> tuple[Any, ...]:
        return Table, (), None, None, iter(self.items())

    def __repr__(self) -> str:
        return f"Table({dict(self)!r})" if len(self) <= _MAX_REPR else f"<Table of {len(self):,} entries>"


Table._numbered.__module__ = Table.__module__


AnyTable = Table[Any, Any]


class TableNumbers:
    """Lets the pickle of an object refer to its tables by number, in place of containing their entries."""

    def __init__(self, attached: Mapping[int, AnyTable]) -> None:
        self._numbers = {id(table): number for number, table in attached.items()}
        self._next = max(attached, default=0) + 1  # the numbers below 1 are for the package's own tables
        self.copies: list[tuple[AnyTable, AnyTable]] = []
        """Pairs of an original table and the copy that ``open_copy`` has made of it."""
        self.found: dict[int, AnyTable] = {}
        """The tables that were pickled."""

    def reduce(self, table: AnyTable) -> tuple[Any, ...]:
        if id(table) not in self._numbers:
            self._numbers[id(table)] = self._next
            self._next += 1
        number = self._numbers[id(table)]
        self.found.setdefault(number, table)
        return Table._numbered, (number,)

    def open_copy(self, number: int) -> AnyTable:
        """Return a table for a trial load, whose ``__setstate__`` may use it, and even change it."""
        table: AnyTable = Table()
        table._attach(self.found[number], _Copies())
        self._numbers[id(table)] = number
        self.copies.append((self.found[number], table))
        return table

    def for_trial(self) -> TableNumbers:
        """Return a separate numbering for trial copies, so that their new tables are not added to the object's."""
        trial = TableNumbers(self.found)
        trial.found = dict(self.found)
        return trial


class _Copies:
    """The source of a throwaway table on top of another one."""

    lock: contextlib.AbstractContextManager[object] = _NO_LOCK
    call: object | None = object()
    reading = False
    refusal: str | None = None

    def load(self, key: Any, stored: Any) -> Any:
        return copy.deepcopy(stored)


class _Keys(KeysView[K]):
    __slots__ = ()
    _mapping: Table[K, Any]

    def __reversed__(self) -> Iterator[K]:
        return reversed(self._mapping)


class _Items(ItemsView[K, V]):
    __slots__ = ()
    _mapping: Table[K, V]

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return self._mapping._scan(self._mapping)

    def __reversed__(self) -> Iterator[tuple[K, V]]:
        return self._mapping._scan(reversed(self._mapping))


class _Values(ValuesView[V]):
    __slots__ = ()
    _mapping: Table[Any, V]

    def __iter__(self) -> Iterator[V]:
        return (value for _, value in self._mapping._scan(self._mapping))

    def __reversed__(self) -> Iterator[V]:
        return (value for _, value in self._mapping._scan(reversed(self._mapping)))
