"""Runs the validators outside models on a result before it leaves the server, since one of them may mask a value.

A model needs none of this. Its instances have met its validators, and any other result is converted to one.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import Any

from .._shapes._plain import FOR_HTTP
from .._shapes._shape import Mismatch, Reading, Shape, Writing
from ._arrival import CHANGED, detached, paths_changed_again
from ._dataclasses import has_validators

_NOT_REBUILT = (
    "a validator outside the model {} gets a copy that is made from the model's data, and that copy may lack values: "
    "move the validator into the method or into a model"
)
_SERIALIZER_ADVICE = " (if the hint has a serializer, its output is what gets validated: move either into the method)"


def choose_result_validators(root: Shape) -> None:
    """Set ``validates_results`` on the outermost shapes that pydantic loads, if they have such a validator."""
    for shape in root.reachable_until(lambda each: each.is_validated or each.has_validator):
        if shape.is_validated or shape.has_validator:
            outside_models = shape.reachable_until(lambda each: each.is_model or each.is_root)
            shape.validates_results = any(each.has_validator or has_validators(each) for each in outside_models)


def validated_result(
    shape: Shape, dump: Callable[[Any, Writing], Any], value: Any, writing: Writing, reading: Reading
) -> Any:
    """Return the plain data of what the validators make of a result. ``dump`` writes a value without them."""
    if value is None:
        return dump(value, writing)
    # The validators need the real values of secrets, and bytes as they are.
    token, how = FOR_HTTP.set(False), dataclasses.replace(writing, for_json=False)
    try:
        data = dump(value, how)
        try:
            validated = shape.load(detached(data), reading)
        except Mismatch as fault:
            if shape.has_custom_dumps:
                _check_models_are_whole(shape)
                fault.reason += _SERIALIZER_ADVICE
                fault.args = (str(fault) + _SERIALIZER_ADVICE,)
            raise
        as_made = dataclasses.replace(how, is_serialized=False)
        if (new_data := dump(validated, as_made)) != data:
            _check_models_are_whole(shape)
            value, data, how = validated, new_data, as_made
            _check_it_stays(shape, value, data, how, reading)
    finally:
        FOR_HTTP.reset(token)
    if FOR_HTTP.get() or writing.for_json:
        return dump(value, dataclasses.replace(how, for_json=writing.for_json))
    return data


def _check_it_stays(shape: Shape, value: Any, data: Any, writing: Writing, reading: Reading) -> None:
    """Raise Mismatch if the validators of a caller with hints would change the value once more."""
    try:
        arrived = shape.load(detached(data), reading)
    except Exception:  # noqa: BLE001 - the caller says what is wrong, and one without hints needs no validator
        return
    if paths := paths_changed_again(shape, value, arrived, writing, reading):
        raise Mismatch(CHANGED, paths[0])


def _check_models_are_whole(shape: Shape) -> None:
    """Raise Mismatch if a model within a shape may have other data once it has been made again from its data."""
    models: list[Any] = [each for each in shape.reachable if each.is_model or each.is_root]
    for model in models:
        has_serializers = any(each.is_opaque and each.has_code and not each.masks_for_json for each in model.reachable)
        if model.has_own_dump or has_serializers or any(field.is_sent_whole for field in getattr(model, "fields", ())):
            raise Mismatch(_NOT_REBUILT.format(model.cls.__name__))
