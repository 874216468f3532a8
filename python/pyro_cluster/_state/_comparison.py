"""Compares two graphs of objects by their contents, whether or not their classes define equality."""

from __future__ import annotations

import collections
import copyreg
import functools
import inspect
import reprlib
from collections.abc import Callable, Iterator, MutableMapping
from typing import Any

from ._allowlist import is_record_class
from ._classes import examine, held_values
from ._table import Table

_SCALARS = frozenset({str, bytes, bytearray, int, bool, type(None)})
_BUILT_INS = _SCALARS | {float, list, tuple, dict}
_KINDS_WITH_ONLY_ATTRIBUTES = "object", "dataclass", "attrs", "pydantic"
_PROTOCOL = 4  # the latest in which arrays reduce to bytes, which can be compared

_Contents = Callable[[Any], list[Any]]


def declared_difference(one: object, other: object) -> str | None:
    """Describe the first difference between two values, without the fields that their classes do not declare."""
    in_pickle = Comparison(one, {}, lambda _: False).difference(other)
    if in_pickle is None:  # what is not saved, such as the time of the load, may differ
        return None
    try:
        return Comparison(one, {}, lambda _: False, _declared_contents).difference(other)
    except TypeError:  # an attribute that is not saved, such as a lock, cannot be compared
        return in_pickle


class Comparison:
    """Compares one record with its copy, by what pickle sees of them and by their attributes."""

    def __init__(
        self,
        record: object,
        seen: MutableMapping[int, object],
        is_apart: Callable[[type], bool],
        contents: _Contents | None = None,
    ) -> None:
        self._record = record
        self._contents = contents or _contents
        self._seen = seen  # the references keep the ids unique
        self._is_apart = is_apart  # whether records of a class are compared on their own, or not at all

    def difference(self, copy: object) -> str | None:
        pairs = [(self._record, copy)]
        while pairs:
            original, copied = pairs.pop()
            if original is copied or id(original) in self._seen or self._skips(original):
                continue
            if _may_save_set_in_order(original) and self._has_same_attributes(original, copied):
                continue
            parts = _paired_parts(original, copied, self._contents)
            if parts is None:
                return f"{reprlib.repr(original)} becomes {reprlib.repr(copied)}"
            if parts:
                self._seen[id(original)] = original
                pairs += parts
        return None

    def _has_same_attributes(self, record: object, copy: object) -> bool:
        if type(record) is not type(copy):
            return False
        own, other = held_values(record), held_values(copy)
        if own.keys() != other.keys():
            return False
        seen: dict[int, object] = {id(record): record}  # it counts only if all is equal
        contents = functools.partial(_contents_if_savable, self._contents)
        comparison = Comparison(own, collections.ChainMap(seen, self._seen), self._is_apart, contents)
        if comparison.difference(other):
            return False
        self._seen.update(seen)
        return True

    def _skips(self, value: object) -> bool:
        cls = type(value)
        if cls is Table:
            return True
        return value is not self._record and is_record_class(cls) and self._is_apart(cls)


def _may_save_set_in_order(value: object) -> bool:
    """Report whether a record has a set, and code that may save it as a list, whose order depends on the process."""
    cls: type = type(value)
    if cls in _BUILT_INS or not is_record_class(cls):
        return False
    examined = examine(cls)
    if not examined.chooses_state or examined.kind not in _KINDS_WITH_ONLY_ATTRIBUTES:
        return False
    held = list(held_values(value).values())
    for each in held.copy():
        if isinstance(each, dict | list | tuple):
            held += each.values() if isinstance(each, dict) else each
    return any(isinstance(each, set | frozenset) for each in held)


def _paired_parts(one: Any, other: Any, contents: _Contents) -> list[tuple[Any, Any]] | None:
    """Return the parts that remain to be compared, or None if the values differ."""
    cls = type(one)
    if cls is not type(other):
        return None
    if cls in _SCALARS:
        return [] if one == other else None
    if cls in (float, complex):
        return [] if repr(one) == repr(other) else None  # a NaN equals nothing
    if cls not in (list, tuple, dict, set, frozenset):
        return [(contents(one), contents(other))]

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


def _contents_if_savable(contents: _Contents, value: Any) -> list[Any]:
    """Return nothing for what cannot be saved, such as a lock, so that the values beside it are still compared."""
    try:
        return contents(value)
    except TypeError:
        return []


def _is_cached(cls: type, name: str) -> bool:
    return isinstance(inspect.getattr_static(cls, name, None), functools.cached_property)


def _declared_contents(value: Any) -> list[Any]:
    cls: type = type(value)
    if not is_record_class(cls) or examine(cls).kind == "enum" or not examine(cls).layout:
        return _contents(value)
    held = held_values(value)
    return [{name: held[name] for name in examine(cls).layout if name in held}]
