"""Reads the fields of a pydantic model or dataclass."""

from __future__ import annotations

import dataclasses
import sys
import typing
from typing import Any, get_origin

from .._shapes._fields import Resolve
from .._shapes._generics import annotated, bindings_by_base, substitute
from .._shapes._records import MISSING
from ._defaults import Conversion
from ._instances import config_of
from ._model_field import ModelField
from ._models import Model, Serialized
from ._own_dumps import overrides_dump

EARLY_VALIDATORS = frozenset({"BeforeValidator", "PlainValidator", "WrapValidator"})
"""The pydantic marks that get the input as it came."""

_VALIDATORS = EARLY_VALIDATORS | {"AfterValidator"}
_NO_CONSTRAINTS = _VALIDATORS | {"Discriminator"}
_ENCODINGS = frozenset({"EncodedBytes", "EncodedStr"})


def check_version(pydantic: Any) -> None:
    if tuple(map(int, pydantic.VERSION.split(".")[:2])) < (2, 14):
        raise TypeError(f"it needs pydantic 2.14 or newer, and this is {pydantic.VERSION}")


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
        constraints = [mark for mark in info.metadata if type(mark).__name__ not in _NO_CONSTRAINTS]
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
            may_be_excluded=bool(getattr(info, "exclude_if", None)),
            has_validators=bool(info.metadata or {name, "*"} & validated),
            runs_code=bool({name, "*"} & validated) or _has_mark(annotated(bare, marks), _VALIDATORS),
            convert=Conversion(bare, constraints, config_of(cls)),
            validates_default=bool(info.validate_default or config_of(cls).get("validate_default")),
            reads_input=bool({name, "*"} & read_first) or _reads_input(info),
            is_encoded=_has_mark(annotated(bare, marks), _ENCODINGS),
            has_alias_path=_has_alias_path(info),
            is_sent_whole=any(type(mark).__name__ == "SerializeAsAny" for mark in marks),
        )
        fields.append(field)
    return fields


def has_code(cls: Any) -> bool:
    """Report whether a model has methods that serialize or validate it or its fields."""
    decorators = cls.__pydantic_decorators__
    tables = [table for each in dataclasses.fields(decorators) if (table := getattr(decorators, each.name))]
    return overrides_dump(cls) or any(table is not decorators.computed_fields for table in tables)


def _decorated_names(*tables: Any) -> set[str]:
    return {name for table in tables for decorator in table.values() for name in decorator.info.fields}


def _reads_input(info: Any) -> bool:
    return _has_alias_path(info) or _has_mark(annotated(info.annotation, info.metadata), EARLY_VALIDATORS)


def _has_alias_path(info: Any) -> bool:
    aliases = getattr(info.validation_alias, "choices", [info.validation_alias])
    return any(len(getattr(each, "path", ())) > 1 for each in aliases)


def _has_mark(hint: Any, names: frozenset[str]) -> bool:
    return type(hint).__name__ in names or any(_has_mark(each, names) for each in typing.get_args(hint))


def _aliases(alias: Any) -> list[str]:
    """Return the keys at which a text, an AliasPath or AliasChoices begin."""
    if alias is None:
        return []
    return [getattr(each, "path", [each])[0] for each in getattr(alias, "choices", [alias])]


def check_aliases(outer: Model) -> None:
    """Raise TypeError if pydantic would lose the aliased fields within a model.

    pydantic forgets ``by_name`` below an ``__init__``.
    """
    if not getattr(outer.cls, "__pydantic_custom_init__", False):
        return
    for model in outer.reachable:
        if isinstance(model, Model) and not model.validates_by_name and any(field.aliases for field in model.fields):
            raise TypeError(
                f"the aliased fields of {model.cls.__name__} would be lost in the __init__ "
                f"of {outer.cls.__name__}: set validate_by_name=True in its configuration"
            )
