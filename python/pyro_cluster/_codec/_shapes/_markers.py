"""Markers: defaults that describe a parameter or a field, as in ``amount: int = Field(gt=0)``.

The alias of a marker has no effect, because arguments and fields travel under their names.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ._plain import is_subclass
from ._shape import Mismatch, Shape, Wrapper, Writing

Constrain = Callable[[Shape, Any], Shape]
"""Adds the constraints of a ``Field`` to a shape."""

# Markers of other libraries, by package and class. Only those libraries can apply them, so a value is required.
_FOREIGN = frozenset(
    {
        ("attr", "_CountingAttr"),
        ("dataclasses", "Field"),
        ("fastapi", "Depends"),
        ("msgspec", "Field"),
        ("msgspec", "Meta"),
        ("annotated_types", "BaseMetadata"),
        ("typer", "ParameterInfo"),
    }
)


def is_field(default: object) -> bool:
    """Report whether a default is a pydantic ``Field``, or an instance of a subclass such as FastAPI's ``Query``."""
    return is_subclass(type(default), "pydantic.fields", "FieldInfo")


def is_marker(default: object) -> bool:
    classes = ((str(cls.__module__).partition(".")[0], cls.__name__) for cls in type(default).__mro__)
    return is_field(default) or not _FOREIGN.isdisjoint(classes)


class Marked(Wrapper):
    """The shape of a parameter or a field whose default is a marker."""

    def __init__(self, inner: Shape, marker: Any, constrain: Constrain) -> None:
        self._marker = marker
        self.is_foreign = not is_field(marker)
        self.is_required = self.is_foreign or marker.is_required()
        self.inner = inner if self.is_foreign else constrain(inner, marker)

    def default(self) -> Any:
        if self.is_foreign:
            raise Mismatch(f"a value is required, since a {type(self._marker).__name__} as a default is not applied")
        if self.is_required:
            raise Mismatch("a value is required")
        return self._marker.get_default(call_default_factory=True)

    def dump(self, value: Any, writing: Writing) -> Any:
        """Dump the value. A record that was made without this field holds the marker, which stands for the default."""
        return self.inner.dump(self.default() if value is self._marker else value, writing)
