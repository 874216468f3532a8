"""Gives the data of a result the aliases that the method's dicts have used as keys.

A dict is converted to its model, which dumps its fields by name. But a caller without hints reads the keys that the
method has written, such as ``userId``. A caller with hints takes both.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from .._shapes._containers import ARRAYS, Entries, Items, is_sequence
from .._shapes._plain import FLAT, SCALARS
from .._shapes._records import Record, is_dict, row_as_dict
from .._shapes._shape import Shape, Step, Wrapper, Writing, unwrapped
from .._shapes._unions import Union
from ._cutting import fields_as_dict
from ._models import Model, Serialized


def takes_aliases(shape: Shape) -> bool:
    """Report whether a model within a shape has aliases, and a receiver reads them.

    It reads none if one alias is the name of another field.
    """
    models = [each for each in shape.reachable if isinstance(each, Model)]
    aliases = [(model, alias) for model in models for field in model.fields for alias in field.aliases]
    return bool(aliases) and not any(alias == field.name for model, alias in aliases for field in model.fields)


def with_given_keys(shape: Shape, source: Any, data: Any, writing: Writing) -> Any:
    """Return ``data``, which is the dump of ``source``, with the keys of the dicts in that."""
    if type(source) in SCALARS or not shape.has_models or shape.is_opaque:
        return data
    _, source = (writing.collected or {}).get(id(source), (source, row_as_dict(source)))
    if isinstance(shape, Model) and (shape.holds(source) or _has_keys_of_its_own(shape, source)):
        return data
    if isinstance(shape, Items) and _are_instances(unwrapped(shape.item), source):
        return data
    if isinstance(shape, Wrapper | Union):
        return shape.map(data, lambda _, part, item: with_given_keys(part, source, item, writing))

    sources = _sources_by_step(shape, source, data)
    data = shape.map(data, lambda step, part, item: with_given_keys(part, sources.get(step), item, writing))
    if isinstance(shape, Model) and is_dict(source) and isinstance(data, dict):
        keys = _keys_in(shape, source)
        return {keys.get(key, key): item for key, item in data.items()}
    return data


def _are_instances(item: Shape, source: Any) -> bool:
    """Report whether a list has only instances of its model, without a step in Python for each."""
    return isinstance(item, Model) and type(source) is list and {item.cls}.issuperset(map(type, source))


def _has_keys_of_its_own(model: Model, source: Any) -> bool:
    """Report whether the model's own code decides what a source becomes, so that its fields travel by name."""
    if model.has_own_form or any(isinstance(field.shape, Serialized) for field in model.fields):
        return True
    if model.reads_whole_input:
        given = fields_as_dict(source)
        return given is None or not given.keys() <= model.by_key.keys()
    read = (field for field in model.fields if field.reads_input) if is_dict(source) else ()
    return not all(_is_flat(source.get(key)) for field in read for key in (*field.aliases, field.name))


def _is_flat(value: Any) -> bool:
    return all(map(_is_flat, value)) if type(value) in ARRAYS else isinstance(value, FLAT)


def _sources_by_step(shape: Shape, source: Any, data: Any) -> dict[Step, Any]:
    """Return the parts of a source that may have models within them."""
    if isinstance(shape, Entries):  # The dump has converted the keys, but has kept their order.
        is_paired = isinstance(source, Mapping) and isinstance(data, dict)
        return dict(zip(data, source.values(), strict=False)) if is_paired else {}
    if isinstance(shape, Record) and not is_dict(source) and not is_sequence(source):
        return {field.name: shape.attribute(source, field) for field in shape.fields if field.shape.has_models}
    return {step: item for step, _, item in shape.parts(source)}


def _keys_in(model: Model, source: Mapping[Any, Any]) -> dict[str, str]:
    """Map the names of fields to their keys. If the dict uses aliases, then so do the defaults that it has gained."""
    used, added = {}, {}
    for field in model.fields:
        aliases = () if field.has_alias_path else field.aliases
        if given := [alias for alias in aliases if alias in source]:
            used[field.name] = given[0]
        elif field.name not in source and (alias := model.cls.__pydantic_fields__[field.name].alias) in aliases:
            added[field.name] = alias
    return used | added if used else {}
