"""Looks into a result that has another class than its hint, to find what must not travel."""

from __future__ import annotations

import collections
from typing import Any

from .._shapes._plain import SCALARS, is_model_class
from .._shapes._records import Record, is_dict
from .._shapes._shape import Shape

_DICTS = frozenset({dict, collections.OrderedDict, collections.Counter})
_SEQUENCES = frozenset({list, tuple, set, collections.deque})


def _field_names(cls: type) -> set[str]:
    return {*getattr(cls, "__pydantic_fields__", ()), *getattr(cls, "__dataclass_fields__", ())}


def fields_as_dict(value: Any) -> dict[Any, Any] | None:
    """Return the fields of a dict, a dataclass or a model, or None for another object, such as a row of a database."""
    if is_dict(value):
        return dict(value)
    is_table = is_model_class(type(value)) and getattr(value, "model_config", {}).get("table")
    names = () if is_table else _field_names(type(value))
    return {name: getattr(value, name) for name in names if hasattr(value, name)} if names else None


def copied(data: Any) -> Any:
    """Copy the containers within data, so that a validator may change them. All other values are shared."""
    kind = type(data)
    if kind in _DICTS:
        copy = data.copy()
        for key, item in data.items():
            if type(item) not in SCALARS:
                copy[key] = copied(item)
        return copy
    if kind in _SEQUENCES:
        return kind(data if SCALARS.issuperset(map(type, data)) else map(copied, data))
    return data


def unhinted_names(shape: Shape, value: object) -> set[str]:
    """Return the fields that only the subclasses within a value have, and none of the hinted classes."""

    def find(shape: Shape, value: object) -> set[str]:
        is_cut = isinstance(shape, Record) and not shape.keeps_extra_fields
        below = [find(part, item) for _, part, item in shape.parts(value) if part.has_records]
        return (_field_names(type(value)) if is_cut else set()).union(*below)

    hinted = [each.usual_keys for each in shape.reachable if isinstance(each, Record)]
    return find(shape, value).difference(*hinted)


def without_keys(data: Any, keys: set[str]) -> Any:
    if isinstance(data, dict):
        return {key: without_keys(item, keys) for key, item in data.items() if key not in keys}
    return [without_keys(item, keys) for item in data] if isinstance(data, list | tuple) else data
