"""Checks that let a long list skip the shapes. Each looks at all values of one place at a time, so its loops run in C."""

from __future__ import annotations

import datetime
import itertools
import operator
from collections.abc import Callable, Collection
from typing import Any

from ._containers import Entries, Items
from ._leaves import is_leaf_of
from ._plain import FLAT
from ._records import Record
from ._shape import Shape, Wrapper
from ._unions import Union


def are_exact(shape: Shape, values: Collection[Any], with_leaves: bool) -> bool:
    """Report whether each record and container within the values has exactly its hinted class.

    With ``with_leaves``, no record or container may take the place of a text, a number or the like.
    """

    def check(shape: Shape, values: Collection[Any]) -> bool:
        if not values:
            return True
        if not _has_parts(shape):
            return not with_leaves or all(_may_stand_for(kind, shape) for kind in set(map(type, values)))
        if isinstance(shape, Union):
            return len(shape.alternatives) == 1 and check(shape.alternatives[0], _without_none(values))
        if not isinstance(shape, Record):
            return _holds_for_items(check, shape, values, with_leaves)

        fields = [field for field in shape.fields if with_leaves or _has_parts(field.shape)]
        columns = ((field.shape, list(map(operator.attrgetter(field.name), values))) for field in fields)
        return _are_of(shape.cls, values) and all(itertools.starmap(check, columns))

    return check(shape, values)


def are_usual(shape: Shape, data: Collection[Any], needs_care: Callable[[Shape], bool] = lambda shape: False) -> bool:
    """Report whether each record within the data has just the keys that a sender with the same class writes."""

    def check(shape: Shape, data: Collection[Any]) -> bool:
        if not data or not shape.needs_preparation:
            return True
        if needs_care(shape):
            return False
        if isinstance(shape, Wrapper):
            return check(shape.inner, data)
        if isinstance(shape, Union):
            return len(shape.alternatives) == 1 and check(shape.alternatives[0], _without_none(data))
        if not isinstance(shape, Record):
            return _holds_for_items(check, shape, data, with_leaves=False)

        keys = shape.usual_keys
        have_keys = _are_of(dict, data) and {len(keys)}.issuperset(map(len, data)) and keys >= set().union(*data)
        columns = ((field.shape, list(map(operator.itemgetter(field.key), data))) for field in shape.nested_fields)
        return have_keys and all(itertools.starmap(check, columns))

    return check(shape, data)


def _holds_for_items(
    check: Callable[[Shape, Collection[Any]], bool], shape: Shape, containers: Collection[Any], with_leaves: bool
) -> bool:
    if isinstance(shape, Items) and _are_of(list, containers):
        groups: Any = containers
    elif isinstance(shape, Entries) and _are_of(dict, containers):
        if with_leaves and not check(shape.key, list(itertools.chain.from_iterable(containers))):
            return False
        groups = map(dict.values, containers)
    else:
        return False
    if not (with_leaves or _has_parts(shape.item)):
        return True
    return check(shape.item, list(itertools.chain.from_iterable(groups)))


def _may_stand_for(kind: type, leaf: Shape) -> bool:
    """msgpack has a type of its own for a datetime, which the receiver would not take for a text."""
    return is_leaf_of(leaf, datetime.datetime) if issubclass(kind, datetime.datetime) else issubclass(kind, FLAT)


def _has_parts(shape: Shape) -> bool:
    return bool(shape.children) or shape.is_record


def _are_of(cls: type, values: Collection[Any]) -> bool:
    return {cls}.issuperset(map(type, values))


def _without_none(values: Collection[Any]) -> list[Any]:
    return [value for value in values if value is not None]
