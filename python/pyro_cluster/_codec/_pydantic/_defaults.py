"""Gives the default of a model's field its hinted type, as for ``discount: Decimal = 0``."""

from __future__ import annotations

import functools
import sys
import types
import typing
from collections.abc import Mapping
from typing import Any


class Conversion:
    """Converts by the type of a field and the configuration of its model, without constraints and validators."""

    def __init__(self, hint: Any, config: Mapping[str, Any]) -> None:
        self._hint, self._config = hint, config

    @functools.cached_property
    def _adapter(self) -> Any:
        holder = types.SimpleNamespace(__annotations__={"hint": self._hint})
        without_marks = typing.get_type_hints(holder)["hint"]
        config = {**self._config, "arbitrary_types_allowed": True, "revalidate_instances": "never"}
        # pydantic takes no configuration for a class of records, but it does for a list of them.
        return sys.modules["pydantic"].TypeAdapter(list[without_marks], config=config)  # type: ignore[valid-type]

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
