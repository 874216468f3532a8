"""Says which fields of the models in an argument are unset, and finds them again in its plain data."""

from __future__ import annotations

import operator
import sys
from collections import abc
from collections.abc import Collection
from typing import Any

from .._shapes._containers import Entries, Items, Row, is_sequence
from .._shapes._leaves import Leaf
from .._shapes._plain import SCALARS, is_model_class
from .._shapes._records import Record, is_dict
from .._shapes._shape import Mismatch, Part, Shape, unwrapped
from .._shapes._unions import Union, narrowed
from ._cutting import fields_as_dict
from ._instances import is_root_model
from ._models import Model

_NOTHING: Any = [[], {}]

AS_DEFAULT = "="
"""The prefix for a field that is set, but has its default."""


def unset_fields(shape: Shape, value: Any) -> Any:
    """Return the unset fields of the models in a value: ``[names, {step: the same}]``, or None.

    A dict that contains unset fields lists all its keys, so that the receiver can match them by position if it spells
    them differently.
    """
    # A value with parts that meets the hint of a scalar is meant for another parameter, behind a decorator.
    says_nothing = type(shape) is Shape or isinstance(shape, Leaf)
    if says_nothing and type(value) not in SCALARS and "pydantic" in sys.modules:
        return _unset_by_class(value)
    return _unset_by_shape(shape, value)


def _unset_by_shape(shape: Shape, value: Any) -> Any:
    if not shape.may_have_unset_fields or value is None:
        return None
    shape = narrowed(shape, _holder_or_likeliest, value)
    if isinstance(shape, Items | Row | Entries) and is_root_model(type(value)):
        value = value.root
    if isinstance(shape, Items) and _have_all_fields_set(shape.item, value):
        return None
    names = _unset_names(value) if shape.is_model else []
    if isinstance(shape, Model) and shape.forbids_extra_fields and shape.holds(value):
        optional = [field for field in shape.fields if field.name not in names and not field.is_required]
        names += [AS_DEFAULT + field.name for field in optional if field.has_default_in(value)]
    if isinstance(shape, Model) and not shape.may_have_unset_fields_below:
        return [names, {}] if names else None

    below: dict[str, Any] = {}
    for step, part, item in shape.parts(value):
        try:
            found = _unset_by_shape(part, item) or _NOTHING
            is_listed = found is not _NOTHING or isinstance(shape, Entries)
            if is_listed and below.setdefault(str(shape.key_of(step)), found) != found:
                raise Mismatch("another key has the same text, so the unset fields of their models would be confused")
        except Mismatch as error:
            raise error.below(shape.spell(step)) from None
    has_any_below = any(found is not _NOTHING for found in below.values())
    return [names, below] if names or has_any_below else None


def _unset_by_class(value: Any) -> Any:
    """Like unset_fields(), where the sender's hint does not describe the value. The receiver's hint may have models."""
    if _has_only_scalars(value):
        return None
    names = _unset_names(value)
    fields = fields_as_dict(value)
    items = fields.items() if fields is not None else enumerate(value) if is_sequence(value) else ()
    below = {}
    for step, item in items:
        if type(item) not in SCALARS and (found := _unset_by_class(item)):
            below[str(step)] = found
    if below and is_dict(value):
        below = dict.fromkeys(map(str, value), _NOTHING) | below
    return [names, below] if names or below else None


def _has_only_scalars(value: Any) -> bool:
    """Report whether a plain dict or list has only scalars, and so no models. The loop runs in C."""
    if type(value) is dict:
        return SCALARS.issuperset(map(type, value.values()))
    return type(value) is list and SCALARS.issuperset(map(type, value))


def _unset_names(value: Any) -> list[str]:
    if not hasattr(value, "__pydantic_fields_set__"):
        return []
    return sorted(type(value).__pydantic_fields__.keys() - value.__pydantic_fields_set__)


def _likeliest(union: Union, data: Any) -> Shape | None:
    return next(iter(union.candidates(data)), None)


def _holder_or_likeliest(union: Union, value: Any) -> Shape | None:
    return union.alternative_of(value) or _likeliest(union, value)


