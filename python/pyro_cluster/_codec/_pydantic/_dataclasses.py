"""Finds pydantic's decorators among the methods of a dataclass of the standard library."""

from __future__ import annotations

import dataclasses
from typing import Any

from .._shapes._record_kinds import Dataclass

_VALIDATORS = ("FieldValidator", "ModelValidator", "RootValidator", "Validator")
_SERIALIZERS = ("FieldSerializer", "ModelSerializer")


class UnusableValidators(TypeError):
    """The validators of a dataclass cannot run as they are meant to. Leaving the whole hint to pydantic is no remedy."""

    def __init__(self, cls: type, reason: str) -> None:
        super().__init__(
            f"the validators of {cls.__name__} cannot run, since {reason}: "
            "make it a model or a pydantic.dataclasses.dataclass"
        )


def has_validators(cls: Any) -> bool:
    return dataclasses.is_dataclass(cls) and _has_decorator(cls, _VALIDATORS)


def check_validators(record: Dataclass, is_outermost: bool) -> None:
    """Raise UnusableValidators if pydantic would skip the validators, or they would decode what nobody has encoded."""
    if record.assigned_names:
        raise UnusableValidators(record.cls, "it has a field with init=False")
    if record.binds_a_generic_base:
        raise UnusableValidators(record.cls, "it has a generic base")
    # Stored data: outside a model, events and logged calls have the fields without their serializers.
    if is_outermost and _has_decorator(record.cls, _SERIALIZERS, may_be_for_json=False):
        raise UnusableValidators(record.cls, "its serializers do not run")


def _has_decorator(cls: Any, kinds: tuple[str, ...], may_be_for_json: bool = True) -> bool:
    found = [getattr(member, "decorator_info", None) for base in cls.__mro__ for member in vars(base).values()]
    # pydantic may have replaced the decorators by the plain methods when it built a schema of the class.
    if tables := getattr(cls, "__pydantic_decorators__", None):
        found += [each.info for table in dataclasses.fields(tables) for each in getattr(tables, table.name).values()]
    return any(
        type(info).__name__.removesuffix("DecoratorInfo") in kinds
        and (may_be_for_json or not getattr(info, "when_used", "").startswith("json"))
        for info in found
    )
