"""Converts values to plain data by their classes, without hints. Only the application imports pydantic and numpy."""

from __future__ import annotations

import base64
import collections
import datetime
import enum
import ipaddress
import json
import pathlib
import sys
import typing
import uuid
from collections import abc
from collections.abc import Callable
from contextvars import ContextVar
from decimal import Decimal
from typing import Any

import msgspec

from .. import _losses

SCALARS: frozenset[type] = frozenset({int, float, str, bool, type(None)})
BYTES = (bytes, bytearray, memoryview)

TEXTS = (
    pathlib.PurePath,
    ipaddress.IPv4Address,
    ipaddress.IPv6Address,
    ipaddress.IPv4Network,
    ipaddress.IPv6Network,
    complex,
)
"""The classes that travel as the text that their constructors take."""

FLAT = (*SCALARS, *BYTES, *TEXTS, datetime.date, datetime.time, datetime.timedelta, Decimal, enum.Enum, uuid.UUID)
"""The classes whose values have no parts."""

ARRAY_KINDS = "biufcmMSU"
"""The kinds of numpy dtypes that can be sent. This excludes records, and objects, whose buffer has pointers."""

WINDOWS_PATHS: ContextVar[dict[int, str] | None] = ContextVar("windows_paths", default=None)
"""Collects the texts that a dump makes of relative Windows paths, by their identities. See _paths.py."""

FOR_HTTP = ContextVar("pyro_cluster.for_http", default=False)
"""Whether a result for the gateway is being written. msgspec's hooks cannot take this as an argument."""

_EXACT_SECONDS = 2**33  # 272 years, below which a float tells microseconds apart
KEPT = (*BYTES, datetime.timedelta)  # These stay unconverted, since their wire forms depend on the serializer.


def is_subclass(cls: Any, module: str, name: str) -> bool:
    """Report whether a hint names a subclass of a class that the application may have imported."""
    cls = typing.get_origin(cls) or cls
    return isinstance(cls, type) and issubclass(cls, getattr(sys.modules.get(module), name, ()))


def is_model_class(cls: Any) -> bool:
    return is_subclass(cls, "pydantic", "BaseModel")


def is_record_class(cls: type) -> bool:
    marks = "__dataclass_fields__", "__attrs_attrs__", "__struct_fields__"
    return is_model_class(cls) or any(hasattr(cls, mark) for mark in marks)


def record_classes(value: Any) -> list[type]:
    """Return the class of a record, or those of the records in a container or in the member of an enum."""
    if is_record_class(type(value)) or hasattr(value, "_fields"):
        return [type(value)]
    if isinstance(value, enum.Enum):
        return record_classes(value.value)
    items = value.values() if isinstance(value, abc.Mapping) else value
    is_container = isinstance(items, abc.Sequence | abc.Set | abc.ValuesView) and not isinstance(items, (str, *BYTES))
    return [cls for item in items for cls in record_classes(item)] if is_container else []


def plain(value: object, convert: Callable[[Any], Any]) -> Any:
    """Return a value as plain data, or raise TypeError. ``convert`` gets the parts that msgspec does not know."""
    if isinstance(value, collections.OrderedDict):
        value = dict(value.items())  # msgspec would read it in the order of insertion
    return msgspec.to_builtins(value, builtin_types=KEPT, enc_hook=convert)


def path_of_unsendable(value: object, convert: Callable[[object], object]) -> str:
    """Return the place within dicts and lists at which a conversion has failed, since msgspec does not say."""
    items = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list | tuple) else ()
    for step, item in items:
        try:
            convert(item)
        except TypeError, ValueError:
            return (f".{step}" if isinstance(step, str) else f"[{step!r}]") + path_of_unsendable(item, convert)
    return ""


