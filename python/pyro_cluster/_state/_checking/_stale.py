"""Finds references that outlive a call.

A table loads an entry anew in each call, and a rollback loads the whole object anew. A record that the application has
kept elsewhere is then only a copy, and a change to it would be acknowledged and lost.
"""

from __future__ import annotations

import asyncio
import collections
import gc
import itertools
import sys
import threading
from collections.abc import Callable, Collection, Container, Iterable
from typing import Any

from .._storing._graph import GLOBAL, attributes, is_scalar, walk
from .._storing._pickling import Pickle, reducers
from .._storing._table import AnyTable, Table
from .._upgrading._classes import examine

_WATCHED = 64  # the most records to watch
_WATCHED_BYTES = 4096  # A record with a larger pickle is not watched.
_STEPS_PER_CALL = 200  # references that are followed from an attribute, on average

# These lead to whatever a thread has worked on last, such as the result of the call.
_BARRIERS = (*GLOBAL, asyncio.AbstractEventLoop, threading.Thread)


class OmittedAttributes:
    """Looks for records in the attributes that ``__getstate__`` leaves out, such as an index.

    ``own`` are this package's classes that hold records. A connection may lead to them, so the search stops there.
    """

    def __init__(self, served: type, own: tuple[type, ...]) -> None:
        self.may_exist = examine(served).chooses_state
        self._barriers = (*_BARRIERS, *own)
        self._rests: dict[str, int] = {}  # calls until a large attribute is searched again
        self._found: dict[str, dict[int, Any]] = {}  # some of the records that each attribute was left with

    def of(self, obj: Any) -> dict[str, Any]:
        """Return the attributes that are not saved as they are, and that may lead to a record."""
        state = obj.__getstate__() if hasattr(obj, "__getstate__") else None
        saved = state if isinstance(state, dict) else {}
        return {
            name: value
            for name, value in attributes(obj).items()
            if not is_scalar(value) and saved.get(name) is not value
        }

    def search(
        self, obj: object, name: str, value: object, is_record: Callable[[int], bool], insist: bool = False
    ) -> dict[int, Any]:
        """Return the records to which an attribute leads, including those that ``keep`` has got for it.

        An attribute that leads to very many objects is not searched in each call, unless the caller insists.
        """
        if self._rests.get(name, 0) > 0 and not insist:
            self._rests[name] -= 1
            return {}
        known = self._found.get(name, {})
        reached, steps = walk(value, {id(obj)}, self._barriers)
        records = {identity: part for identity, part in reached.items() if identity in known or is_record(identity)}
        is_new_find = bool(records) and not known
        self._rests[name] = 0 if is_new_find else steps // _STEPS_PER_CALL
        if not records:
            self._found.pop(name, None)
        return records

    def has_records(self, name: str) -> bool:
        return name in self._found

    def keep(self, name: str, records: dict[int, Any]) -> None:
        """Note that an attribute goes on holding records."""
        self._found[name] = dict(itertools.islice(records.items(), _WATCHED))

    def search_anew(self) -> None:
        self._rests.clear()


class KeptRecords:
    """Watches the records of recent calls to which the application still refers, as from an ``lru_cache``."""

    def __init__(self) -> None:
        self._recent: list[Any] = []
        self._kept = collections.deque[tuple[Any, bytes]](maxlen=_WATCHED)
        self._unreferenced = _references([object()])[0]

    def remember(self, records: Iterable[Any]) -> None:
        self._recent += records
        del self._recent[:-_WATCHED]

    def begin_call(self) -> None:
        """Drop the records that the application no longer refers to, which are nearly all, and snapshot the rest."""
        records = list({id(each): each for each in [record for record, _ in self._kept] + self._recent}.values())
        self._kept.clear()
        self._recent.clear()
        for position, count in enumerate(_references(records)):
            if count > self._unreferenced:
                pickled = _pickle(records[position])
                is_small = 0 < len(pickled) <= _WATCHED_BYTES
                # A record whose __getstate__ adds a timestamp or a nonce would seem changed by every call.
                if is_small and pickled == _pickle(records[position]):
                    self._kept.append((records[position], pickled))

    def changed(self, saved: Callable[[], Container[int]]) -> list[Any]:
        """Return the records that have changed since ``begin_call``, unless they are among those that get saved."""
        changed = [record for record, pickled in self._kept if _pickle(record) != pickled]
        return [record for record in changed if id(record) not in saved()]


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


def _pickle(record: object) -> bytes:
    try:
        return Pickle(record, reducers({Table: _reduce_table})).data
    except Exception:  # noqa: BLE001 - the application has put something into its copy
        return b""


def _reduce_table(table: AnyTable) -> tuple[Any, ...]:
    """Leave out the entries of a large table. To load them all would make each rollback cost as much as a scan."""
    return table.__reduce__() if len(table) <= _WATCHED else (Table, ())
