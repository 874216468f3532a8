"""Refuses a value of numpy or pandas that would not arrive whole. Only the application imports those libraries.

The writers call these functions at the point where they would drop something. So a value that has a registered
converter, or that a ``__getstate__`` leaves out, is never refused.
"""

from __future__ import annotations

import functools
import numbers
import sys
from collections.abc import Iterator
from typing import Any

from .._errors import SerializeError
from . import _packed

_LIBRARIES = ("numpy", "pandas")
# These keep their values in C, where a serializer that writes attributes does not find them.
_WITH_HIDDEN_CONTENT = (
    "numpy.ndarray",
    "pandas.DataFrame",
    "pandas.Index",
    "pandas.Period",
    "pandas.Series",
    "pandas.Timedelta",
    "pandas._libs.arrays.NDArrayBacked",
    "pandas._libs.missing.NAType",
)
_ADVICE = "see docs/reference/values.md#numpy-and-pandas"
_NANOSECONDS = "would lose its nanoseconds, so round it to microseconds"


class Loss(ValueError):
    """A hinted value would not arrive whole. The shapes add its path."""


def has_content_outside_attributes(cls: type) -> bool:
    """Report whether an instance loses content if it is written as its attributes, or as its library's state."""
    if "numpy" not in sys.modules or not _is_subclass(cls, *_WITH_HIDDEN_CONTENT):
        return False
    author_of_state = next((base for base in cls.__mro__ if "__getstate__" in vars(base)), object)
    return author_of_state is object or _is_of_library(author_of_state)


def refusal(value: object, what: str = "would have no values") -> SerializeError:
    """Return the error for a value without a hint."""
    return SerializeError(_described(value, what))


def check_array(value: object) -> None:
    """Refuse an array that is more than the dtype, the shape and the items that a typed call sends."""
    if _is_special_array(type(value)):
        raise Loss(_described(value, "would arrive as a plain array, so convert it with numpy.asarray"))


def check_array_hint(cls: type) -> None:
    """Refuse a hint that arriving arrays would not fit."""
    if _is_special_array(cls):
        raise TypeError(f"a {cls.__name__} would arrive as a plain array, so hint it as numpy.ndarray: {_ADVICE}")


def check_nanoseconds(value: object) -> None:
    """Refuse a time or a duration that is finer than the standard class as which it is sent."""
    if _has_nanoseconds(value):
        raise Loss(_described(value, _NANOSECONDS))


def check_msgpack(value: object) -> None:
    """Refuse a value that Pyro5's msgpack writes as a long integer or as a datetime, although it is neither."""
    cls: type = type(value)
    if not _is_of_library(cls):
        return
    is_fraction = isinstance(value, numbers.Number) and not isinstance(value, numbers.Integral | complex)
    if is_fraction or _is_subclass(cls, "numpy.timedelta64"):
        raise refusal(value, "would be sent by msgpack in a form that Python cannot read")
    if _has_nanoseconds(value):
        raise refusal(value, _NANOSECONDS)


def check_marshalled(value: object) -> None:
    """Refuse the arrays and numbers that marshal writes as their raw bytes. It has no hook, so this looks for them."""
    if type(value) in _packed.SCALARS_AND_BYTES or "numpy" not in sys.modules or _packed.is_plain([value]):
        return
    for item in _items_in(value):
        cls: type = type(item)
        if _is_subclass(cls, "numpy.ndarray", "numpy.generic") and not isinstance(item, bytes):
            raise refusal(item, "would be sent by marshal as raw bytes")


def _described(value: object, what: str) -> str:
    return f"an instance of {type(value).__name__} {what}: {_ADVICE}"


def _is_special_array(cls: type) -> bool:
    """Report whether a subclass of ndarray may mean more than its items, as a matrix or an array with a unit does."""
    if not _is_subclass(cls, "numpy.ndarray"):
        return False
    numpy = sys.modules["numpy"]
    return cls not in (numpy.ndarray, numpy.memmap)


def _has_nanoseconds(value: Any) -> bool:
    cls: type = type(value)
    if _is_subclass(cls, "pandas.Timestamp"):
        return bool(value.nanosecond)
    if _is_subclass(cls, "pandas.Timedelta"):
        return bool(value.nanoseconds)
    if _is_subclass(cls, "numpy.datetime64", "numpy.timedelta64"):
        is_finer = value.dtype.name.endswith(("ns]", "ps]", "fs]", "as]"))
        is_missing = value.item() is None
        return is_finer and not is_missing and bool(value.astype(f"{value.dtype.kind}8[us]") != value)
    return False


def _items_in(value: object) -> Iterator[object]:
    """Yield a value and what its plain containers hold. A dict with a class name is an object, and no container."""
    seen: set[int] = set()
    pending = [value]
    while pending:
        item: Any = pending.pop()
        if id(item) in seen:
            continue
        seen.add(id(item))
        yield item
        if isinstance(item, dict) and "__class__" not in item:
            pending += [*item.keys(), *item.values()]
        elif isinstance(item, list | tuple | set | frozenset):
            pending += item


def _is_of_library(cls: type) -> bool:
    return str(cls.__module__).partition(".")[0] in _LIBRARIES


@functools.lru_cache(maxsize=1024)
def _is_subclass(cls: type, *names: str) -> bool:
    """Report whether a class derives from one of the named ones. None does from a class that is not imported yet."""
    places = (name.rpartition(".") for name in names)
    return any(issubclass(cls, getattr(sys.modules.get(module), name, ())) for module, _, name in places)
