"""pydantic's models and numpy's arrays as plain data. Only the application imports those libraries."""

from __future__ import annotations

import base64
import datetime
import enum
import functools
import inspect
import sys
import types
import typing
from typing import Any

import msgspec

_DTYPE_KINDS = "biufcmMSU"  # not objects, whose buffer has pointers, and not records


class _Array(msgspec.Struct):
    dtype: str
    shape: list[int]
    data: bytearray  # a copy, so that the array is writable


def _is(cls: Any, module: str, name: str) -> bool:
    cls = typing.get_origin(cls) or cls
    return isinstance(cls, type) and issubclass(cls, getattr(sys.modules.get(module), name, ()))


def is_model(cls: Any) -> bool:
    return _is(cls, "pydantic", "BaseModel")


def check(cls: Any) -> None:
    """Raise TypeError unless load() can make a class that msgspec does not know."""
    if is_model(cls):
        if "by_name" not in inspect.signature(getattr(cls, "model_validate", check)).parameters:
            raise TypeError(f"{cls.__name__} needs pydantic 2.11 or newer, and a model_validate that takes by_name")
        _check_aliases(cls)
    elif cls is not object and not _is(cls, "numpy", "ndarray"):
        raise TypeError(f"{cls!r} is no dataclass, attrs class, pydantic model or supported standard type")


def dump(value: Any) -> Any:
    cls = type(value)
    if is_model(cls):
        return _plain_fields(value.model_dump(by_alias=False, round_trip=True))
    if _is(cls, "numpy", "generic"):
        kind = value.dtype.kind
        return (value.astype(f"{kind}8[us]") if kind in "mM" and type(value.item()) is int else value).item()
    if _is(cls, "numpy", "ndarray") and not _is(cls, "numpy.ma", "MaskedArray"):
        if value.dtype.kind not in _DTYPE_KINDS:
            raise TypeError(f"an array of {value.dtype} cannot be sent")
        return {"dtype": value.dtype.str, "shape": list(value.shape), "data": value.tobytes()}
    base: Any
    for base in (str, int, float, bytes):
        if isinstance(value, base):
            return str.__str__(value) if base is str else base(value)
    if isinstance(value, datetime.date):
        return value.isoformat()
    if isinstance(value, typing.Mapping):
        return dict(value)
    if isinstance(value, typing.Sequence | typing.AbstractSet | typing.ValuesView):
        return list(value)
    raise TypeError(f"an instance of {cls.__qualname__} cannot be sent")


def hinted_fields(model: Any, cls: Any) -> Any:
    """Return the plain data of a model as its hinted class would dump it."""
    fields = cls.__pydantic_serializer__.to_python(model, by_alias=False, round_trip=True, warnings=False)
    return _plain_fields(fields)


def _plain_fields(fields: Any) -> Any:
    kept = (bytes, bytearray, datetime.timedelta)
    return in_seconds(msgspec.to_builtins(fields, builtin_types=kept, enc_hook=_dump_field))


def dump_for_json(value: Any) -> Any:
    """pydantic would take base64 text for the bytes themselves, so they get serpent's form."""
    data = dump(value)
    return _mark_bytes(data) if is_model(type(value)) else data


def _mark_bytes(data: Any) -> Any:
    if isinstance(data, dict):
        return {key: _mark_bytes(item) for key, item in data.items()}
    if isinstance(data, list):
        return [_mark_bytes(item) for item in data]
    return {"data": data, "encoding": "base64"} if isinstance(data, bytes | bytearray) else data


def _dump_field(value: Any) -> Any:
    if hasattr(value, "get_secret_value"):
        return value.get_secret_value()  # pydantic would send asterisks
    return sys.modules["pydantic_core"].to_jsonable_python(value)


def in_seconds(data: Any) -> Any:
    """Replace each timedelta by its seconds, which is how serpent and Go write durations."""
    if isinstance(data, dict):
        return {key: in_seconds(item) for key, item in data.items()}
    if isinstance(data, list | tuple):
        return [in_seconds(item) for item in data]
    return data.total_seconds() if isinstance(data, datetime.timedelta) else data


