"""The shapes of sequences, sets and dicts."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import operator
from collections import abc
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import msgspec

from ._generics import annotated
from ._plain import BYTES, FLAT, is_record_class, serpent_form
from ._shape import Convert, Fits, Mismatch, Part, Reading, Shape, Step, Wrapper, Writing, gather, unexpected

ARRAYS = (list, tuple, set, frozenset)
"""The types in which a serializer may deliver a sequence."""


def is_sequence(value: object) -> bool:
    return isinstance(value, abc.Sequence | abc.Set | abc.ValuesView) and not isinstance(value, (str, *BYTES))


def collected(value: Any, writing: Writing) -> Any:
    """Return the items of a lazy result, such as a query, as a list. Any other value stays as it is."""
    if type(value) in ARRAYS or not writing.drops_unhinted_fields or not isinstance(value, abc.Iterable):
        return value
    has_a_form = isinstance(value, (abc.Sequence, abc.Set, abc.Mapping, *FLAT)) or is_record_class(type(value))
    if has_a_form:
        return value
    if writing.collected is None:
        return list(value)
    if id(value) not in writing.collected:
        writing.collected[id(value)] = value, list(value)
    _, items = writing.collected[id(value)]
    return items


def like(value: object, items: list[Any]) -> Sequence[Any]:
    """Keep a tuple a tuple, as a caller without hints expects."""
    return tuple(items) if isinstance(value, tuple) else items


def changed_items(data: Any, items: list[Any]) -> Any:
    """Return converted items in place of an array, or the array itself if no item has changed."""
    return data if all(map(operator.is_, data, items)) else like(data, items)


def as_dict(data: object) -> dict[Any, Any]:
    if isinstance(data, bytes):
        return serpent_form(data)  # The sender's dict looked like serpent's form of bytes, and was decoded as bytes.
    if not isinstance(data, dict):
        raise unexpected("object", data)
    return data


class Items(Shape):
    """Any number of items of one shape. ``cls`` is the hinted class, and ``make`` builds the value from a list."""

    wire = (list,)

    def __init__(self, cls: type, make: Callable[[list[Any]], Any], item: Shape) -> None:
        self.cls, self.make, self.item = cls, make, item

    @property
    def children(self) -> Sequence[Shape]:
        return (self.item,)

    def dump(self, value: Any, writing: Writing) -> Any:
        value = collected(value, writing)
        if not is_sequence(value):
            return self._dump_other_type(value, writing)
        return like(value, self.item.dump_all(value, writing))

    def load(self, data: Any, reading: Reading) -> Any:
        if not isinstance(data, ARRAYS):
            raise unexpected("array", data)
        items = self.item.load_all(data, reading)
        try:
            return items if self.make is list else self.make(items)
        except TypeError as error:  # An item of a set is unhashable.
            raise Mismatch(str(error)) from None

    def holds(self, value: Any) -> bool:
        return is_sequence(value) and isinstance(value, self.cls) and all(map(self.item.holds, value))  # type: ignore[call-overload]

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        fit = self._fit_of_parts(data, known) if isinstance(data, ARRAYS) else None
        stays_a_list = self.make is list and type(data) is list  # A list fits a list better than a tuple or a set.
        return None if fit is None else fit + stays_a_list

    def parts(self, value: Any) -> Iterator[Part]:
        for index, item in enumerate(value if is_sequence(value) else ()):
            yield index, self.item, item

    def map(self, data: Any, convert: Convert) -> Any:
        if not isinstance(data, ARRAYS):
            return data
        return changed_items(data, [convert(index, self.item, item) for index, item in enumerate(data)])


class Row(Shape):
    """A tuple with a shape for each position."""

    wire = (list,)

    def __init__(self, items: Sequence[Shape]) -> None:
        self.items = items

    @property
    def children(self) -> Sequence[Shape]:
        return self.items

    def _has_form(self, value: Any) -> bool:
        return is_sequence(value) and len(value) == len(self.items)

    def dump(self, value: Any, writing: Writing) -> Any:
        value = collected(value, writing)
        if not self._has_form(value):
            return self._dump_other_type(value, writing)
        return like(value, self._convert(value, lambda shape, item: shape.dump(item, writing)))

    def load(self, data: Any, reading: Reading) -> Any:
        if not isinstance(data, list | tuple):
            raise unexpected("array", data)
        if len(data) != len(self.items):
            raise Mismatch(f"Expected `array` of length {len(self.items)}, got {len(data)}")
        return tuple(self._convert(data, lambda shape, item: shape.load(item, reading)))

    def _convert(self, row: Any, convert: Callable[[Shape, Any], Any]) -> list[Any]:
        converted, faults = [], None
        for index, (shape, item) in enumerate(zip(self.items, row, strict=True)):
            try:
                converted.append(convert(shape, item))
            except Mismatch as error:
                faults = gather(faults, error.below(self.spell(index)))
        if faults:
            raise faults
        return converted

    def holds(self, value: object) -> bool:
        has_form = isinstance(value, tuple) and self._has_form(value)
        return has_form and all(shape.holds(item) for _, shape, item in self.parts(value))

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        return self._fit_of_parts(data, known) if self._has_form(data) else None

    def parts(self, value: Any) -> Iterator[Part]:
        if self._has_form(value):
            yield from zip(range(len(value)), self.items, value, strict=True)

    def map(self, data: Any, convert: Convert) -> Any:
        if not self._has_form(data):
            return data
        return changed_items(data, [convert(*part) for part in self.parts(data)])


class Entries(Shape):
    """A dict. ``cls`` is the hinted class, and ``make`` builds the value from a dict."""

    wire = (dict,)

    def __init__(self, cls: type, make: Callable[[dict[Any, Any]], Any], key: Shape, item: Shape) -> None:
        self.cls, self.make, self.key, self.item = cls, make, key, item

    @property
    def children(self) -> Sequence[Shape]:
        return self.key, self.item

    def dump(self, value: Any, writing: Writing) -> Any:
        if is_record_class(type(value)) and not writing.models.is_root_model(type(value)):
            # A dict hint keeps all fields of the record, but the hint of its items may filter nested records.
            value = Shape.dump(self, value, writing)
            writing = dataclasses.replace(writing, is_serialized=True)
        if not isinstance(value, abc.Mapping):
            return self._dump_other_type(value, writing)
        return self._convert(value, self.key.dump, self.item.dump, writing)

    def load(self, data: Any, reading: Reading) -> Any:
        entries = self._convert(as_dict(data), self.load_key, self.item.load, reading)
        return entries if self.make is dict else self.make(entries)

    def load_key(self, data: Any, reading: Reading) -> Any:
        try:
            return self.key.load(data, reading)
        except Mismatch as error:
            with contextlib.suppress(Mismatch, TypeError, ValueError):
                return self.key.load(json.loads(data), reading)  # JSON has only text as keys
            raise Mismatch(f"{error.reason} as a key", message=f"{error} as a key") from None

    def _convert(self, entries: Any, key_of: Callable[..., Any], item_of: Callable[..., Any], how: object) -> Any:
        converted, faults = {}, None
        for key, item in entries.items():
            try:
                new_key = key_of(key, how)
                if not isinstance(new_key, abc.Hashable):
                    raise Mismatch(f"a {type(key).__qualname__} cannot be a key")
                if new_key in converted:
                    raise Mismatch("two keys would become one", message=f"two keys would both become {new_key!r}")
                converted[new_key] = item_of(item, how)
            except Mismatch as error:
                faults = gather(faults, error.below(self.spell(key)))
        if faults:
            raise faults
        return converted

    def holds(self, value: Any) -> bool:
        if not isinstance(value, self.cls):
            return False
        return all(map(self.key.holds, value)) and all(map(self.item.holds, value.values()))  # type: ignore[call-overload, attr-defined]

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        return self._fit_of_parts(data, known) if isinstance(data, dict) else None

    def parts(self, value: Any) -> Iterator[Part]:
        for key, item in value.items() if isinstance(value, abc.Mapping) else ():
            yield key, self.item, item

    def map(self, data: Any, convert: Convert) -> Any:
        if not isinstance(data, dict):
            return data
        items = [convert(key, self.item, item) for key, item in data.items()]
        is_unchanged = all(map(operator.is_, data.values(), items))
        return data if is_unchanged else dict(zip(data, items, strict=True))

    def spell(self, step: Step) -> str:
        return f"[{step!r:.80}]"

    def name_of(self, key: Step) -> str:
        """Load a key of the plain data, and return the result as a string."""
        with contextlib.suppress(Mismatch):
            return str(self.load_key(key, Reading()))
        return str(key)


class Limited(Wrapper):
    """A container whose length a ``msgspec.Meta`` limits."""

    def __init__(self, inner: Items | Entries | Limited, limits: Sequence[msgspec.Meta]) -> None:
        self.inner = inner
        self.hint = annotated(inner.wire[0], limits)
        msgspec.inspect.type_info(self.hint)  # it raises TypeError for a constraint that is not about the length

    def load(self, data: Any, reading: Reading) -> Any:
        try:
            msgspec.convert(data, self.hint)
        except msgspec.ValidationError as error:
            raise Mismatch(str(error)) from None
        return self.inner.load(data, reading)
