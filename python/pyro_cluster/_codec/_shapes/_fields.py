"""Reads the fields of each kind of record, other than a pydantic model."""

from __future__ import annotations

import dataclasses
import inspect
import sys
import typing
from collections.abc import Callable
from typing import Annotated, Any, get_origin

import msgspec

from ._generics import bindings_by_base, substitute
from ._markers import Constrain, Marked, is_field, is_marker
from ._record_kinds import ArrayStruct, AttrsClass, Dataclass, Positional, Struct, TypedDict
from ._records import MISSING, Field, Record
from ._shape import Shape

Resolve = Callable[[Any], Shape]


def empty_record(cls: Any) -> Record | None:
    """Return the shape for a class of records, without its fields, or None for another class."""
    if issubclass(cls, msgspec.Struct):
        return ArrayStruct(cls) if cls.__struct_config__.array_like else Struct(cls)
    if dataclasses.is_dataclass(cls):
        return Dataclass(cls)
    if hasattr(cls, "__attrs_attrs__"):
        return AttrsClass(cls)
    if is_typed_dict(cls):
        return TypedDict(cls)
    if issubclass(cls, tuple) and hasattr(cls, "_fields"):
        return Positional(cls)
    return None


def is_typed_dict(cls: object) -> bool:
    """Report whether a class is a TypedDict. ``typing.is_typeddict`` misses the TypedDict of typing_extensions."""
    return isinstance(cls, type) and issubclass(cls, dict) and hasattr(cls, "__total__")


def of_record(hint: Any, record: Record, resolve: Resolve, constrain: Constrain) -> list[Field]:
    hints = hints_of_fields(hint)
    fields = _declared_fields(hints, record, resolve)
    for field in fields:
        field.is_excluded = not isinstance(record, Positional) and _is_excluded(
            record.cls, field, hints.get(field.name)
        )
        if is_marker(field.default):
            field.shape = marked = Marked(field.shape, field.default, constrain)
            field.is_required = marked.is_required and field.is_in_init
    return fields


def _is_excluded(cls: Any, field: Field, hint: Any) -> bool:
    """Report whether a field has ``exclude=True`` in one of the places where pydantic looks for it."""
    declared = getattr(cls, "__dataclass_fields__", {}).get(field.name)
    marks = [field.default]
    while get_origin(hint) is Annotated or (qualifier_of(hint) and typing.get_args(hint)):
        hint, *more = typing.get_args(hint)
        marks += more
    is_in_metadata = declared is not None and declared.metadata.get("exclude") is True
    return is_in_metadata or any(is_field(mark) and mark.exclude for mark in marks)


def _declared_fields(hints: dict[str, Any], record: Record, resolve: Resolve) -> list[Field]:
    cls = record.cls

    def shape(name: str) -> Shape:
        return resolve(hints.get(name, Any))

    if isinstance(record, Struct):
        return [_struct_field(each, shape(each.name)) for each in msgspec.structs.fields(cls)]
    if isinstance(record, AttrsClass):
        fields = [_attrs_field(each, shape(each.name)) for each in cls.__attrs_attrs__]
        # Callers without hints have always received the fields of a class with slots sorted by name.
        return sorted(fields, key=lambda field: field.name) if "__slots__" in vars(cls) else fields
    if isinstance(record, Dataclass):
        if any(isinstance(each, dataclasses.InitVar) or each is dataclasses.InitVar for each in hints.values()):
            raise TypeError(f"an InitVar of {cls.__name__} would not be sent")
        return [_dataclass_field(each, shape(each.name)) for each in dataclasses.fields(cls)]
    if isinstance(record, TypedDict):
        return [Field(name, shape(name), _is_required_key(cls, name, hints[name])) for name in hints]
    defaults = cls._field_defaults
    return [Field(name, shape(name), name not in defaults, default=defaults.get(name, MISSING)) for name in cls._fields]


def hints_of_fields(hint: Any) -> dict[str, Any]:
    """Return the hint of each field, with the type arguments of its declaring class filled in."""
    cls, bindings = get_origin(hint) or hint, bindings_by_base(hint)
    # A TypedDict copies the annotations of its bases, so there the last class that has a name has declared it.
    bases = list(bindings)[::-1] if issubclass(cls, dict) else cls.__mro__
    hints = typing.get_type_hints(cls, include_extras=True)
    for name, each in hints.items():
        owner = next((base for base in bases if name in inspect.get_annotations(base)), cls)
        hints[name] = substitute(each, bindings.get(owner, {}))
    return hints


def _given(value: object, nothing: object) -> Any:
    return MISSING if value is nothing else value


def _struct_field(field: Any, shape: Shape) -> Field:
    factory = None if field.default_factory is msgspec.NODEFAULT else field.default_factory
    default = _given(field.default, msgspec.NODEFAULT)
    return Field(field.name, shape, field.required, field.encode_name, default=default, factory=factory)


def _dataclass_field(field: Any, shape: Shape) -> Field:
    factory = None if field.default_factory is dataclasses.MISSING else field.default_factory
    has_default = field.default is not dataclasses.MISSING or factory is not None
    default = _given(field.default, dataclasses.MISSING)
    return Field(
        field.name, shape, field.init and not has_default, default=default, factory=factory, is_in_init=field.init
    )


def _attrs_field(field: Any, shape: Shape) -> Field:
    is_private = field.name.startswith("_")
    if is_private and field.init:
        raise TypeError(f"the private attrs field {field.name} would not be sent")
    if getattr(field.default, "takes_self", False):
        raise TypeError(f"the default of the attrs field {field.name} needs the instance, which is not supported")

    attr = sys.modules["attr"]
    factory = field.default.factory if isinstance(field.default, attr.Factory) else None
    default = MISSING if factory else _given(field.default, attr.NOTHING)
    is_required = field.init and field.default is attr.NOTHING
    return Field(
        field.name, shape, is_required, default=default, factory=factory, is_in_init=field.init, travels=not is_private
    )


def _is_required_key(cls: Any, name: str, hint: Any) -> bool:
    """Report whether a key of a TypedDict is required.

    With postponed annotations, the class itself does not know of ``Required`` and ``NotRequired``.
    """
    qualifiers = set()
    while get_origin(hint) is Annotated or qualifier_of(hint):
        qualifiers.add(qualifier_of(hint))
        hint = typing.get_args(hint)[0]
    return "Required" in qualifiers or ("NotRequired" not in qualifiers and name in cls.__required_keys__)


def qualifier_of(hint: Any) -> str:
    """Return "Final", "Required" and the like, which may be of typing or of typing_extensions, or else ""."""
    origin = get_origin(hint) or hint
    name = "" if isinstance(origin, type) else getattr(origin, "_name", "")
    return name if name in ("Final", "Required", "NotRequired", "ReadOnly") else ""
