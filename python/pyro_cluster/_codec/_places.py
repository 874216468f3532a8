"""Hints that name only built-in types, such as ``dict[str, list[int]]``.

Without ``@pc.typed`` such a hint converts only what a serializer cannot carry, such as a set in JSON. It does not check
the other values, since they arrive as they were sent whatever the hint says.
"""

from __future__ import annotations

import base64
import collections
import contextlib
import functools
import json
import numbers
import os
import typing
from annotationlib import ForwardRef
from collections import abc
from collections.abc import Iterable
from inspect import Parameter
from typing import Any, get_args, get_origin

from Pyro5.core import URI

from . import _pydantic
from ._annotations import SHOWN_RESULT
from ._notes import Notes
from ._serpent import restore_bytes
from ._shapes._containers import ARRAYS, Entries, Items, Row
from ._shapes._fields import is_typed_dict
from ._shapes._leaves import Choice, Leaf, is_leaf_of, spells_a_float
from ._shapes._plain import BYTES, SCALARS
from ._shapes._record_kinds import TypedDict
from ._shapes._resolve import Resolver
from ._shapes._shape import Shape, Wrapper
from ._shapes._unions import Union, leaves_of_union

NO_HINT: Any = Parameter.empty

# These do not say which class to make, so they count as no hint.
_VAGUE = (
    *(NO_HINT, any, abc.Buffer, abc.Hashable, abc.Sized, os.PathLike),
    *(numbers.Number, numbers.Real, numbers.Integral),
    *(typing.SupportsInt, typing.SupportsFloat, typing.SupportsIndex),
)
# Pyro's rules deliver instances of these classes and their subclasses, or values that equal them.
_ARRIVING = (str, int, float, bytes, dict, list, URI, BaseException)
_TRAVELS_LIKE: dict[Any, Any] = {
    **dict.fromkeys([collections.defaultdict, frozendict], dict),
    **dict.fromkeys([abc.Container, abc.Reversible, abc.KeysView, abc.ValuesView], list),
}


class Unhinted(Shape):
    """The shape of a value without a hint. Unlike ``Any``, it allows no conversion."""

    def holds(self, value: object) -> bool:
        return False


def builtin_shape(hint: Any) -> Shape | None:
    """Return the shape of a hint, or None if the hint names a class that the receiver has to make or to check."""
    try:
        # This skips the resolver's final checks, which are about what a receiver could not tell apart.
        shape = _Resolver(_pydantic, for_http=False).resolve(hint, within_pydantic=False)
    except TypeError:
        return None
    spare = [leaf for each in shape.reachable if isinstance(each, Union) for leaf in _spare_alternatives(each)]
    return shape if all(_is_builtin(each) or each in spare for each in shape.reachable) else None


class _Resolver(Resolver):
    def resolve(self, hint: Any, within_pydantic: bool) -> Shape:
        origin = get_origin(hint) or hint
        is_open_variable = isinstance(hint, typing.TypeVar) and not (hint.__bound__ or hint.__constraints__)
        # A forward reference remains only where an alias refers to itself, as in ``Json = int | list["Json"]``.
        if origin in _VAGUE or is_open_variable or isinstance(hint, ForwardRef):
            return Unhinted()
        if isinstance(hint, typing.TypeVar) and hint.__constraints__:
            hint = typing.Union[hint.__constraints__]  # noqa: UP007
        elif hint is typing.LiteralString:
            hint = str
        elif isinstance(origin, type) and origin in _TRAVELS_LIKE:
            hint = _TRAVELS_LIKE[origin][get_args(hint)]
        return super().resolve(hint, within_pydantic)

    def of_class(self, hint: Any, cls: Any, within_pydantic: bool) -> Shape:
        try:
            return super().of_class(hint, cls, within_pydantic)
        except TypeError:
            if not issubclass(cls, _ARRIVING) or is_typed_dict(cls):
                raise
        return Unhinted()


def _is_builtin(shape: Shape) -> bool:
    if isinstance(shape, Choice):
        return SCALARS.issuperset(map(type, shape.values))
    if isinstance(shape, Leaf):
        has_constraints = shape.hint is not shape.cls
        return is_leaf_of(shape, *SCALARS, *BYTES) and not has_constraints
    if type(shape) is TypedDict:
        return not any(field.is_excluded for field in shape.fields)
    return type(shape) in (Shape, Unhinted, Wrapper, Union, Items, Row, Entries)