def load(cls: Any, data: Any) -> Any:
    if cls is object:
        return data
    if _is(cls, "numpy", "ndarray"):
        return _load_array(cls, data)
    if isinstance(data, bytes) and "encoding" in cls.model_fields:  # it looked like serpent's form of bytes
        data = {"data": base64.b64encode(data).decode(), "encoding": "base64"}
    try:
        try:
            return cls.model_validate(data, strict=False, by_name=True, by_alias=not _has_ambiguous_alias(cls))
        except sys.modules["pydantic"].ValidationError:
            adapted = _adapt(data, cls)
            if adapted == data:
                raise
        return cls.model_validate(adapted, strict=False, by_name=True, by_alias=not _has_ambiguous_alias(cls))
    except sys.modules["pydantic"].ValidationError as error:
        first = error.errors()[0]
        path = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in first["loc"])
        raise ValueError(f"{path}: {first['msg']}" if path else first["msg"]) from None


@functools.lru_cache(maxsize=1024)
def _has_ambiguous_alias(cls: Any) -> bool:
    """Report whether a model, or one within it, has an alias that is the name of another field."""
    return any(
        alias != name and alias in list(model.model_fields)
        for model in _models(cls)
        for name, field in model.model_fields.items()
        for alias in getattr(field.validation_alias, "choices", [field.validation_alias])
    )


def _models(cls: Any) -> set[Any]:
    """Return a model and those within it."""
    pending, found = [cls], set[Any]()
    while pending:
        hint = pending.pop()
        pending += typing.get_args(hint)
        if is_model(hint) and hint not in found:
            found.add(hint)
            pending += [field.annotation for field in hint.model_fields.values()]
    return found


def _check_aliases(cls: Any) -> None:
    """pydantic forgets ``by_name`` below an ``__init__``, and before 2.14 below a wrap validator."""
    old = tuple(map(int, sys.modules["pydantic"].VERSION.split(".")[:2])) < (2, 14)
    for outer in _models(cls):
        decorators = outer.__pydantic_decorators__
        validators = [*decorators.model_validators.values(), *decorators.field_validators.values()]
        if outer.__pydantic_custom_init__ or (old and any(each.info.mode == "wrap" for each in validators)):
            for model in _models(outer):
                by_name = model.model_config.get("validate_by_name") or model.model_config.get("populate_by_name")
                aliased = any(field.validation_alias not in (None, name) for name, field in model.model_fields.items())
                if aliased and not by_name:
                    raise TypeError(
                        f"the aliased fields of {model.__name__} would be lost in the __init__ or a wrap validator "
                        f"of {outer.__name__}: set validate_by_name=True in its configuration"
                    )


def _adapt(data: Any, hint: Any) -> Any:
    """Convert what pydantic does not take: the value of an enum for a Literal, and Go's nil for a dict or bytes."""
    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin is typing.Literal:
        return next((each for each in arguments if isinstance(each, enum.Enum) and each.value == data), data)
    if origin is typing.Annotated:
        return _adapt(data, arguments[0])
    if data is None:
        return origin() if origin in (dict, bytes) else None
    if origin in (typing.Union, types.UnionType):
        return functools.reduce(_adapt, arguments, data)
    if is_model(hint):
        fields = {name: field.annotation for name, field in hint.model_fields.items()}
        if hint.__pydantic_root_model__:
            return _adapt(data, fields["root"])
        return {key: _adapt(item, fields.get(key)) for key, item in data.items()} if isinstance(data, dict) else data
    if arguments and isinstance(data, dict):
        return {key: _adapt(item, arguments[-1]) for key, item in data.items()}
    if arguments and isinstance(data, list | tuple):
        return [item if item is None else functools.reduce(_adapt, arguments, item) for item in data]
    return data


def _load_array(hint: Any, data: Any) -> Any:
    numpy = sys.modules["numpy"]
    if listed := isinstance(data, list | tuple):  # from a caller without numpy
        array = numpy.array(data)
    else:
        raw = msgspec.convert(data, _Array)
        array = numpy.frombuffer(raw.data, raw.dtype).reshape(raw.shape)
    if array.dtype.kind not in _DTYPE_KINDS:
        raise TypeError(f"an array of {array.dtype} cannot be received")
    wanted = next((item for dtype in typing.get_args(hint)[1:] for item in typing.get_args(dtype)), None)
    if not _is(wanted, "numpy", "generic") or numpy.issubdtype(array.dtype, typing.get_origin(wanted) or wanted):
        return array
    if listed and (array.dtype.kind in "iu" or not array.size or numpy.can_cast(array.dtype, wanted, "same_kind")):
        return numpy.array(data, wanted)
    return array.astype(wanted, casting="safe")
