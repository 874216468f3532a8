"""Converts and checks the value of an unset field, for which pydantic itself does neither."""

from __future__ import annotations

import enum
import functools
import sys
import types
import typing
from collections.abc import Mapping, Sequence
from typing import Any

from .._shapes._generics import annotated


class Origin(enum.Enum):
    """Where the value of an unset field can have come from."""

    DEFAULT = enum.auto()
    FACTORY = enum.auto()
    """A factory whose results vary, such as ids or times. The receiver cannot tell whether it has made this one."""
    OTHER = enum.auto()
    """A change in place, another version of the model, or a false claim."""


def are_equal(first: object, second: object) -> bool:
    """Like ``==``, but a NaN equals another, and values that cannot be compared differ."""
    try:
        are_both_nan = first != first and second != second  # noqa: PLR0124
        return bool(first == second or are_both_nan)
    except TypeError, ValueError, ArithmeticError:  # Arrays have no plain equality, and a signalling NaN raises.
        return False


class Conversion:
    """Converts by the type of a field and the configuration of its model, as for ``discount: Decimal = 0``.

    It runs none of the field's validators, and only check_constraints() applies its ``constraints``.
    """

    def __init__(self, hint: Any, constraints: Sequence[object], config: Mapping[str, Any]) -> None:
        self._hint = hint
        self._constraints = constraints
        self._config = config

    def _adapter_with(self, marks: Sequence[object]) -> Any:
        holder = types.SimpleNamespace(__annotations__={"hint": self._hint})
        without_marks = typing.get_type_hints(holder)["hint"]
        item = annotated(without_marks, marks)
        config = {**self._config, "arbitrary_types_allowed": True, "revalidate_instances": "never"}
        # pydantic takes no configuration for a class of records, but it does for a list of them.
        return sys.modules["pydantic"].TypeAdapter(list[item], config=config)  # type: ignore[valid-type]

    @functools.cached_property
    def _adapter(self) -> Any:
        return self._adapter_with(())

    @functools.cached_property
    def _constrained_adapter(self) -> Any:
        return self._adapter_with(self._constraints)

    def check_constraints(self, value: object) -> None:
        """Raise pydantic's ValidationError if a value breaks a constraint of the field or of the configuration."""
        self._constrained_adapter.validate_python([value], strict=False, by_name=True)

    def __call__(self, value: object) -> Any:
        """Return the value as it is if it cannot be converted."""
        try:
            return self._adapter.validate_python([value], strict=False, by_name=True)[0]
        except Exception:  # noqa: BLE001 - the validators of a nested model raise all kinds
            return value

    def keeps(self, value: object) -> bool:
        """Report whether a value is valid, and has the hinted type already."""
        try:
            [converted] = self._adapter.validate_python([value], strict=False, by_name=True)
        except Exception:  # noqa: BLE001 - as above
            return False
        return type(converted) is type(value) and repr(converted) == repr(value)  # [0] equals [Decimal(0)]
