"""The forms in which arguments come from the HTTP gateway: parameters as text, and numbers with all their digits."""

from __future__ import annotations

import contextlib
import json
from typing import Any

from .._notes import Notes
from ._containers import Items, Row
from ._leaves import is_decimal, is_leaf_of
from ._shape import Shape, Step
from ._unions import leaves_of_union

_BOOLEANS = dict.fromkeys(["true", "1", "yes", "on"], True) | dict.fromkeys(["false", "0", "no", "off"], False)


def with_digits(shape: Shape, data: Any, notes: Notes) -> Any:
    """Replace each number that will become a Decimal by its text, since the float has rounded it."""

    def convert(step: Step, part: Shape, item: Any) -> Any:
        return with_digits(part, item, notes)

    if type(data) is float:
        alternatives = leaves_of_union(shape)
        is_for_decimal = any(map(is_decimal, alternatives)) and not any(
            is_leaf_of(each, float) for each in alternatives
        )
        return (is_for_decimal and notes.digits(data)) or data
    return shape.map(data, convert)


def from_parameter(shape: Shape, given: Any, notes: Notes) -> Any:
    """Convert an HTTP parameter to plain data. It is a string, or a list of strings if it was repeated.

    A value that already fits the hint is unchanged. If no conversion fits, loading reports the error later.
    """
    if shape.fit(given) is not None:
        return given
    readings = [reading for each in leaves_of_union(shape) for reading in _readings(each, given, notes)]
    fitting = [reading for reading in readings if shape.fit(reading) is not None]
    fitting.sort(key=lambda reading: type(reading) is float)  # a float would round a long integer
    return [*fitting, *readings, given][0]


def _readings(shape: Shape, given: Any, notes: Notes) -> list[Any]:
    readings = []
    if isinstance(given, str):
        if bool in shape.wire and given.lower() in _BOOLEANS:
            readings.append(_BOOLEANS[given.lower()])
        for kind in {int, float} & {*shape.wire}:
            with contextlib.suppress(ValueError):
                readings.append(kind(given))
        if {dict, list} & {*shape.wire} and given.startswith(("[", "{")):
            with contextlib.suppress(ValueError):
                readings.append(json.loads(given, parse_float=notes.parse_float))

    if isinstance(shape, Items | Row) and not readings:
        texts = given if isinstance(given, list) else [given]
        readings.append(shape.map(texts, lambda step, part, text: from_parameter(part, text, notes)))
    return readings
