"""Checks that let a long list skip the shapes. Each looks at all values of one place at a time, so its loops run in C."""

from __future__ import annotations

import collections
import datetime
import decimal
import itertools
import operator
from collections.abc import Callable, Collection
from typing import Any, TypeAlias

from ._containers import Entries, Items
from ._leaves import is_leaf_of
from ._plain import FLAT
from ._records import Record
from ._shape import Shape, Wrapper
from ._unions import Union

Column: TypeAlias = tuple[Shape, Collection[Any]]
Split: TypeAlias = Callable[[Shape, Collection[Any]], "list[Column] | None"]


def _all_pass(split: Split, first: Column) -> bool:
    """``split`` returns the columns below one, or None if that fails the check."""
    pending = [first]
    while pending:
        shape, items = pending.pop()
        below = split(shape, items) if items else []
        if below is None:
            return False
        pending += below
    return True


def are_exact(shape: Shape, values: Collection[Any], with_leaves: bool) -> bool:
    """Report whether each record and container within the values has exactly its hinted class.

    With ``with_leaves``, no record or container may take the place of a text, a number or the like.
    """

    def split(shape: Shape, values: Collection[Any]) -> list[Column] | None:
        if not _has_parts(shape):
            return (
                [] if not with_leaves or all(_may_stand_for(kind, shape) for kind in set(map(type, values))) else None
            )
        if isinstance(shape, Union):
            return _by_alternative(shape, values, lambda value: shape.by_class.get(type(value)))
        if not isinstance(shape, Record):
            return _items(shape, values, lambda part: with_leaves or _has_parts(part))
        if not _are_of(shape.cls, values):
            return None
        fields = [field for field in shape.fields if with_leaves or _has_parts(field.shape)]
        return [(field.shape, list(map(operator.attrgetter(field.name), values))) for field in fields]

    return _all_pass(split, (shape, values))


def are_usual(shape: Shape, data: Collection[Any], needs_care: Callable[[Shape], bool] = lambda shape: False) -> bool:
    """Report whether each record has just the keys that its class writes, and no union has a choice to make."""

    def split(shape: Shape, data: Collection[Any]) -> list[Column] | None:
        if not shape.needs_preparation:
            return []
        if needs_care(shape):
            return None
        if isinstance(shape, Wrapper):
            return [(shape.inner, data)]
        if isinstance(shape, Union):
            return _by_alternative(shape, data, shape.only_taker)
        if not isinstance(shape, Record):
            return _items(shape, data, operator.attrgetter("needs_preparation"))
        keys = shape.usual_keys
        if not (_are_of(dict, data) and {len(keys)}.issuperset(map(len, data)) and keys >= set().union(*data)):
            return None
        return [(field.shape, list(map(operator.itemgetter(field.key), data))) for field in shape.nested_fields]

    return _all_pass(split, (shape, data))


def _by_alternative(union: Union, items: Collection[Any], choose: Callable[[Any], Shape | None]) -> list[Column] | None:
    if union.scalars.issuperset(map(type, items)):
        return []
    items = [item for item in items if type(item) not in union.scalars]
    if len(union.alternatives) == 1 and not union.has_lookalikes:
        return [(union.alternatives[0], items)]
    columns = collections.defaultdict(list)
    for item in items:
        alternative = choose(item)
        if alternative is None:
            return None
        columns[alternative].append(item)
    return list(columns.items())


def _items(shape: Shape, containers: Collection[Any], matters: Callable[[Shape], bool]) -> list[Column] | None:
    if isinstance(shape, Items) and _are_of(list, containers):
        groups: list[tuple[Shape, Any]] = [(shape.item, containers)]
    elif isinstance(shape, Entries) and _are_of(dict, containers):
        groups = [(shape.key, containers), (shape.item, map(dict.values, containers))]
    else:
        return None
    return [(part, list(itertools.chain.from_iterable(group))) for part, group in groups if matters(part)]


def _may_stand_for(kind: type, leaf: Shape) -> bool:
    """msgpack has a type of its own for a datetime, which the receiver would not take for a text."""
    if kind is decimal.Decimal and is_leaf_of(leaf, int, float):  # the leaf converts it
        return False
    return is_leaf_of(leaf, datetime.datetime) if issubclass(kind, datetime.datetime) else issubclass(kind, FLAT)


def _has_parts(shape: Shape) -> bool:
    return bool(shape.children) or shape.is_record


def _are_of(cls: type, values: Collection[Any]) -> bool:
    return {cls}.issuperset(map(type, values))
