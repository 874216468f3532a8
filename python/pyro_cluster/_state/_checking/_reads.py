"""Finds the state changed after a read, be it by that call or by a thread.

If a write comes first, it commits what a thread has changed outside of tables.
"""

from __future__ import annotations

import contextlib
import functools
import operator
import pickle
import reprlib
from collections.abc import Mapping
from datetime import date, datetime, timedelta
from decimal import Decimal
from time import perf_counter
from typing import Any
from uuid import UUID

from .._storing._codec import StateCodec, Trials, pickle_with
from .._storing._graph import attributes, slots
from .._storing._pickling import PROTOCOL, Pickle
from .._storing._table import AnyTable, Table, TableNumbers
from .._storing._table_entries import EntryCodec, ReadEntry
from .._upgrading._classes import examine
from ._budget import Budget
from ._caches import Caches
from ._changes import changed_attribute, try_pickle

Tables = Mapping[int, AnyTable]

_UNCHANGING = frozenset({str, bytes, int, float, bool, type(None), Decimal, date, datetime, timedelta, UUID, Table})


class ReadCheck:
    """Compares pickles. Equal values can have different pickles, so it confirms a difference on throwaway copies."""

    def __init__(self, codec: StateCodec, caches: Caches) -> None:
        self._codec, self._caches = codec, caches
        self._budget = Budget()
        self._saved: bytes | None = None  # the pickle when the object was last saved, loaded or found unchanged
        self._equivalent: bytes | None = None  # the same with cached properties
        # Many objects have only tables and scalars. Comparing those is several times as fast as a pickle.
        self._is_plain = _saves_only_dict(codec.served)
        self._attributes: tuple[list[str], list[object]] | None = None
        self._has_had_unfit_caches = False
        self.may_have_caches = False

    def follow(self, obj: object, tables: Tables, saved: Pickle | None) -> None:
        self._saved = saved.data if saved else try_pickle(pickle_with, obj, TableNumbers(tables))
        self._equivalent, self.may_have_caches = None, False
        self._attributes = None
        if self._is_plain and _UNCHANGING.issuperset(map(type, vars(obj).values())):
            self._attributes = list(vars(obj)), list(vars(obj).values())

    def check(self, obj: object, tables: Tables, entries: EntryCodec, read: list[ReadEntry], method: str) -> None:
        """Raise TypeError if the object has changed, or one of the first entries that the call has loaded."""
        if not self._budget.is_due(method):
            self.may_have_caches = self._has_had_unfit_caches
            return
        start = perf_counter()
        try:
            self._check_object(obj, tables, method)
            for key, stored, value in read:
                if type(value) not in _UNCHANGING and not _is_stored(value, stored):
                    self._check_entry(obj, entries, key, stored, value, method)
        except TypeError:
            self._budget.distrust(method)
            raise
        self._budget.spend(method, perf_counter() - start)

    def _check_object(self, obj: object, tables: Tables, method: str) -> None:
        if self._attributes:
            (names, values), now = self._attributes, vars(obj)
            if list(now) == names and all(map(operator.is_, values, now.values())):
                return
        whole = try_pickle(pickle_with, obj, TableNumbers(tables))
        if whole == self._saved or self._saved is None or (whole and whole == self._equivalent):
            return
        numbers = TableNumbers(tables)
        bare = try_pickle(self._caches.pickle, obj, {Table: numbers.reduce})
        has_caches = self._caches.were_left_out
        if bare != self._saved:
            if not bare or not has_caches:
                self._save(obj, tables)
            name = self._changed_in_object(obj, tables, self._saved) if numbers.found.keys() == tables.keys() else ""
            if name is not None:
                raise _changed(type(obj).__qualname__ + (name or _new_table(obj, tables)), method)
        self._saved, self._equivalent = bare, whole  # A default may be another one by the time of the next comparison.

        # A cached entry of a table would be saved as a copy, which later calls would change in vain.
        if has_caches and not self.may_have_caches and (tables or not self._can_save(obj, tables)):
            self.may_have_caches = self._has_had_unfit_caches = True

    def _save(self, obj: object, tables: Tables) -> None:
        """Raise TypeError for a change that cannot be saved, or that a load would hide from the comparison."""
        self._codec.after_call(lambda: self._codec.dump_with(obj, TableNumbers(tables)))

    def _can_save(self, obj: object, tables: Tables) -> bool:
        try:
            self._save(obj, tables)
        except TypeError:
            return False
        return True

    def _changed_in_object(self, obj: object, tables: Tables, saved: bytes) -> str | None:
        numbers = TableNumbers(tables)
        numbers.found = dict(tables)
        with contextlib.closing(Trials(self._codec, numbers)) as trials:

            def pickle_bare(value: object) -> Pickle:
                return self._caches.pickle(value, trials.reducers)

            return changed_attribute(obj, lambda: trials.load(saved).value, pickle_bare, trials.load)

    def _check_entry(self, obj: object, entries: EntryCodec, key: Any, stored: bytes, value: Any, method: str) -> None:
        decode, bare = entries.upgrader.decode, try_pickle(self._caches.pickle, value, {})
        has_caches = self._caches.were_left_out
        if bare and (stored.endswith(bare) or bare == try_pickle(self._caches.pickle, decode(stored), {})):
            return
        pickle_bare = functools.partial(self._caches.pickle, others={})
        name = changed_attribute(value, lambda: decode(stored), pickle_bare, self._codec.unpickle)
        if name is None and not has_caches:
            try:
                self._codec.after_call(lambda: entries.verify(entries.pickle(value)))
            except Exception as error:
                raise TypeError(f"cannot save {_entry(obj, key, stored)}: {error}") from error
        if name is not None:
            raise _changed(_entry(obj, key, stored) + name, method)


def _saves_only_dict(cls: Any) -> bool:
    examined = examine(cls)
    has_only_dict = examined.kind in ("object", "dataclass") and examined.has_dict and not slots(cls)
    return has_only_dict and not examined.chooses_state and cls.__reduce__ is object.__reduce__


def _is_stored(value: object, stored: bytes) -> bool:
    try:
        return stored.endswith(pickle.dumps(value, PROTOCOL))
    except Exception:  # noqa: BLE001 - the slower comparison finds the cause
        return False


def _new_table(obj: object, tables: Tables) -> str:
    known = set(map(id, tables.values()))
    new = (name for name, value in attributes(obj).items() if type(value) is Table and id(value) not in known)
    return next((f".{name}" for name in new), "")


def _entry(obj: object, key: object, stored: bytes) -> str:
    tables = {name: value._entries.below for name, value in attributes(obj).items() if type(value) is Table}
    name = next((name for name, table in tables.items() if key in table and table[key] == stored), "<table>")
    return f"{type(obj).__qualname__}.{name}[{reprlib.repr(key)}]"


def _changed(place: str, method: str) -> TypeError:
    return TypeError(
        f"{method} only reads, but {place} has changed, and that would be lost: if the change is only for the reply, "
        "make it on a copy. If it must be stored, make it in a method that is neither read_only nor the getter of a "
        "property, and let threads call that through a proxy. If it is a cache, use cached_property, or omit it in "
        "__getstate__ and create it anew in __setstate__"
    )
