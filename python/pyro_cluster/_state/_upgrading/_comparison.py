"""Compares two graphs of objects by their contents, whether or not their classes define equality."""

from __future__ import annotations

import copyreg
import functools
import inspect
import pathlib
import reprlib
from collections.abc import Callable, Iterator, MutableMapping
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._graph import slots
from .._storing._pickling import Pickle
from .._storing._table import Table
from ._classes import examine, held_values

_SCALARS = frozenset({str, bytes, bytearray, int, bool, type(None)})
_BUILT_INS = _SCALARS | {float, list, tuple, dict}
_KINDS_WITH_ONLY_ATTRIBUTES = "object", "dataclass", "attrs", "pydantic"
_PROTOCOL = 4  # the latest in which arrays reduce to bytes, which can be compared

_Contents = Callable[[Any], list[Any]]
_Pairs = list[tuple[Any, Any]]


def declared_difference(one: object, other: object, exempt: Callable[[type], bool] | None = None) -> str | None:
    """Describe the first difference between two values, without the fields that their classes do not declare.

    Of a record whose class is ``exempt``, only the records of other classes within it are compared.
    """
    in_pickle = Comparison(one, {}, lambda _: False, exempt=exempt).difference(other)
    if in_pickle is None:  # what is not saved, such as the time of the load, may differ
        return None
    try:
        return Comparison(one, {}, lambda _: False, _declared_contents, exempt).difference(other)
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
        exempt: Callable[[type], bool] | None = None,
    ) -> None:
        self._exempt = exempt
        self._record = record
        self._contents = contents or _contents
        self._seen = seen  # the references keep the ids unique
        self._is_apart = is_apart  # whether records of a class are compared on their own, or not at all

    def difference(self, copy: object) -> str | None:
        records = [(self._record, copy)]
        while records:
            original, copied = records.pop()
            example = self._own_difference(original, copied, self._contents, records)
            if not example:
                continue
            # What a record chooses to save may differ each time, by a timestamp, a nonce or the order of a set.
            if not _chooses_state(original) or self._own_difference(original, copied, _held_contents, records):
                return example
        return None

    def _own_difference(self, record: object, copy: object, contents: _Contents, later: _Pairs) -> str | None:
        """Compare a record with its copy, but skip nested records that choose their own state.

        If nothing differs, the skipped records are added to ``later``.
        """
        seen: dict[int, object] = {}
        within: _Pairs = []
        pairs = [(record, copy)]
        while pairs:
            original, copied = pairs.pop()
            is_seen = id(original) in seen or id(original) in self._seen
            if original is copied or is_seen or self._skips(original):
                continue
            if original is not record and _chooses_state(original):
                within.append((original, copied))
                continue
            is_exempt = self._is_exempt(type(original))
            parts = self._pair(original, copied, self._records_within if is_exempt else contents)
            if parts is None:
                return f"{reprlib.repr(original)} becomes {reprlib.repr(copied)}"
            if parts:
                seen[id(original)] = original
                pairs += parts
        self._seen.update(seen)
        later += within
        return None

    def _pair(self, original: Any, copied: Any, contents: _Contents) -> _Pairs | None:
        return _paired_parts(original, copied, contents)

    def _is_exempt(self, cls: type) -> bool:
        return self._exempt is not None and is_record_class(cls) and self._exempt(cls)

    def _records_within(self, value: object) -> list[Any]:
        parts = [part for _, part in sorted(Pickle(value).parts().values())]
        classes = {part for part in parts if is_record_class(part) and not self._is_exempt(part)}
        return [part for part in parts if type(part) in classes]

    def _skips(self, value: object) -> bool:
        cls = type(value)
        if cls is Table:
            return True
        return value is not self._record and is_record_class(cls) and self._is_apart(cls)


def _chooses_state(value: object) -> bool:
    cls: type = type(value)
    return cls not in _BUILT_INS and is_record_class(cls) and examine(cls).chooses_state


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
    if isinstance(value, pathlib.PurePath):  # A path may reduce to the segments that it happened to be made of.
        contents[0] = str(value)
    if isinstance(value, BaseException) and _has_empty_state(reduced):  # its copy has no __dict__, and so no state
        contents.pop()
    if is_record_class(cls) and examine(cls).may_drop_attributes:
        contents.append(_without_caches(value))
    return contents


def _has_empty_state(reduced: tuple[Any, ...]) -> bool:
    return len(reduced) == 3 and type(reduced[2]) is dict and not reduced[2]


def _held_contents(value: Any) -> list[Any]:
    """Return the attributes and items of a record that chooses its state, in place of that state."""
    cls: type = type(value)
    if _chooses_state(value):
        if examine(cls).kind in _KINDS_WITH_ONLY_ATTRIBUTES:
            return [_without_caches(value)]
        if isinstance(value, dict):  # dict(value) may look each key up, which a cache would count as a use
            return [_without_caches(value), dict(value.items())]
        for container in list, set:
            if isinstance(value, container):
                return [_without_caches(value), container(value)]
    try:
        return _contents(value)
    except Exception:  # noqa: BLE001 - a lock cannot be saved, but the values beside it are still compared
        return []


def _without_caches(record: object) -> dict[str, Any]:
    return {name: each for name, each in held_values(record).items() if not is_cached(type(record), name)}


def is_cached(cls: type, name: str) -> bool:
    if issubclass(cls, pathlib.PurePath) and name in slots(pathlib.Path):  # A path derives these from its text.
        return True
    examined = examine(cls)
    if examined.kind == "attrs" and name in slots(cls):  # attrs fills the slot of a cached property in __getattr__
        return hasattr(cls, "__getattr__") and name not in examined.fields
    member = inspect.getattr_static(cls, name, None)
    return isinstance(member, functools.cached_property) or type(member).__name__ == "cached_property"  # as of Django


def _declared_contents(value: Any) -> list[Any]:
    cls: type = type(value)
    if not is_record_class(cls) or examine(cls).kind == "enum" or not examine(cls).layout:
        return _contents(value)
    held = held_values(value)
    return [{name: held[name] for name in examine(cls).layout if name in held}]
