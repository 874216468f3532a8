"""Defaults that are no values, but describe a parameter or a field, as in ``amount: int = Field(gt=0)``."""

from __future__ import annotations

from typing import Any

from .. import _pydantic
from ._shape import Mismatch, Shape, Wrapper, Writing

# Only their own libraries can apply these, so the value is required. They are known by their package and their class.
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


def is_marker(default: object) -> bool:
    classes = ((str(cls.__module__).partition(".")[0], cls.__name__) for cls in type(default).__mro__)
    return _pydantic.is_field(default) or not _FOREIGN.isdisjoint(classes)


class Marked(Wrapper):
    """The shape of a parameter or a field whose default is a marker."""

    def __init__(self, inner: Shape, marker: Any) -> None:
        self._marker = marker
        self.is_foreign = not _pydantic.is_field(marker)
        self.is_required = self.is_foreign or marker.is_required()
        self.inner = inner if self.is_foreign else _pydantic.with_constraints(inner, marker)

    def default(self) -> Any:
        if self.is_foreign:
            raise Mismatch(f"a value is required, since a {type(self._marker).__name__} as a default is not applied")
        if self.is_required:
            raise Mismatch("a value is required")
        return self._marker.get_default(call_default_factory=True)

    def dump(self, value: Any, writing: Writing) -> Any:
        """A record that was made without the field has the marker in its place."""
        return self.inner.dump(self.default() if value is self._marker else value, writing)
