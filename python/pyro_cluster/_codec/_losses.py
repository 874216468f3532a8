"""Tells a sender that a value of numpy or pandas does not arrive whole. Only the application imports those libraries.

The writers call these functions at the point where they drop something. So a value that has a registered converter, or
that a ``__getstate__`` leaves out, is never reported.
"""

from __future__ import annotations

import functools
import logging
import numbers
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from .._errors import SerializeError
from . import _packed
from ._read_back import warn_once

log = logging.getLogger("pyro_cluster.typed")

EVENT: ContextVar[object] = ContextVar("pyro_cluster.event", default=None)
"""The data of the event that is being written. The hooks of the serializers cannot take it as an argument."""

IS_COMPARING = ContextVar("pyro_cluster.is_comparing", default=False)
"""Whether values are being converted only to compare them, so that nothing is lost."""

_LIBRARIES = ("numpy", "pandas")
# These keep all their values in C, where a serializer that writes attributes does not find them.
_WRITTEN_EMPTY = ("numpy.ndarray", "pandas.DataFrame", "pandas.Period", "pandas._libs.arrays.NDArrayBacked")
# A converter of the receiver might make something of the attributes of these.
_WRITTEN_IN_PART = ("pandas.Series", "pandas.Index", "pandas.Timedelta", "pandas._libs.missing.NAType")
_ADVICE = "see docs/values.md#numpy-and-pandas"


def has_content_outside_attributes(cls: type) -> bool:
    """Report whether an instance loses content if it is written as its attributes, or as its library's state."""
    if "numpy" not in sys.modules or not _is_subclass(cls, *_WRITTEN_EMPTY, *_WRITTEN_IN_PART):
        return False
    author_of_state = next((base for base in cls.__mro__ if "__getstate__" in vars(base)), object)
    return author_of_state is object or _is_of_library(author_of_state)


def report_instance(value: object) -> None:
    """Report a value that has been written as its class name and its attributes, which lack its content.

    ``{"rows": frame}`` is refused as an event, since no subscriber could tell the publisher. In a call, or in an
    attribute of another object, a frame gets only a warning, because a receiver that ignores it works.
    """
    cls: type = type(value)
    is_empty = _is_of_library(cls) and _is_subclass(cls, *_WRITTEN_EMPTY)
    if is_empty and any(item is value for item in _items_in(EVENT.get())):
        raise SerializeError(f"the event was not published, since its {cls.__name__} would have no values: {_ADVICE}")
    _warn(value, "is sent without its content")


def check_array(value: object) -> None:
    """Report an array that is more than the dtype, the shape and the items that a typed call sends."""
    if _is_special_array(type(value)):
        _warn(value, "arrives as a plain array")


@functools.lru_cache(maxsize=256)
def check_array_hint(cls: type) -> None:
    """Report, once, a hint that arriving arrays will not fit. It logs, so that no filter makes an import fail."""
    if _is_special_array(cls):
        log.warning("a value that is hinted as %s arrives as a plain array: %s", cls.__name__, _ADVICE)


def check_nanoseconds(value: object) -> None:
    """Report a time or a duration that is finer than the standard class as which it is sent."""
    if _has_nanoseconds(value):
        _warn(value, "has nanoseconds, which Python's times cannot hold")


def check_msgpack(value: object) -> None:
    """Report a value that Pyro5's msgpack writes as a long integer or as a datetime, although it is neither."""
    cls: type = type(value)
    if not _is_of_library(cls):
        return
    is_fraction = isinstance(value, numbers.Number) and not isinstance(value, numbers.Integral | complex)
    if is_fraction or _is_subclass(cls, "numpy.timedelta64"):
        _warn(value, "is sent by msgpack in a form that Python cannot read")
    else:
        check_nanoseconds(value)


def check_marshalled(value: object) -> None:
    """Report the arrays and numbers that marshal writes as their raw bytes. It has no hook, so this looks for them."""
    if type(value) in _packed.SCALARS_AND_BYTES or "numpy" not in sys.modules or _packed.is_plain([value]):
        return
    for item in _items_in(value):
        cls: type = type(item)
        if _is_subclass(cls, "numpy.ndarray", "numpy.generic") and not isinstance(item, bytes):
            _warn(item, "is sent by marshal as raw bytes")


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


def _warn(value: object, what: str) -> None:
    if not IS_COMPARING.get():
        warn_once(f"an instance of {type(value).__name__} {what}: {_ADVICE}")
