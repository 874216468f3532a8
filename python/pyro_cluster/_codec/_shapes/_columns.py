"""Checks that let a long list skip the conversion of each item.

Each check handles a column at a time, such as one field of all records, so that its loops run in C.
"""

from __future__ import annotations

import collections
import datetime
import decimal
import enum
import itertools
import operator
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from ._containers import Entries, Items
from ._leaves import is_leaf_of
from ._plain import FLAT, SCALARS
from ._records import Record
from ._shape import Shape, Wrapper
from ._unions import Union

type Column = tuple[Shape, Collection[Any]]
type Check = Callable[[Collection[Any]], bool]


def exactness_check(shape: Shape, with_leaves: bool) -> Check:
    """Return a function that reports whether each record and container within some values has exactly its hinted class.

    A dict may stand for a record if it has just the record's keys.
    With ``with_leaves``, no record or container may take the place of a text, a number or the like.
    The shape must not be recursive. It is walked once, here, since that takes longer than to check a hundred records.
    """
    if not _has_parts(shape):
        return _leaf_check(shape) if with_leaves else lambda values: True
    if isinstance(shape, Union):
        return _union_check(shape, with_leaves)
    if isinstance(shape, Record):
        return _record_check(shape, with_leaves)

    cls, parts = _class_and_parts(shape)
    are_of_class = {cls}.issuperset
    below = [(take, exactness_check(part, with_leaves)) for part, take in parts if with_leaves or _has_parts(part)]

    def are_exact(values: Collection[Any]) -> bool:
        if not are_of_class(map(type, values)):
            return False
        for take, check in below:
            if not check(list(take(values))):
                return False
        return True

    return are_exact


def _record_check(record: Record, with_leaves: bool) -> Check:
    fields = [field for field in record.fields if with_leaves or _has_parts(field.shape)]
    checks = [exactness_check(field.shape, with_leaves) for field in fields]
    of_instances = [(operator.attrgetter(field.name), check) for field, check in zip(fields, checks, strict=True)]

    # The leaves of a dict are always checked, since a row of a database often has other types than its hints.
    if not with_leaves:
        checks = [exactness_check(field.shape, with_leaves=True) for field in record.fields]
    of_dicts = [(operator.itemgetter(field.key), check) for field, check in zip(record.fields, checks, strict=True)]
    are_of_class = {record.cls}.issuperset

    def are_exact(values: Collection[Any]) -> bool:
        columns: Sequence[tuple[Callable[[Any], Any], Check]]
        if are_of_class(map(type, values)):
            columns = of_instances
        elif record.tag is None and _are_dicts_of(record, values):  # No check covers the value of a tag.
            columns = of_dicts
        else:
            return False
        for get, check in columns:
            if not check(list(map(get, values))):
                return False
        return True

    return are_exact


def _class_and_parts(shape: Shape) -> tuple[type, list[tuple[Shape, Callable[[Any], Iterable[Any]]]]]:
    """Return the class of a container, and its parts, each with a function that extracts its column."""
    flatten = itertools.chain.from_iterable
    if isinstance(shape, Items):
        return list, [(shape.item, flatten)]
    assert isinstance(shape, Entries)
    return dict, [(shape.key, flatten), (shape.item, lambda dicts: flatten(map(dict.values, dicts)))]


def _leaf_check(leaf: Shape) -> Check:
    def are_flat(values: Collection[Any]) -> bool:
        kinds = set(map(type, values))
        return kinds <= SCALARS or all(_may_stand_for(kind, leaf) for kind in kinds)

    return are_flat


def _union_check(union: Union, with_leaves: bool) -> Check:
    checks = {each: exactness_check(each, with_leaves) for each in union.alternatives}

    def are_exact(values: Collection[Any]) -> bool:
        columns = _by_alternative(union, values, lambda value: union.by_class.get(type(value)))
        return columns is not None and all(checks[alternative](items) for alternative, items in columns)

    return are_exact


def have_exact_keys(
    shape: Shape, data: Collection[Any], needs_care: Callable[[Shape], bool] = lambda shape: False
) -> bool:
    """Report whether each record has just the keys that its class writes, and no union has a choice to make."""

    def split(shape: Shape, data: Collection[Any]) -> list[Column] | None:
        """Return the columns nested in this column, or None if it fails the check."""
        if not shape.needs_preparation:
            return []
        if needs_care(shape):
            return None
        if isinstance(shape, Wrapper):
            return [(shape.inner, data)]
        if isinstance(shape, Union):
            return _by_alternative(shape, data, shape.sole_candidate)
        if not isinstance(shape, Record):
            return _items(shape, data)
        if not _are_dicts_of(shape, data):
            return None
        return [(field.shape, list(map(operator.itemgetter(field.key), data))) for field in shape.nested_fields]

    pending = [(shape, data)]
    while pending:
        shape, data = pending.pop()
        below = split(shape, data) if data else []
        if below is None:
            return False
        pending += below
    return True


def _by_alternative(union: Union, items: Collection[Any], choose: Callable[[Any], Shape | None]) -> list[Column] | None:
    if union.scalars.issuperset(map(type, items)):
        return []
    items = [item for item in items if type(item) not in union.scalars]
    if len(union.alternatives) == 1 and not union.is_ambiguous:
        return [(union.alternatives[0], items)]
    columns = collections.defaultdict(list)
    for item in items:
        alternative = choose(item)
        if alternative is None:
            return None
        columns[alternative].append(item)
    return list(columns.items())


def _items(shape: Shape, containers: Collection[Any]) -> list[Column] | None:
    if not isinstance(shape, (Items, Entries)):
        return None
    cls, parts = _class_and_parts(shape)
    if not _are_of(cls, containers):
        return None
    return [(part, list(take(containers))) for part, take in parts if part.needs_preparation]


def _may_stand_for(kind: type, leaf: Shape) -> bool:
    """Report whether a value of this class can be packed for the leaf without conversion.

    msgpack has a type of its own for a datetime, which the receiver would not accept as a string.
    msgspec would write a duration as text, and not as seconds. The value of an enum may be a duration or a record.
    """
    if issubclass(kind, datetime.timedelta):
        return False
    if issubclass(kind, enum.Enum) and not issubclass(kind, str | int):
        return is_leaf_of(leaf, kind)
    if kind is decimal.Decimal and is_leaf_of(leaf, int, float):  # the leaf converts it
        return False
    return is_leaf_of(leaf, datetime.datetime) if issubclass(kind, datetime.datetime) else issubclass(kind, FLAT)


def _has_parts(shape: Shape) -> bool:
    return bool(shape.children) or shape.is_record


def _are_dicts_of(record: Record, values: Collection[Any]) -> bool:
    """Report whether all values are dicts that have just the keys that the record's class writes."""
    keys = record.usual_keys
    return _are_of(dict, values) and {len(keys)}.issuperset(map(len, values)) and keys >= set().union(*values)


def _are_of(cls: type, values: Collection[Any]) -> bool:
    return {cls}.issuperset(map(type, values))
