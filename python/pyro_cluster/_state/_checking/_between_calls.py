"""Finds the entries of tables that a thread or a task has changed between two calls.

Such an entry is only a copy, so the change is lost. The next read fails for it. A write does not, since the thread may
be sending its copy through a proxy, and a write that replaces the stored entry settles the matter.

The check misses a task that keeps only a part of an entry, such as a list in it.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from time import perf_counter
from typing import Any, NamedTuple

from .._storing._codec import StateCodec
from .._storing._table_entries import EntryCodec, ReadEntry
from .._storing._table_writeback import Writeback
from ._budget import Budget
from ._caches import Caches
from ._changes import changed_attribute, try_pickle
from ._reads import Tables, entry_name, is_stored
from ._stale import references

_WATCHED = 16  # the most entries of one write to watch, and the most changes to keep for the next read
_OWN_REFERENCES = 3  # to the value of an entry, from Writeback.touched, Owner.parts and KeptRecords


class _Origin(NamedTuple):
    """The entry of which a record is a copy."""

    key: Any
    stored: bytes
    pickled: bytes
    """What a write has made of the record, or nothing if a thread has loaded it from ``stored``."""


class BetweenCalls:
    """It holds no records, because ``KeptRecords`` counts the references to them, and drops those that are unused."""

    def __init__(self, codec: StateCodec, caches: Caches) -> None:
        self._codec, self._caches = codec, caches
        self._budget = Budget()
        self._unreferenced = references([object()])[0] + _OWN_REFERENCES
        self._origins: dict[int, _Origin] = {}  # by the id of a record that KeptRecords holds
        self._changes: list[tuple[_Origin, str]] = []  # each with the changed attribute

    def note_loaded(self, read: Iterable[ReadEntry]) -> None:
        self._origins.update((id(value), _Origin(key, stored, b"")) for key, stored, value in read)

    def note_stored(self, saved: Writeback) -> None:
        """Watch the entries of a write to which the application still refers, as from a task or a timer."""
        if self._origins:  # The call may have made a kept record a part of the state.
            for identity in self._origins.keys() & (saved.owners.keys() | saved.rest_parts.keys()):
                del self._origins[identity]
        values = saved.touched[-_WATCHED:]
        for position, count in enumerate(references(values)):
            if count > self._unreferenced and (owner := saved.owners.get(identity := id(values[position]))):
                self._origins[identity] = _Origin(owner.key, owner.table._entries.below[owner.key], owner.pickled)

    def keep_only(self, records: Callable[[], Iterable[Any]]) -> None:
        if self._origins:
            self._origins = {id(each): self._origins[id(each)] for each in records() if id(each) in self._origins}

    def search(self, records: Callable[[], Iterable[Any]], entries: EntryCodec, method: str) -> None:
        """Compare the watched records with what they were copied from."""
        if not self._origins or not self._budget.is_due(method):
            return
        start = perf_counter()
        for record in records():
            origin = self._origins.get(id(record))
            if origin and (name := self._changed_attribute(record, origin, entries)) is not None:
                self._changes = [*self._changes, (origin, name)][-_WATCHED:]
                del self._origins[id(record)]
        self._budget.spend(method, perf_counter() - start)

    def _changed_attribute(self, record: object, origin: _Origin, entries: EntryCodec) -> str | None:
        before = origin.pickled or origin.stored
        if is_stored(record, before):
            return None
        pickle_bare = functools.partial(self._caches.pickle, others={})
        if (bare := try_pickle(pickle_bare, record)) and before.endswith(bare):
            return None

        def load() -> Any:
            return self._codec.unpickle(origin.pickled).value if origin.pickled else entries.upgrader.decode(before)

        return changed_attribute(record, load, pickle_bare, self._codec.unpickle)

    def check_read(self, obj: object, tables: Tables) -> None:
        """Raise TypeError for a change whose entry no call has replaced since."""
        while self._changes:
            (key, stored, _), name = self._changes.pop()
            if any(key in (below := table._entries.below) and below[key] == stored for table in tables.values()):
                self._changes.clear()
                raise TypeError(
                    f"a thread or a task has changed {entry_name(obj, key, stored)}{name} between two calls, and that "
                    "change is lost: let it call a method through a proxy. If the change is only for its own use, "
                    "make it on a copy"
                )
