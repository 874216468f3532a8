"""Reads the fields of each kind of record."""

from __future__ import annotations

import dataclasses
import inspect
import sys
import typing
from collections.abc import Callable
from typing import Annotated, Any, get_origin

import msgspec

from ._defaults import Conversion
from ._generics import annotated, bindings_by_base, substitute
from ._models import Model, ModelField, config_of
from ._own_dumps import overrides_dump
from ._record_kinds import ArrayStruct, AttrsClass, Dataclass, Positional, Struct, TypedDict
from ._records import MISSING, Field, Record
from ._shape import Serialized, Shape

Resolve = Callable[[Any], Shape]

EARLY_VALIDATORS = frozenset({"BeforeValidator", "PlainValidator", "WrapValidator"})
"""The marks of pydantic's that get the input as it came."""

_VALIDATORS = EARLY_VALIDATORS | {"AfterValidator"}
_ENCODINGS = frozenset({"EncodedBytes", "EncodedStr"})


def empty_record(cls: Any) -> Record | None:
    """Return the shape for a class of records, without its fields, or None for another class."""
    if issubclass(cls, msgspec.Struct):
        return ArrayStruct(cls) if cls.__struct_config__.array_like else Struct(cls)
    if dataclasses.is_dataclass(cls):
        return Dataclass(cls)
    if hasattr(cls, "__attrs_attrs__"):
        return AttrsClass(cls)
    if issubclass(cls, dict) and hasattr(cls, "__total__"):
        return TypedDict(cls)
    if issubclass(cls, tuple) and hasattr(cls, "_fields"):
        return Positional(cls)
    return None


def of_record(hint: Any, record: Record, resolve: Resolve) -> list[Field]:
    cls, hints = record.cls, _hints_of_fields(hint)

    def shape(name: str) -> Shape:
        return resolve(hints.get(name, Any))

    if isinstance(record, Struct):
        return [_struct_field(each, shape(each.name)) for each in msgspec.structs.fields(cls)]
    if isinstance(record, AttrsClass):
        fields = [_attrs_field(each, shape(each.name)) for each in cls.__attrs_attrs__]
        # Callers without hints have always got those of a class with slots in the order of their names.
        return sorted(fields, key=lambda field: field.name) if "__slots__" in vars(cls) else fields
    if isinstance(record, Dataclass):
        if any(isinstance(each, dataclasses.InitVar) or each is dataclasses.InitVar for each in hints.values()):
            raise TypeError(f"an InitVar of {cls.__name__} would not be sent")
        return [_dataclass_field(each, shape(each.name)) for each in dataclasses.fields(cls)]
    if isinstance(record, TypedDict):
        return [Field(name, shape(name), _is_required_key(cls, name, hints[name])) for name in hints]
    return [Field(name, shape(name), name not in cls._field_defaults) for name in cls._fields]


def _hints_of_fields(hint: Any) -> dict[str, Any]:
    """Return the hints with the type arguments of the class that has declared each."""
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
    """With postponed annotations, the class itself does not know of ``Required`` and ``NotRequired``."""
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


def check_version(pydantic: Any) -> None:
    if _version(pydantic) < (2, 11):
        raise TypeError(f"it needs pydantic 2.11 or newer, and this is {pydantic.VERSION}")


def _version(pydantic: Any) -> tuple[int, ...]:
    return tuple(map(int, pydantic.VERSION.split(".")[:2]))


def check_model(cls: Any) -> None:
    """Raise NameError if the model still has a forward reference."""
    pydantic = sys.modules["pydantic"]
    check_version(pydantic)
    if cls.__pydantic_complete__:
        return
    if dataclasses.is_dataclass(cls):
        sys.modules["pydantic.dataclasses"].rebuild_dataclass(cls, _types_namespace={})
    else:
        cls.model_rebuild(_types_namespace={})


