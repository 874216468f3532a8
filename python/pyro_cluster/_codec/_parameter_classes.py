"""Finds a parameter whose hint makes another class of an argument than Pyro's rules deliver."""

from __future__ import annotations

from collections.abc import Mapping

from ._implicit import BuiltinHint
from ._shapes._containers import Entries, Items
from ._shapes._leaves import Choice
from ._shapes._plain import BYTES, SCALARS
from ._shapes._record_kinds import TypedDict
from ._shapes._shape import Shape
from ._signature import Signature

_BUILT_IN = frozenset({*SCALARS, *BYTES, complex, object, list, tuple, dict, set, frozenset, frozendict})
_STANDING_FOR_BUILT_IN = frozenset({"EmailStr", "JsonValue"})  # No method gets an instance of these hints of pydantic.


def converted_parameter(signatures: Mapping[tuple[str, str], Signature]) -> str | None:
    """Describe the first such parameter, and the class that it gets at any depth of its hint."""
    for (method, member), signature in signatures.items():
        for name, hint in signature._parameters.by_name.items():
            shapes = hint._shape.reachable
            if isinstance(hint, BuiltinHint):  # It makes only containers, and so no path for ``Path | str``.
                shapes = [each for each in shapes if isinstance(each, Items | Entries)]
            for cls in (cls for shape in shapes for cls in _made_by(shape) if not _is_built_in(cls)):
                where = f"the setter of {member}" if method == "__setattr__" else f"the parameter {name} of {member}()"
                return f"{where} gets instances of {cls.__qualname__}"
    return None


def _made_by(shape: Shape) -> list[type]:
    if isinstance(shape, Choice):
        return [type(value) for value in shape.values]
    if isinstance(shape, TypedDict):
        return []
    cls = getattr(shape, "cls", None)
    if isinstance(shape, Items | Entries) and isinstance(shape.make, type):  # The hint may be an abstract class.
        cls = shape.make
    cls = getattr(cls, "__origin__", cls)
    return [cls] if isinstance(cls, type) else []


def _is_built_in(cls: type) -> bool:
    return cls in _BUILT_IN or (cls.__module__.startswith("pydantic.") and cls.__name__ in _STANDING_FOR_BUILT_IN)