def _spare_alternatives(union: Union) -> list[Shape]:
    """Return the alternatives that no receiver makes, since a scalar one takes their data, as in ``Path | str``."""
    leaves = [each for each in leaves_of_union(union) if isinstance(each, Leaf)]
    scalars = {each.scalar for each in leaves}
    return [each for each in leaves if scalars.issuperset(each.wire)]


class Place:
    """What a built-in hint says about one place in a value. Below a union, several shapes may apply to it."""

    def __init__(self, shapes: Iterable[Shape]) -> None:
        self.shapes = [leaf for shape in shapes for leaf in leaves_of_union(shape) if type(leaf) is not Unhinted]
        self._any = [each for each in self.shapes if type(each) is Shape]
        self.takes_any = bool(self._any)
        self.takes_bytes = any(is_leaf_of(each, *BYTES) for each in self.shapes)
        self.sequences = [each for each in self.shapes if isinstance(each, Items | Row)]
        self.dicts = [each for each in self.shapes if isinstance(each, Entries | TypedDict)]
        self._wire = {kind for each in self.shapes for kind in each.wire}
        self._takes_text = any({str, object} & {*each.wire} for each in self.shapes if not is_leaf_of(each, *BYTES))

    @functools.cached_property
    def item(self) -> Place:
        """The place of each item of a sequence, other than a tuple with a hint for each position."""
        return Place([*self._any, *(each.item for each in self.sequences if isinstance(each, Items))])

    @functools.cached_property
    def _positions(self) -> list[Place]:
        rows = [each.items for each in self.sequences if isinstance(each, Row)]
        length = max(map(len, rows), default=0)
        return [Place([*self.item.shapes, *(row[at] for row in rows if at < len(row))]) for at in range(length)]

    def item_at(self, index: int) -> Place:
        return self._positions[index] if index < len(self._positions) else self.item

    @functools.cached_property
    def key(self) -> Place:
        keys = [each.key if isinstance(each, Entries) else Leaf(str) for each in self.dicts]
        return Place([*self._any, *keys])

    @functools.cached_property
    def _entry(self) -> Place:
        return Place([*self._any, *(each.item for each in self.dicts if isinstance(each, Entries))])

    @functools.cached_property
    def _fields(self) -> dict[str, Place]:
        fields = [field for each in self.dicts if isinstance(each, TypedDict) for field in each.fields]
        return {
            name: Place([*self._entry.shapes, *(field.shape for field in fields if field.name == name)])
            for name in {field.name for field in fields}
        }

    def entry_at(self, key: object) -> Place:
        return self._fields.get(key, self._entry) if type(key) is str else self._entry

    @functools.cached_property
    def has_only_any(self) -> bool:
        """Whether the hint is ``Any``, or containers of it such as ``list[dict[str, Any]]``, so that it converts all."""

        def is_open(shape: Shape, above: tuple[Shape, ...]) -> bool:
            below = [shape.item] if isinstance(shape, Items | Entries) else shape.children
            is_container = isinstance(shape, Items | Entries | Union | Wrapper) and shape not in above
            return type(shape) is Shape or (is_container and all(is_open(each, (*above, shape)) for each in below))

        return bool(self.shapes) and all(is_open(each, ()) for each in self.shapes)

    # Receiving

    @functools.cached_property
    def _below(self) -> list[Shape]:
        return [shape for each in self.shapes for child in each.children for shape in child.reachable]

    @functools.cached_property
    def _makes_parts(self) -> bool:
        return any(map(_is_made, self._below))

    @functools.cached_property
    def _makes_tuples_below(self) -> bool:
        return any(map(_is_tuple, self._below))

    @functools.cached_property
    def _reads_parts(self) -> bool:
        has_keys = any(isinstance(each, Entries) and each.key.wire != (str,) for each in (*self.shapes, *self._below))
        return has_keys or any(is_leaf_of(each, float, *BYTES) for each in self._below)

    @functools.cached_property
    def makes_containers(self) -> bool:
        """Whether restore() may change data that comes from this package in its default encoding."""
        return any(map(_is_made, self.shapes)) or self._makes_parts

    @functools.cached_property
    def makes_tuples(self) -> bool:
        return any(map(_is_tuple, self.shapes)) or self._makes_tuples_below

    def restore(self, data: Any, notes: Notes) -> Any:
        """Undo what a serializer has done to a value of the hinted type, and return other data as it is."""
        kind = type(data)
        if kind is str:
            return self._restore_text(data, notes) if notes.has_texts else data
        if self.takes_any or not (kind is dict or kind in ARRAYS):
            return data
        looks_within = (
            self._makes_parts
            or (notes.lacks_tuples and self._makes_tuples_below)
            or (notes.has_texts and self._reads_parts)
        )
        if kind is dict:
            return self._restore_dict(data, notes, looks_within)
        if looks_within and self.sequences:
            with contextlib.suppress(TypeError):  # An item of a set has become unhashable.
                data = kind([self.item_at(at).restore(item, notes) for at, item in enumerate(data)])
        return self._as_hinted_sequence(data, notes)

    def _restore_text(self, text: str, notes: Notes) -> Any:
        """Return the float or the bytes that a text stands for, if the hint wants one and no text."""
        if self._takes_text:
            return text
        if float in self._wire and spells_a_float(text):
            return float(text)
        if self.takes_bytes and SHOWN_RESULT in notes.annotations:  # This is how HTTP callers get bytes.
            with contextlib.suppress(ValueError):
                return base64.b64decode(text, validate=True)
        return text

    def _restore_dict(self, data: dict[Any, Any], notes: Notes, looks_within: bool) -> Any:
        if not self.dicts:
            return restore_bytes(data) if self.takes_bytes and len(data) == 2 else data
        if looks_within:
            keys = [self.key.restore_key(key) for key in data] if notes.is_json else data
            items = [self.entry_at(key).restore(item, notes) for key, item in data.items()]
            data = dict(zip(keys if len(set(keys)) == len(data) else data, items, strict=True))
        first = self.dicts[0]
        return first.make(data) if _is_made(first) and isinstance(first, Entries) else data

    def restore_key(self, key: object) -> object:
        """Return the number, bool or None that JSON has written as a key, if the hint wants one and no text."""
        if type(key) is not str or not self._wire.isdisjoint((str, object)):
            return key
        with contextlib.suppress(ValueError):
            value = json.loads(key)
            if type(value) in self._wire or (type(value) is int and float in self._wire):
                return value
        return key

    def _as_hinted_sequence(self, data: Any, notes: Notes) -> Any:
        """Convert a sequence that may stand for the hinted one. Any other arrives as it was sent.

        Serpent writes an empty set as a tuple, and a frozenset as a set. ``@pc.typed`` sends a set or a deque as a list.
        """
        if not self._sequence_classes or isinstance(data, self._sequence_classes):
            return data
        cls, kind = self._sequence_classes[0], type(data)
        is_lost_by_serpent = (kind is tuple and not data) or (kind is set and cls is frozenset)
        if is_lost_by_serpent or (kind is list and (notes.lacks_tuples or cls is not tuple)):
            with contextlib.suppress(TypeError):  # An item of a set is unhashable.
                made = cls(data)
                was_a_list = len(made) != len(data) and not notes.lacks_tuples
                return data if was_a_list else made
        return data

    @functools.cached_property
    def _sequence_classes(self) -> tuple[Any, ...]:
        """The classes that a list has to become. There are none if the hint takes a list."""
        classes = tuple(each.make if isinstance(each, Items) else tuple for each in self.sequences)
        return () if list in classes else classes


def _is_tuple(shape: Shape) -> bool:
    return isinstance(shape, Row) or (isinstance(shape, Items) and shape.make is tuple)


def _is_made(shape: Shape) -> bool:
    """Report whether a shape is that of a container which even this package may deliver as another one."""
    return isinstance(shape, Items | Entries) and shape.make not in (list, tuple, dict)


UNHINTED = Place(())
ANYTHING = Place([Shape()])
