"""Finds pydantic's validators among the methods of a dataclass of the standard library."""

from __future__ import annotations

import dataclasses

from .._shapes._record_kinds import Dataclass
from .._shapes._shape import Shape

_VALIDATORS = ("FieldValidator", "ModelValidator", "RootValidator", "Validator")


def has_validators(shape: Shape) -> bool:
    if not isinstance(shape, Dataclass) or not hasattr(shape.cls, "__dataclass_fields__"):
        return False
    found = [getattr(member, "decorator_info", None) for base in shape.cls.__mro__ for member in vars(base).values()]
    # pydantic may have replaced the decorators by the plain methods when it built a schema of the class.
    if tables := getattr(shape.cls, "__pydantic_decorators__", None):
        found += [each.info for table in dataclasses.fields(tables) for each in getattr(tables, table.name).values()]
    return any(type(info).__name__.removesuffix("DecoratorInfo") in _VALIDATORS for info in found)


def check_validators(root: Shape) -> None:
    """Raise TypeError for a dataclass with validators that pydantic does not make, since they would have no effect.

    Stored data: leaving such a class to pydantic is no remedy. Its events have their bytes in base64, and their fields
    without serializers, so pydantic would read other values from them.
    """
    outside_pydantic = root.reachable_until(lambda each: each.is_validated)
    for shape in root.reachable:
        if not isinstance(shape, Dataclass) or not has_validators(shape):
            continue
        if shape in outside_pydantic or shape.assigned_names or shape.binds_a_generic_base:
            raise TypeError(
                f"the validators of {shape.cls.__name__} would not run, since it is a standard dataclass: "
                "move their checks into __post_init__, or make it a model or a pydantic.dataclasses.dataclass"
            )
