"""Finds changes to records that have outlived their call.

A table loads an entry anew in each call, and a rollback loads the whole object anew. A record that the application has
kept elsewhere is then only a copy, and a change to it would be acknowledged and lost.

Of a table, the check covers whole entries, and not their parts.
"""

from __future__ import annotations

import collections
import gc
import sys
from collections.abc import Callable, Collection, Container, Iterable
from time import perf_counter
from typing import Any

from .._storing._table import AnyTable, Table
from ._budget import Budget
from ._caches import Caches
from ._changes import try_pickle

_WATCHED = 64  # the most records to watch one by one
_WATCHED_BYTES = 4096  # A record with a larger pickle is not watched.


class KeptRecords:
    """Watches the records of recent calls to which the application still refers, as from an ``lru_cache``."""

    def __init__(self, caches: Caches) -> None:
        self._caches = caches
        self._recent: list[Any] = []
        self._kept = collections.deque[tuple[Any, bytes]](maxlen=_WATCHED)
        self._unreferenced = _references([object()])[0]
        self.indexed: list[Any] = []
        """The entries that ``__setstate__`` has put into an index. They may be many, and are watched together."""
        self._budget = Budget()
        self._pickled_index: bytes | None = None
        self._method = ""

    def remember(self, records: Iterable[Any]) -> None:
        self._recent += records
        del self._recent[:-_WATCHED]

    def begin_call(self, method: str) -> None:
        """Drop the records that the application no longer refers to, which are nearly all, and snapshot the rest."""
        self._pickled_index, self._method = None, method
        if self.indexed and self._budget.is_due(method):
            start = perf_counter()
            self._pickled_index = self._pickle(self.indexed)
            self._budget.spend(method, 2 * (perf_counter() - start))

        if not self._recent and not self._kept:
            return
        records = list({id(each): each for each in [record for record, _ in self._kept] + self._recent}.values())
        self._kept.clear()
        self._recent.clear()
        for position, count in enumerate(_references(records)):
            if count > self._unreferenced:
                pickled = self._pickle(records[position])
                if pickled and len(pickled) <= _WATCHED_BYTES:
                    self._kept.append((records[position], pickled))

    def changed(self, saved: Callable[[], Container[int]]) -> Any:
        """Return a record that has changed since ``begin_call`` and does not get saved, or one like it, or None."""
        for record, pickled in self._kept:
            if self._has_changed(record, pickled) and id(record) not in saved():
                return record
        if self._pickled_index and self._has_changed(self.indexed, self._pickled_index):
            stored = saved()
            if not any(id(record) in stored for record in self.indexed):
                self._budget.distrust(self._method)
                return self.indexed[0]
        return None

    def _has_changed(self, value: object, before: bytes) -> bool:
        now = self._pickle(value)
        # If __getstate__ adds a timestamp or a nonce, any two pickles differ.
        return now != before and now == self._pickle(value)

    def _pickle(self, value: object) -> bytes | None:
        return try_pickle(self._caches.pickle, value, {Table: _reduce_table})


def referred_to_from_outside(parts: list[Any], root: object) -> list[Any]:
    """Return the parts of a graph, except its root, whose reference counts show a reference from outside."""
    inside = collections.Counter(map(id, gc.get_referents(*parts)))
    unreferenced = _references([object()])[0]
    counts = _references(parts)
    return [
        part
        for part, count in zip(parts, counts, strict=True)
        if count - inside.get(id(part), 0) > unreferenced and part is not root
    ]


def _references(records: Collection[object]) -> list[int]:
    return list(map(sys.getrefcount, records))


def _reduce_table(table: AnyTable) -> tuple[Any, ...]:
    """Leave out the entries of a large table. To load them all would make each rollback cost as much as a scan."""
    return table.__reduce__() if len(table) <= _WATCHED else (Table, ())