def of_model(hint: Any, resolve: Resolve) -> list[ModelField]:
    cls = get_origin(hint) or hint
    bound = bindings_by_base(hint)[cls] if cls is not hint else {}
    decorators = cls.__pydantic_decorators__
    validated = _decorated_names(decorators.field_validators, decorators.validators)
    early = {key: each for key, each in decorators.field_validators.items() if each.info.mode != "after"}
    read_first = _decorated_names(early)
    serialized = _decorated_names(decorators.field_serializers)

    fields = []
    for name, info in cls.__pydantic_fields__.items():
        marks = list(info.metadata)
        if info.discriminator is not None:
            marks.append(sys.modules["pydantic"].Field(discriminator=info.discriminator))
        bare = substitute(info.annotation, bound)
        shape = resolve(annotated(bare, marks))
        has_serializer = bool({name, "*"} & serialized)
        field = ModelField(
            name,
            Serialized(shape) if has_serializer else shape,
            info.is_required(),
            aliases=[alias for alias in _aliases(info.validation_alias) if alias != name],
            default=MISSING if info.is_required() or info.default_factory else info.default,
            factory=info.default_factory,
            is_in_init=not dataclasses.is_dataclass(cls)
            or (cls.__dataclass_fields__[name].init and info.init is not False),
            travels=not info.exclude,
            is_always_written=not (getattr(info, "exclude_if", None) or overrides_dump(cls)),
            has_validators=bool(info.metadata or {name, "*"} & validated),
            runs_code=bool({name, "*"} & validated) or _has_mark(annotated(bare, marks), _VALIDATORS),
            convert=Conversion(bare, config_of(cls)),
            reads_input=bool({name, "*"} & read_first) or _reads_input(info),
            is_encoded=_has_mark(annotated(bare, marks), _ENCODINGS),
            has_serializer=has_serializer,
            is_sent_whole=any(type(mark).__name__ == "SerializeAsAny" for mark in marks),
        )
        fields.append(field)
    return fields


def reads_whole_input(cls: Any) -> bool:
    """Report whether code of a model gets the data of the whole model before pydantic does."""
    decorators = cls.__pydantic_decorators__
    validators = [*decorators.model_validators.values(), *decorators.root_validators.values()]
    if getattr(cls, "__pydantic_root_model__", False):
        validators += decorators.field_validators.values()
    return any(each.info.mode != "after" for each in validators)


def _decorated_names(*tables: Any) -> set[str]:
    return {name for table in tables for decorator in table.values() for name in decorator.info.fields}


def _reads_input(info: Any) -> bool:
    aliases = getattr(info.validation_alias, "choices", [info.validation_alias])
    has_path = any(len(getattr(each, "path", ())) > 1 for each in aliases)
    return has_path or _has_mark(annotated(info.annotation, info.metadata), EARLY_VALIDATORS)


def _has_mark(hint: Any, names: frozenset[str]) -> bool:
    return type(hint).__name__ in names or any(_has_mark(each, names) for each in typing.get_args(hint))


def _aliases(alias: Any) -> list[str]:
    """Return the keys at which a text, an AliasPath or AliasChoices begin."""
    if alias is None:
        return []
    return [getattr(each, "path", [each])[0] for each in getattr(alias, "choices", [alias])]


def check_aliases(outer: Model) -> None:
    """pydantic forgets ``by_name`` below an ``__init__``, and before 2.14 below a wrap validator."""
    decorators = outer.cls.__pydantic_decorators__
    validators = [*decorators.model_validators.values(), *decorators.field_validators.values()]
    wraps = any(each.info.mode == "wrap" for each in validators) and _version(sys.modules["pydantic"]) < (2, 14)
    if not wraps and not getattr(outer.cls, "__pydantic_custom_init__", False):
        return
    for model in outer.reachable:
        if isinstance(model, Model) and not model.validates_by_name and any(field.aliases for field in model.fields):
            raise TypeError(
                f"the aliased fields of {model.cls.__name__} would be lost in the __init__ or a wrap validator "
                f"of {outer.cls.__name__}: set validate_by_name=True in its configuration"
            )