def _have_all_fields_set(shape: Shape, values: Any) -> bool:
    """Report whether the models in a list are known to have no unset fields. The loops run in C."""
    model = unwrapped(shape)
    if not isinstance(model, Model) or not is_model_class(model.cls) or model.keeps_extra_fields:
        return False
    if model.forbids_extra_fields:  # its fields are named even if they are set
        return False
    if type(values) is not list or not {model.cls}.issuperset(map(type, values)):
        return False
    sizes = map(len, map(operator.attrgetter("__pydantic_fields_set__"), values))
    if not {len(model.fields)}.issuperset(sizes):
        return False
    nested = [field for field in model.fields if field.shape.may_have_unset_fields]
    return all(_have_all_fields_set(each.shape, list(map(operator.attrgetter(each.name), values))) for each in nested)


def note_unset(shape: Shape, data: Any, unset: Any, add: abc.Callable[[object, list[str]], None]) -> Any:
    """Find the dicts that a result of unset_fields() is about, and pass each to ``add`` with its names.

    Return the entries of ``unset`` that match nothing in the data, for mark_unset(), or None.
    """
    shape = narrowed(shape, _likeliest, data)
    if not shape.has_models:
        return None
    names, below = _with_root_as_hinted(shape, unset)
    if names and shape.is_model and isinstance(data, dict):
        add(data, names)
        names = []

    rest = {}
    targets = _targets(shape, shape.data_parts(data), below) if below else {}
    for name, found in below.items():
        if name in targets:
            _, part, item = targets[name]
            found = note_unset(part, item, found, add)
        elif _has_stayed_behind(shape, name):
            continue
        if found and found != _NOTHING:
            rest[name] = found
    return [names, rest] if names or rest else None


def mark_unset(shape: Shape, value: Any, unset: Any) -> None:
    """Mark the unset fields that note_unset() could not place, as when a serializer has changed the data's form."""
    shape = narrowed(shape, Union.alternative_of, value)
    if not shape.has_models or value is None:
        return
    names, below = _with_root_as_hinted(shape, unset)
    if shape.is_model:
        getattr(value, "__pydantic_fields_set__", set()).difference_update(names)

    targets = _targets(shape, list(shape.parts(value)), below, may_use_order=False)
    for name, found in below.items():
        if name in targets:
            step, part, item = targets[name]
            try:
                mark_unset(part, item, found)
            except Mismatch as error:
                raise error.below(shape.spell(step)) from None
        elif found != _NOTHING and not shape.is_record:
            raise Mismatch(
                f"the caller says that the model at {name!r:.80} has unset fields, but no item is known by that "
                "name here: send the keys as the hint has them"
            )


def _with_root_as_hinted(shape: Shape, unset: Any) -> Any:
    """Add or remove the "root" level of ``unset``, if only one of sender and receiver has a RootModel."""
    _, below = unset
    if shape.is_root:
        return unset if "root" in below else [[], {"root": unset}]
    return below["root"] if isinstance(shape, Items | Row) and "root" in below else unset


def _targets(shape: Shape, parts: list[Part], names: Collection[str], may_use_order: bool = True) -> dict[str, Part]:
    """Return the parts that the sender means by some names."""
    found = {str(shape.key_of(part[0])): part for part in parts}
    if all(name in found for name in names):
        return found
    if isinstance(shape, Record):  # the sender may have had a dict with aliases
        by_name = {part[0]: part for part in parts}
        return {key: by_name[field.name] for key, field in shape.by_key.items() if field.name in by_name} | found
    if not isinstance(shape, Entries):
        return found
    if may_use_order and len(parts) == len(names):
        return dict(zip(names, parts, strict=True))
    return {shape.name_of(part[0]): part for part in parts} | found


def _has_stayed_behind(shape: Shape, name: str) -> bool:
    """Report whether a part that the data lacks has not been sent in any form."""
    if isinstance(shape, Items):
        return name.isdecimal()  # a serializer has filtered the list
    if not isinstance(shape, Record):
        return False
    field = next((field for field in shape.fields if field.name == name), None)
    if field is not None and not field.travels:
        return True
    gets_default = field is None or not field.is_required
    return gets_default and not getattr(shape, "has_own_form", False)
