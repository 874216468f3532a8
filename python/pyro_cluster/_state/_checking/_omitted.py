"""Looks for records in the attributes that ``__getstate__`` leaves out, such as an index."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Container
from concurrent.futures import Executor, Future
from queue import Queue, SimpleQueue
from typing import Any

from .._storing._codec import StateCodec
from .._storing._graph import GLOBAL, attributes, is_scalar, walk
from .._storing._mutable import MutableRecords
from .._storing._table_writeback import Writeback
from .._upgrading._classes import examine

_STEPS_PER_CALL = 200  # references that are followed from an attribute, on average

# These lead to whatever a thread works on, such as the result of the call.
_BARRIERS = (*GLOBAL, asyncio.AbstractEventLoop, threading.Thread, Executor, Future, Queue, SimpleQueue, asyncio.Queue)

Found = dict[str, list[Any]]
"""Records, by the attribute that leads to them."""


class OmittedAttributes:
    """``own`` are this package's classes that hold records. A connection may lead to them, so a search stops there."""

    def __init__(self, initial: object, codec: StateCodec, mutable: MutableRecords, own: tuple[type, ...]) -> None:
        served: type = type(initial)
        self.may_exist = examine(served).chooses_state
        self._mutable, self._barriers = mutable, (*_BARRIERS, *own)
        local = {name: value for name, value in attributes(initial).items() if name in codec.initial.local}
        # Every loaded object gets these very values.
        self._lasting = {name: value for name, value in local.items() if not is_scalar(value)}
        self._caches = [value for value in local.values() if isinstance(value, dict | list | set) and not value]
        self._rests: dict[str, int] = {}  # calls until a large attribute is searched again
        self._before_write: dict[str, Container[int]] = {}

    def begin_write(self, obj: object) -> None:
        self._before_write = {
            name: self._walk(obj, value)[0] for name, value in self._lasting.items() if not self._rests.get(name)
        }

    def left_by_write(self, obj: object, saved: Writeback) -> Found:
        """Return the records that the next call or a rollback would make copies, and that this call has put there."""

        def is_record(name: str, identity: int) -> bool:
            if identity in saved.owners:
                parts = saved.owners[identity].parts
            elif name in before and identity not in before[name] and identity in saved.rest_parts:
                parts = saved.rest_parts
            else:
                return False
            return self._mutable.is_record(parts[identity][1]) and not self._mutable.may_be_shared(identity, parts)

        # A rollback replaces the records outside of tables too. Only what __setstate__ creates follows that.
        before = {name: ids for name, ids in self._before_write.items() if getattr(obj, name, 0) is self._lasting[name]}
        return self._search(obj, is_record, None if saved.owners else self._lasting)

    def entries_in(self, obj: object, saved: Writeback) -> Found:
        self._before_write = {}
        return self.left_by_write(obj, saved)

    def leading_to(self, obj: object, records: Container[int]) -> Found:
        return self._search(obj, lambda _, identity: identity in records, None)

    def _search(self, obj: Any, is_record: Callable[[str, int], bool], names: Container[str] | None) -> Found:
        """An attribute that leads to very many objects is not searched in each call."""
        found: Found = {}
        for name, value in _omitted(obj).items():
            if is_scalar(value) or (names is not None and name not in names):
                continue
            if self._rests.get(name):
                self._rests[name] -= 1
                continue
            reached, steps = self._walk(obj, value)
            self._rests[name] = steps // _STEPS_PER_CALL
            if records := [part for identity, part in reached.items() if is_record(name, identity)]:
                found[name] = records
        return found

    def _walk(self, obj: object, value: object) -> tuple[dict[int, Any], int]:
        return walk(value, {id(obj)}, self._barriers)

    def search_anew(self) -> None:
        self._rests.clear()

    def empty_caches(self, obj: object, replaced: Container[int]) -> None:
        """Make the caches that hold replaced records as empty as they would be after a failover."""
        for cache in self._caches:
            if any(identity in replaced for identity in self._walk(obj, cache)[0]):
                cache.clear()


def _omitted(obj: Any) -> dict[str, Any]:
    """Return the attributes that are not saved as they are."""
    state = obj.__getstate__() if hasattr(obj, "__getstate__") else None
    saved = state if isinstance(state, dict) else {}
    return {name: value for name, value in attributes(obj).items() if saved.get(name) is not value}
