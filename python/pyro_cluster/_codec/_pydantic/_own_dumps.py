"""Finds the fields of a pydantic model whose dump differs from their attribute."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import functools
import typing
from annotationlib import Format, get_annotations
from collections.abc import Iterator
from typing import Annotated, Any, get_args, get_origin

from .._shapes._generics import alias_value, is_alias
from .._shapes._plain import is_model_class

# These pydantic marks have a schema of their own, but do not change what a value is written as.
KEEP_THE_FORM = frozenset({"AfterValidator", "BeforeValidator", "WrapValidator", "Discriminator", "Tag"})

# These leave the dump of a record to its class.
_DUMP_BY_CLASS = frozenset({"InstanceOf", "SerializeAsAny", "SkipValidation"})


def is_pydantic_class(cls: Any) -> bool:
    """Report whether a class is a pydantic model or a pydantic dataclass."""
    return hasattr(cls, "__pydantic_serializer__")


def overrides_dump(cls: Any) -> bool:
    """Report whether the application has its own model_dump. SQLModel's override only delegates."""
    return is_model_class(cls) and cls.model_dump.__module__ not in (
        "pydantic.main",
        "pydantic.root_model",
        "sqlmodel.main",
    )


def dumps_as_a_whole(cls: Any) -> bool:
    """Report whether application code makes the whole dump, so that any field may be hidden or masked."""
    return bool(cls.__pydantic_decorators__.model_serializers) or overrides_dump(cls)


@functools.lru_cache(maxsize=1024)
def masked_names(cls: Any) -> frozenset[str]:
    """Return the fields that a model excludes, or for which it has a serializer at any depth of their hints."""
    serializers = cls.__pydantic_decorators__.field_serializers.values()
    decorated = {name for each in serializers for name in each.info.fields}
    return frozenset(
        name for name, parts in _parts_by_field(cls).items() if {name, "*"} & decorated or any(map(_may_mask, parts))
    )


@functools.lru_cache(maxsize=1024)
def names_with_own_types(cls: Any) -> frozenset[str]:
    """Return the fields with a type that tells pydantic how to dump it, such as a URL."""
    return frozenset(name for name, parts in _parts_by_field(cls).items() if any(map(_has_own_schema, parts)))


def computed_fields(cls: Any) -> dict[str, Any]:
    return dict(getattr(cls, "__pydantic_computed_fields__", {}))


def _may_mask(part: Any) -> bool:
    if type(part).__name__ == "FieldInfo":
        return bool(part.exclude or getattr(part, "exclude_if", None))
    return any(base.__name__.endswith("Serializer") for base in type(part).__mro__)


def _has_own_schema(part: Any) -> bool:
    if get_origin(part) is not None or is_pydantic_class(part) or isinstance(part, enum.EnumMeta):
        return False
    return hasattr(part, "__get_pydantic_core_schema__") and type(part).__name__ not in KEEP_THE_FORM | _DUMP_BY_CLASS


def _parts_by_field(cls: Any) -> dict[str, list[Any]]:
    found = {name: [info, *_parts([info.annotation, *info.metadata])] for name, info in cls.__pydantic_fields__.items()}
    for name, info in computed_fields(cls).items():
        found[name] = list(_parts([info.return_type, _hints(info.wrapped_property).get("return")]))
    return found


def _parts(pending: list[Any]) -> Iterator[Any]:
    """Yield the classes and marks within hints. A model among them dumps itself, so its fields do not count."""
    opened: list[Any] = []
    while pending:
        part = pending.pop()
        yield part
        origin = get_origin(part) or part
        pending += get_args(part)
        if origin is Annotated or is_pydantic_class(origin) or any(origin is each for each in opened):
            continue
        opened.append(origin)
        if origin is not part:
            yield origin
        if is_alias(origin):
            with contextlib.suppress(NameError):
                pending.append(alias_value(origin))
        elif isinstance(origin, typing.NewType):  # type: ignore[arg-type, unused-ignore]
            pending.append(origin.__supertype__)
        elif type(origin).__name__ == "FieldInfo":
            pending += origin.metadata
        elif isinstance(origin, type) and (dataclasses.is_dataclass(origin) or issubclass(origin, dict | tuple)):
            pending += _hints(origin).values()


def _hints(owner: Any) -> dict[str, Any]:
    owner = getattr(owner, "fget", None) or getattr(owner, "func", owner)
    try:
        return typing.get_type_hints(owner, include_extras=True)
    except NameError, TypeError:
        return get_annotations(owner, format=Format.FORWARDREF) if callable(owner) else {}
