"""Says which fields of the models in an argument are unset, and finds them again in its plain data."""

from __future__ import annotations

import operator
from collections import abc
from typing import Any

from ._containers import Items
from ._models import Model
from ._plain import is_model_class
from ._shape import Shape, unwrapped


def unset_fields(shape: Shape, value: Any) -> Any:
    """Return the unset fields of the models in a value: ``[names, {step: the same}]``, or None."""
    if not shape.may_have_unset_fields:
        return None
    if isinstance(shape, Items) and _have_all_fields_set(shape.item, value):
        return None
    names: list[str] = []
    if isinstance(shape, Model) and hasattr(value, "__pydantic_fields_set__"):
        names = sorted(type(value).__pydantic_fields__.keys() - value.__pydantic_fields_set__)
        if not shape.may_have_unset_fields_below:
            return [names, {}] if names else None
    below = {}
    for step, part, item in shape.parts(value):
        found = unset_fields(part, item)
        if step is None:
            return found
        if found:
            below[str(shape.key_of(step))] = found
    return [names, below] if names or below else None


def _have_all_fields_set(shape: Shape, values: Any) -> bool:
    """Report at the speed of C that a long list has nothing to say."""
    model = unwrapped(shape)
    if not isinstance(model, Model) or not is_model_class(model.cls) or model.keeps_extra_fields:
        return False
    if type(values) is not list or not {model.cls}.issuperset(map(type, values)):
        return False
    sizes = map(len, map(operator.attrgetter("__pydantic_fields_set__"), values))
    if not {len(model.fields)}.issuperset(sizes):
        return False
    nested = [field for field in model.fields if field.shape.may_have_unset_fields]
    return all(_have_all_fields_set(each.shape, list(map(operator.attrgetter(each.name), values))) for each in nested)


def note_unset(shape: Shape, data: Any, unset: Any, add: abc.Callable[[object, list[str]], None]) -> None:
    """Find the dicts that a result of unset_fields() is about, and pass each to ``add`` with its names."""
    names, below = unset
    if shape.is_model and names:
        add(data, names)
    for step, part, item in shape.data_parts(data) if below or not shape.is_record else ():
        found = unset if step is None else below.get(shape.name_of(shape.key_of(step)))
        if found:
            note_unset(part, item, found, add)
