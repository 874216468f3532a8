"""Describes a value as text that a record can keep.

Unlike ``repr``, the text has the class of every part, and does not depend on the version of a library or on the order
of a set. Unlike ``==``, it tells ``Decimal("1.10")`` from ``Decimal("1.1")``, and ``1`` from ``True``.
"""

import dataclasses
import datetime
import enum

import attrs
import msgspec
import numpy
import pydantic


def describe(value):
    if value is None or type(value) in (bool, int, float, str, bytes):
        return repr(value)
    return f"{type(value).__name__}({', '.join(_parts(value))})"


def _parts(value):
    if (names := _field_names(value)) is not None:
        return [f"{name}={describe(getattr(value, name))}" for name in names] + _unset(value)
    match value:
        case enum.Enum():
            return [value.name]
        case dict():
            return [f"{describe(key)}: {describe(item)}" for key, item in value.items()]
        case list() | tuple():
            return map(describe, value)
        case set() | frozenset():
            return sorted(map(describe, value))
        case bytearray():
            return [value.hex()]
        case datetime.date() | datetime.time():
            return [value.isoformat()]
        case numpy.ndarray():
            return [value.dtype.str, str(value.shape), str(value.tolist())]
        case pydantic.SecretStr():
            return [value.get_secret_value()]
    return [str(value)]


def _field_names(value):
    """Return the names of a record's fields, or None if the value is no record."""
    cls = type(value)
    if dataclasses.is_dataclass(cls):
        return [field.name for field in dataclasses.fields(cls)]
    if attrs.has(cls):
        return list(attrs.fields_dict(cls))
    if isinstance(value, pydantic.BaseModel):
        return [*cls.model_fields, *(value.model_extra or ()), *cls.__private_attributes__]
    if isinstance(value, msgspec.Struct):
        return cls.__struct_fields__
    if isinstance(value, tuple):
        return getattr(cls, "_fields", None)
    return getattr(cls, "DESCRIBED_FIELDS", None)  # a plain class names them itself


def _unset(value):
    if not isinstance(value, pydantic.BaseModel):
        return []
    return [f"{name} is unset" for name in type(value).model_fields if name not in value.model_fields_set]
