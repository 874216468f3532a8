"""Tells data from foreign objects, such as the request in an exception of an HTTP client.

Serializers write such an object with all its attributes, which may have the server's credentials, although no caller
can rebuild the object from them.
"""

from __future__ import annotations

import array
import collections
import datetime
import decimal
import enum
import numbers
import types
import uuid
from collections.abc import ItemsView, Iterable, Iterator, KeysView, ValuesView
from typing import Any

from Pyro5 import client, core

from ._shapes._plain import BYTES, TEXTS, is_model_class, is_record_class, is_subclass
from ._subclasses import is_registered

_VALUES = (
    *BYTES,
    *TEXTS,
    type(None),
    str,
    numbers.Number,
    decimal.Decimal,
    uuid.UUID,
    datetime.date,
    datetime.time,
    datetime.timedelta,
    enum.Enum,
    array.array,
    range,
    core.URI,
    client.Proxy,
)
_SEQUENCES = (list, tuple, set, frozenset, collections.deque, KeysView, ValuesView, ItemsView)
_MAPPINGS = (dict, types.MappingProxyType)  # Other mappings, such as HTTP headers, are foreign.
# These keep their items in attributes. A subclass may keep anything there.
_WRAPPERS = (collections.ChainMap, collections.UserDict, collections.UserList, collections.UserString)


def has_foreign_objects(value: object) -> bool:
    """Report whether a value has anything but data, records, exceptions and classes that are registered with Pyro."""
    return any(_contents(item) is None for item in _walk(value))


def has_models(value: object) -> bool:
    """Report whether a value has a pydantic model that is not registered with Pyro."""
    return any(is_model_class(type(item)) for item in _walk(value))


def has_masks(value: object) -> bool:
    """Report whether a value contains a pydantic model, or one of pydantic's secrets."""
    return any(is_model_class(type(item)) or hasattr(type(item), "get_secret_value") for item in _walk(value))


def has_bytes(value: object) -> bool:
    """Report whether a value is or contains bytes."""
    return any(isinstance(part, BYTES) for item in _walk([value]) for part in _contents(item) or ())


def exceptions_in(value: object) -> Iterator[BaseException]:
    """Yield the exceptions that a serializer would write with a value."""
    return (item for item in _walk(value, always=BaseException) if isinstance(item, BaseException))


def _walk(value: object, always: type | tuple[()] = ()) -> Iterator[object]:
    """Yield a value and its parts, except single values, and instances of registered classes other than ``always``."""
    seen: dict[int, object] = {}  # This keeps the objects alive, so that their ids are not reused.
    pending = [value]
    while pending:
        item = pending.pop()
        if isinstance(item, _VALUES) or id(item) in seen:
            continue
        if is_registered(type(item)) and not isinstance(item, always):
            continue
        seen[id(item)] = item
        yield item
        pending += _contents(item) or ()


def hides_parameters(error: BaseException) -> bool:
    """Report whether SQLAlchemy was told to keep the parameters of a statement out of its errors."""
    return is_subclass(type(error), "sqlalchemy.exc", "StatementError") and bool(vars(error).get("hide_parameters"))


def _contents(value: Any) -> Iterable[object] | None:
    """Return what a serializer would write of a value, or None for a foreign object."""
    cls = type(value)
    if isinstance(value, _MAPPINGS):
        return [*value.keys(), *value.values()]
    if isinstance(value, _SEQUENCES):
        return value
    if cls in _WRAPPERS:
        return list(vars(value).values())
    if isinstance(value, BaseException):
        return None if hides_parameters(value) else [*value.args, *vars(value).values()]
    if is_model_class(cls):  # its dump has only its fields, and fails if one is foreign
        return ()
    if is_subclass(cls, "numpy", "ndarray") or is_subclass(cls, "numpy", "generic"):
        return ()
    if not is_record_class(cls):
        return None
    slots = [name for base in cls.__mro__ for name in vars(base).get("__slots__", ()) if name != "__weakref__"]
    return [*getattr(value, "__dict__", {}).values(), *(getattr(value, name, None) for name in slots)]
