"""Runs pydantic's serializers."""

from __future__ import annotations

import contextlib
import datetime
import functools
import sys
from collections.abc import Callable, Collection, Mapping
from typing import Any

import msgspec

from .._losses import Loss
from .._shapes._plain import (
    FOR_HTTP,
    KEPT,
    SCALARS,
    convert_unknown,
    in_lists_and_seconds,
    is_model_class,
    mark_bytes,
    path_of_unsendable,
    record_classes,
)
from .._shapes._shape import Mismatch, ModelDumper, Shape, Writing
from ._instances import is_root_model, load_expired_rows
from ._masks import has_masking_model, is_unmasked, overlaid
from ._own_dumps import (
    computed_fields,
    dumps_as_a_whole,
    is_pydantic_class,
    masked_names,
    names_with_own_types,
    overrides_dump,
)

_OPTIONS: dict[str, Any] = {"by_alias": False, "round_trip": True, "warnings": False}


def serialized(cls: Any, value: Any, serializer: Any = None, **options: Any) -> Any:
    """Return the plain data that a class makes of a value. ``serializer`` overrides the class's serializer."""
    load_expired_rows(value, options.get("include"), options.get("exclude", ()))
    dumps_itself = type(value) is cls and overrides_dump(cls)
    dump = cls.model_dump if dumps_itself else (serializer or cls.__pydantic_serializer__).to_python
    return serialize(dump, value, **options)


def serialize(dump: Callable[..., object], value: object, may_mask: bool = False, **options: Any) -> Any:
    """Run a pydantic serializer. ``may_mask`` says that the value's hint may have a serializer for JSON."""
    try:
        return _plain_dump(dump, value, may_mask, **options)
    except _Unsendable as error:
        advice = "To send a class of your own, end its hint with a pydantic.PlainSerializer"
        raise Mismatch(str(error) if error.has_advice else f"{error}. {advice}", error.path) from None
    except (TypeError, ValueError) as error:
        raise Mismatch(str(error)) from None


class _Unsendable(TypeError):
    path = ""
    has_advice = False


def _plain_dump(dump: Callable[..., object], value: object, may_mask: bool = False, **options: Any) -> Any:
    """Dump in pydantic's mode for Python, which keeps bytes and secrets. Raise TypeError or ValueError."""
    run = functools.partial(dump, value, **(_OPTIONS | options))
    dumped = run()
    if FOR_HTTP.get() and (may_mask or has_masking_model(value)):
        dumped = overlaid(dumped, run(mode="json", fallback=repr), stays=is_unmasked)
    try:
        return plain_of_pydantic(dumped)
    except (TypeError, ValueError) as error:
        with contextlib.suppress(TypeError, ValueError):  # some classes, such as ZoneInfo, have a form only in JSON
            return plain_of_pydantic(overlaid(dumped, run(mode="json"), stays=_can_be_sent))
        unsendable = _Unsendable(error)
        unsendable.path = path_of_unsendable(dumped, plain_of_pydantic)
        unsendable.has_advice = isinstance(error, Loss)
        raise unsendable from None


def _can_be_sent(usual: object, in_json: object) -> bool:
    try:
        plain_of_pydantic(usual)
    except (TypeError, ValueError) as error:
        # These are to be refused. pydantic would drop nanoseconds, and make a time of pandas' NaT.
        return isinstance(error, Loss) or isinstance(usual, datetime.date)
    return True


def dump_model(model: Any) -> Any:
    """Return the plain data of a model by its own class: its fields by name, without the excluded ones."""
    for name in type(model).model_fields if model.model_config.get("table") else ():
        getattr(model, name)  # SQLModel loads an expired column only now, and would leave it out of the dump
    load_expired_rows(model)
    return _plain_dump(type(model).model_dump, model)


def _convert(value: Any) -> Any:
    if is_model_class(type(value)):
        return in_lists_and_seconds(dump_model(value))
    return convert_unknown(value)


def _convert_for_json(value: Any) -> Any:
    data = _convert(value)
    return mark_bytes(data) if is_model_class(type(value)) else data


def plain_of_pydantic(dumped: object) -> Any:
    """Convert what a serializer of pydantic has returned."""
    return msgspec.to_builtins(dumped, builtin_types=KEPT, enc_hook=_convert_unknown)


def _convert_unknown(value: Any) -> Any:
    if hasattr(value, "get_secret_value"):
        secret = value.get_secret_value()
        is_empty = secret in ("", b"")
        return ("" if is_empty else "**********") if FOR_HTTP.get() else secret
    try:
        return _convert(value)
    except TypeError:
        if isinstance(value, datetime.date):
            raise
        return sys.modules["pydantic_core"].to_jsonable_python(value)


def root_of(model: Any, is_read_by_serializer: bool) -> tuple[Any, bool]:
    """Return the content of a RootModel, and whether the model has had to dump that itself."""
    cls: Any = type(model)
    has_own_types = names_with_own_types(cls) and not is_read_by_serializer
    if dumps_as_a_whole(cls) or masked_names(cls) or has_own_types:
        return Shape().dump(model, Writing(DUMPER)), True
    return model.root, False


def own_dump(model: Any, wanted: Mapping[str, Shape]) -> tuple[dict[str, Any], Collection[str]]:
    """Let a model dump each wanted field that cannot simply be read from its attribute.

    Return the data of these fields, and the names of those that the model hides.
    """
    cls = type(model)
    if dumps_as_a_whole(cls):
        names = wanted.keys() & cls.__pydantic_fields__.keys()
        data = serialized(cls, model)
        if not isinstance(data, dict):
            raise Mismatch(f"a {cls.__qualname__} does not dump itself as a dict, so it has not the form of its hint")
    else:
        names = {name for name, shape in wanted.items() if _needs_own_dump(model, name, shape)}
        if not names:
            return {}, ()
        computed = names.intersection(computed_fields(cls))
        for name in names - computed:
            getattr(model, name, None)  # a row loads a deferred column only now
        data = serialized(cls, model, include=names - computed) if names - computed else {}
        if computed:
            data |= serialized(cls, model, include=computed, round_trip=False)

    # A dump may leave None out, which hides nothing.
    return data, {name for name in names - data.keys() if getattr(model, name, None) is not None}


def _needs_own_dump(model: Any, name: str, shape: Shape) -> bool:
    cls: Any = type(model)
    if name in masked_names(cls):
        return True
    if shape.has_serializers:  # The hint's serializers need the raw attribute, and may mask it themselves.
        return False
    if name in names_with_own_types(cls):
        return True
    if shape.has_records or name not in cls.__pydantic_fields__:
        return False

    # A record in the place of a text is to be refused, so it must not become a dict here.
    item = getattr(model, name, None)
    is_plain = type(item) in SCALARS or (shape.holds(item) and not shape.has_any)
    return not is_plain and (shape.has_any or not record_classes(item))


class _Dumper:
    convert = staticmethod(_convert)
    convert_for_json = staticmethod(_convert_for_json)
    is_root_model = staticmethod(is_root_model)
    root_of = staticmethod(root_of)
    is_pydantic_class = staticmethod(is_pydantic_class)
    own_dump = staticmethod(own_dump)


DUMPER: ModelDumper = _Dumper()
