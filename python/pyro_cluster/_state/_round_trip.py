"""Finds records that do not survive being saved and loaded, such as one whose constructor adds a fee each time."""

from __future__ import annotations

import copyreg
import functools
import inspect
import reprlib
from collections.abc import Callable, Collection, Iterable, Iterator
from pickle import PickleError
from typing import Any, Protocol

from ._allowlist import AllowList, is_record_class
from ._classes import examine, held_values
from ._pickling import Loaded, Pickle
from ._table import Table

_SCALARS = frozenset({str, bytes, bytearray, int, bool, type(None)})
_PROTOCOL = 4  # the latest in which arrays reduce to bytes, which can be compared

Unstable = dict[type, str]
"""Classes whose records change, each with an example."""


class UnstableRecord(PickleError):
    """A record is another one after it has been saved and loaded."""

    def __init__(self, cls: type, example: str) -> None:
        super().__init__(explain(cls, f" ({example})"))
        self.cls = cls


class Copier(Protocol):
    def pickle(self, value: object) -> Pickle: ...

    def load(self, pickled: bytes) -> Loaded: ...


class RoundTrip:
    """Checks the records of one application."""

    def __init__(self, allowed: AllowList) -> None:
        self._allowed = allowed
        self.tolerated: set[type] = set()
        """Classes whose stored records have always changed. To refuse them would stop all writes."""

    def suspects(self, found: Iterable[Any]) -> list[type]:
        """Return the classes whose records may change, since pickle does more than copy their attributes."""
        return [each for each in found if is_record_class(each) and self._may_change(each)]

    def _may_change(self, cls: type) -> bool:
        examined = examine(cls)
        # What the class of an installed library keeps inside is its own affair, and need not compare equal.
        is_ours = bool(examined.fields) or self._allowed.owns(cls)
        return is_ours and (examined.runs_code or examined.may_drop_attributes)

    def check(self, saved: Pickle, copy: Loaded, suspects: Collection[type], copier: Copier) -> None:
        """Raise UnstableRecord if ``copy``, which was loaded from ``saved``, differs from what was saved."""
        suspects = [cls for cls in suspects if cls not in self.tolerated]
        if suspects:
            for cls, example in _unstable(saved, copy, suspects, copier).items():
                raise UnstableRecord(cls, example)

    def adopt(self, value: object, suspects: Collection[type], changed: Collection[type], copier: Copier) -> None:
        """Check a value that others have stored. Raise UnstableRecord if a ``changed`` class alters it."""
        saved = copier.pickle(value)
        for cls, example in _unstable(saved, copier.load(saved.data), suspects, copier).items():
            if cls in changed:
                raise UnstableRecord(cls, example)
            self.tolerated.add(cls)


def explain(cls: type, example: str = "") -> str:
    examined = examine(cls)
    if examined.migrates:
        remedy = "let __setstate__ change only records of earlier versions, and omit in __getstate__ what it renews"
    elif examined.runs_code:
        remedy = "pickle runs its constructor again, so compute the value before you construct it, or use a dataclass"
    else:
        remedy = "pickle leaves out attributes of this kind of class, so keep them in a dataclass"
    return f"an instance of {examined.name} changes each time that it is loaded{example}: {remedy}"


def _unstable(saved: Pickle, copy: Loaded, suspects: Collection[type], copier: Copier) -> Unstable:
    saved_again = copier.pickle(copy.value)
    has_same_bytes = saved_again.data == saved.data

    # Equal bytes prove nothing about what both pickles lack. Unequal ones may only show another order of a set.
    copied = [cls for cls in suspects if not examine(cls).migrates]
    if has_same_bytes:
        copied = [cls for cls in copied if examine(cls).may_drop_attributes]
    found = _differences(saved, copy, copied, skips=lambda cls: examine(cls).migrates)

    # A __setstate__ may change what it is given, as when it resets a cache. It must then leave its own result alone.
    migrating = [cls for cls in suspects if examine(cls).migrates]
    if migrating and not has_same_bytes:
        second_copy = copier.load(saved_again.data)
        found |= _differences(saved_again, second_copy, migrating, skips=lambda cls: examine(cls).runs_code)
    return found


def _differences(saved: Pickle, copy: Loaded, classes: Collection[type], skips: Callable[[type], bool]) -> Unstable:
    """Compare the records of some classes with their copies, without the records of other classes in ``skips``."""
    if not classes:
        return {}
    found: Unstable = {}
    copies, seen = copy.parts(), dict[int, object]()
    for position, record in saved.parts().values():
        cls = type(record)
        if cls in classes and cls not in found:
            comparison = _Comparison(record, seen, lambda each: each in classes or skips(each))
            if example := comparison.difference(copies[position]):
                found[cls] = example
    return found


class _Comparison:
    """Compares one record with its copy, by what pickle sees of them and by their attributes."""

    def __init__(self, record: object, seen: dict[int, object], is_apart: Callable[[type], bool]) -> None:
        self._record = record
        self._seen = seen  # the references keep the ids unique
        self._is_apart = is_apart  # whether records of a class are compared on their own, or not at all

    def difference(self, copy: object) -> str | None:
        pairs = [(self._record, copy)]
        while pairs:
            original, copied = pairs.pop()
            if original is copied or id(original) in self._seen or self._skips(original):
                continue
            parts = _paired_parts(original, copied)
            if parts is None:
                return f"{reprlib.repr(original)} becomes {reprlib.repr(copied)}"
            if parts:
                self._seen[id(original)] = original
                pairs += parts
        return None

    def _skips(self, value: object) -> bool:
        cls = type(value)
        if cls is Table:
            return True
        return value is not self._record and is_record_class(cls) and self._is_apart(cls)


def _paired_parts(one: Any, other: Any) -> list[tuple[Any, Any]] | None:
    """Return the parts that remain to be compared, or None if the values differ."""
    cls = type(one)
    if cls is not type(other):
        return None
    if cls in _SCALARS:
        return [] if one == other else None
    if cls in (float, complex):
        return [] if repr(one) == repr(other) else None  # a NaN equals nothing
    if cls not in (list, tuple, dict, set, frozenset):
        return [(_contents(one), _contents(other))]

    if len(one) != len(other):
        return None
    if cls in (set, frozenset):
        # Other members may be equal only to themselves. If they are records, they are compared on their own.
        return [] if {each for each in one if type(each) in _SCALARS} <= other else None
    if cls is not dict:
        return list(zip(one, other, strict=True))
    if one.keys() == other.keys():
        return [(value, other[key]) for key, value in one.items()]
    return list(zip(one.items(), other.items(), strict=True))


def _contents(value: Any) -> list[Any]:
    """Return what pickle saves of an object, and the attributes that it may miss."""
    cls: type = type(value)
    if isinstance(value, type) or inspect.isroutine(value):
        return [getattr(value, "__qualname__", None)]
    reducer = copyreg.dispatch_table.get(cls)
    reduced = reducer(value) if reducer else value.__reduce_ex__(_PROTOCOL)
    if isinstance(reduced, str):
        return [reduced]
    contents = [list(part) if isinstance(part, Iterator) else part for part in reduced[1:]]
    if isinstance(value, set | frozenset):  # it reduces to a list, in no fixed order
        contents[0] = set(value)
    if is_record_class(cls) and examine(cls).may_drop_attributes:
        contents.append({name: each for name, each in held_values(value).items() if not _is_cached(cls, name)})
    return contents


def _is_cached(cls: type, name: str) -> bool:
    return isinstance(inspect.getattr_static(cls, name, None), functools.cached_property)
