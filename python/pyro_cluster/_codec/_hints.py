"""Converts between plain data and the values that a type hint describes. msgspec does most of it."""

from __future__ import annotations

import base64
import collections
import datetime
import functools
import re
from typing import Any, get_args

import msgspec
from msgspec import inspect as shapes

from .._errors import SerializeError
from . import _third_party
from ._typed_records import Records, parts
from ._values import JSON, SERPENT

SCALARS = frozenset({int, float, str, bool, type(None)})
_KEYS = (
    shapes.AnyType,
    shapes.IntType,
    shapes.FloatType,
    shapes.StrType,
    shapes.BoolType,
    shapes.BytesType,
    shapes.EnumType,
    shapes.LiteralType,
    shapes.UUIDType,
    shapes.DecimalType,
    shapes.DateType,
    shapes.DateTimeType,
    shapes.TimeType,
)


class Hint:
    """A supported type hint. ``name`` begins the path in its errors, all of which are TypeErrors."""

    def __init__(self, hint: Any, name: str) -> None:
        self._hint, self._name = hint, name
        self.scalar: type | None = hint if isinstance(hint, type) and hint in SCALARS else None
        """The type of the values that need no conversion, if there is one."""
        try:
            _check_constraints(hint)
            self._shape = shapes.type_info(hint)
            below = list(parts(self._shape, set()))
            for part in below:
                _check(part)
        except TypeError as error:
            raise TypeError(f"{name} has an unsupported type hint: {error}") from None
        self._has_durations = any(isinstance(part, shapes.TimeDeltaType) for part in below)
        self.records = Records(self._shape)

    @staticmethod
    def of(hint: Any, name: str) -> Hint:
        return _cached(hint, name)

    def dump(self, value: object, serializer_id: int) -> Any:
        if type(value) in SCALARS:
            return value
        if isinstance(value, collections.OrderedDict):
            value = dict(value.items())  # msgspec would read it in the order of insertion
        kept: tuple[type, ...] = () if serializer_id == JSON else (bytes, bytearray, memoryview)
        hook = _third_party.dump_for_json if serializer_id == JSON else _third_party.dump
        kept += (datetime.timedelta,)
        try:
            data = msgspec.to_builtins(value, builtin_types=kept, enc_hook=hook)
            self.records.drop_unhinted(value, data)
        except (TypeError, ValueError, RecursionError) as error:
            raise TypeError(f"{self._name}: {error}") from None
        if self._has_durations or serializer_id != SERPENT:  # serpent and packed messages write seconds anyway
            return _third_party.in_seconds(data)
        return data

    def load(self, data: object) -> Any:
        if type(data) is self.scalar:
            return data
        try:
            try:
                value = msgspec.convert(data, self._hint, dec_hook=_third_party.load, str_keys=True)
            except msgspec.ValidationError:
                adapted = _adapt(data, self._shape)
                value = msgspec.convert(adapted, self._hint, dec_hook=_third_party.load, str_keys=True)
            self.records.restore_assigned(value, data, lambda item, hint: Hint.of(hint, self._name).load(item))
        except (msgspec.ValidationError, ArithmeticError, ValueError) as error:
            raise TypeError(self._explain(str(error))) from None
        self.records.fill_defaults(value)
        return value

    def read(self, data: object, context: str) -> Any:
        """Like load, for a result or an event."""
        try:
            return self.load(data)
        except Exception as error:  # also those of __post_init__
            raise SerializeError(f"{context}: {error}") from error

    def _explain(self, message: str) -> str:
        path = self._name
        if found := re.search(r" - at (`key` in )?`\$(.*)`$", message):
            message, path = message[: found.start()] + (" as a key" if found[1] else ""), path + found[2]
        return path + message if message.startswith((".", "[")) else f"{path}: {message}"  # a path inside a model


_cached = functools.lru_cache(maxsize=256)(Hint)


def _check_constraints(hint: Any) -> None:
    for mark in getattr(hint, "__metadata__", ()):
        if type(mark).__module__.startswith(("pydantic", "annotated_types")):
            raise TypeError(f"{mark!r} would not be checked outside a pydantic model: use msgspec.Meta")
    for argument in get_args(hint):
        _check_constraints(argument)


def _check(shape: shapes.Type) -> None:
    for field in getattr(getattr(shape, "cls", None), "__attrs_attrs__", ()):
        if field.init and field.name.startswith("_"):
            raise TypeError(f"the private attrs field {field.name} would not be sent")
    if isinstance(shape, shapes.CustomType):
        _third_party.check(shape.cls)
    elif isinstance(shape, shapes.DataclassType) and hasattr(shape.cls, "__pydantic_validator__"):
        raise TypeError(f"the validators of the pydantic dataclass {shape.cls.__name__} would not run: use a BaseModel")
    elif isinstance(shape, shapes.DictType):
        for key in parts(shape.key_type, set()):
            if not isinstance(key, (*_KEYS, shapes.UnionType, shapes.Metadata, shapes.TupleType, shapes.VarTupleType)):
                raise TypeError("the keys of a dict must be scalars other than None, or tuples of them")


def _adapt(data: Any, shape: Any) -> Any:
    """Convert the forms of Pyro and Go that msgspec does not take, such as seconds for a timedelta."""
    if isinstance(shape, shapes.Metadata):
        return _adapt(data, shape.type)
    if isinstance(shape, shapes.UnionType):
        if type(data) is float and any(isinstance(each, shapes.FloatType) for each in shape.types):
            return data
        if type(data) is int and any(isinstance(each, shapes.IntType | shapes.FloatType) for each in shape.types):
            return data
        return functools.reduce(_adapt, shape.types, data)
    if isinstance(shape, shapes.TimeDeltaType) and type(data) in (int, float):
        return datetime.timedelta(seconds=data)
    if isinstance(shape, shapes.IntType) and type(data) is float and data.is_integer():
        return int(data)
    fields = {field.encode_name: field.type for field in getattr(shape, "fields", ())}
    if isinstance(data, bytes) and "encoding" in fields:  # a record that looked like serpent's form of bytes
        return {"data": base64.b64encode(data).decode(), "encoding": "base64"}
    if isinstance(data, dict):
        if (tag := getattr(shape, "tag", None)) is not None and data.get(shape.tag_field, tag) != tag:
            return data  # another alternative of a union
        values = getattr(shape, "value_type", None)
        adapted = {key: _adapt(item, fields.get(key, values)) for key, item in data.items()}
        for key, field in fields.items():
            if isinstance(field, shapes.BytesType | shapes.ByteArrayType) and data.get(key, b"") is None:
                adapted[key] = b""  # Go's nil []byte
            elif isinstance(field, shapes.DictType) and data.get(key, {}) is None:
                adapted[key] = {}  # and its nil map
        return adapted
    if isinstance(data, list | tuple | set) and isinstance(shape, shapes.CollectionType):
        return [_adapt(item, shape.item_type) for item in data]
    if isinstance(data, list | tuple) and isinstance(shape, shapes.TupleType | shapes.NamedTupleType):
        items = dict(enumerate(getattr(shape, "item_types", fields.values())))
        return [_adapt(item, items.get(i)) for i, item in enumerate(data)]
    return data