def convert_unknown(value: Any) -> Any:
    """Convert a value that msgspec does not know, other than a model."""
    cls = type(value)
    if is_subclass(cls, "numpy", "generic"):
        kind = value.dtype.kind
        is_in_nanoseconds = kind in "mM" and type(value.item()) is int
        if is_in_nanoseconds:
            _losses.check_nanoseconds(value)
        return (value.astype(f"{kind}8[us]") if is_in_nanoseconds else value).item()
    if is_subclass(cls, "numpy", "ndarray") and not is_subclass(cls, "numpy.ma", "MaskedArray"):
        if value.dtype.kind not in ARRAY_KINDS:
            raise TypeError(f"an array of {value.dtype} cannot be sent")
        _losses.check_array(value)
        return {"dtype": value.dtype.str, "shape": list(value.shape), "data": value.tobytes()}
    for base, convert in _CONVERSIONS:
        if isinstance(value, base):
            return convert(value)
    raise TypeError(f"an instance of {cls.__qualname__} cannot be sent")


def _date_text(value: datetime.date) -> str:
    is_a_time = value == value  # noqa: PLR0124 (pandas' NaT is a datetime that equals nothing)
    if not is_a_time:
        raise TypeError(f"{value!r} cannot be sent: use None for a missing time")
    _losses.check_nanoseconds(value)
    return value.isoformat()


def _plain_duration(value: datetime.timedelta) -> datetime.timedelta:
    _losses.check_nanoseconds(value)
    return datetime.timedelta(value.days, value.seconds, value.microseconds)


def _windows_path_text(path: pathlib.PureWindowsPath) -> str:
    texts = WINDOWS_PATHS.get()
    if texts is None or path.drive:
        return str(path)
    # Copy the string to give it a unique id(). A path caches its string, which may also occur elsewhere in the value.
    text = "".join(str(path))
    texts[id(text)] = text
    return text


_CONVERSIONS: list[tuple[Any, Callable[[Any], object]]] = [
    (str, str.__str__),
    (int, int),
    (float, float),
    (bytes, bytes),
    (datetime.date, _date_text),
    (datetime.timedelta, _plain_duration),
    (complex, lambda value: repr(complex(value)).strip("()")),
    (pathlib.PureWindowsPath, _windows_path_text),
    (TEXTS, str),
    (abc.Mapping, dict),
    ((abc.Sequence, abc.Set, abc.ValuesView), list),
]


def in_lists_and_seconds(data: Any) -> Any:
    """Replace each timedelta by its seconds, which is how serpent and Go write durations. Raise ValueError."""
    if isinstance(data, dict):
        return {key: in_lists_and_seconds(item) for key, item in data.items()}
    if isinstance(data, list | tuple):
        return [in_lists_and_seconds(item) for item in data]
    if not isinstance(data, datetime.timedelta):
        return data
    seconds = data.total_seconds()
    is_exact = abs(seconds) < _EXACT_SECONDS or not data.microseconds
    if not is_exact:
        raise ValueError(f"a duration of {data.days} days travels as a float of seconds, which has no microseconds")
    return seconds


def in_json_forms(data: Any) -> Any:
    """Replace bytes by base64 text, and raise ValueError for keys that JSON would lose."""
    if isinstance(data, list):
        return [in_json_forms(item) for item in data]
    if not isinstance(data, dict):
        return base64.b64encode(data).decode() if isinstance(data, BYTES) else data
    if any(isinstance(key, tuple) for key in data):
        raise ValueError("the serializer json cannot send a tuple as a key")
    converted = {in_json_forms(key): in_json_forms(item) for key, item in data.items()}
    texts = {key if isinstance(key, str) else json.dumps(key) for key in converted}
    if len(texts) != len(data):
        raise ValueError("the serializer json would write two keys as the same text")
    return converted


def mark_bytes(data: Any) -> Any:
    """Give bytes the form that they have in serpent, since pydantic would take base64 text for the bytes themselves."""
    if isinstance(data, dict):
        if any(isinstance(key, BYTES) for key in data):
            raise ValueError("the serializer json cannot send bytes as a key within a model")
        return {key: mark_bytes(item) for key, item in data.items()}
    if isinstance(data, list | tuple):
        return [mark_bytes(item) for item in data]
    return serpent_form(data) if isinstance(data, BYTES) else data


def serpent_form(data: bytes | bytearray | memoryview) -> dict[str, str]:
    return {"data": base64.b64encode(data).decode(), "encoding": "base64"}
