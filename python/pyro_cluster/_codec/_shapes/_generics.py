"""Type variables and aliases."""

from __future__ import annotations

import operator
import sys
import typing
from collections.abc import Mapping, Sequence
from typing import Annotated, Any, get_args, get_origin

Bindings = Mapping[Any, Any]
"""What each type variable stands for."""


def annotated(hint: Any, marks: Sequence[object]) -> Any:
    arguments = hint, *marks
    return operator.getitem(typing.cast(Any, Annotated), arguments) if marks else hint


def _type_variables(cls: type) -> tuple[Any, ...]:
    """Return the variables of a generic model that have no arguments yet."""
    return tuple(getattr(cls, "__pydantic_generic_metadata__", {}).get("parameters", ()))


def substitute(hint: Any, bound: Bindings) -> Any:
    """Replace the type variables in a hint. ``typing`` itself overlooks those of a pydantic model within it."""
    if not bound:
        return hint
    if isinstance(hint, typing.TypeVar):
        return bound.get(hint, hint)
    if isinstance(hint, type) and get_origin(hint) is None:
        variables = _type_variables(hint)
        return hint[tuple(bound.get(each, each) for each in variables)] if bound.keys() & variables else hint  # type: ignore[index]

    origin, arguments = get_origin(hint), get_args(hint)
    if origin is None or origin is typing.Literal:
        return hint
    if origin is Annotated:
        return annotated(substitute(arguments[0], bound), arguments[1:])
    replaced = tuple(substitute(each, bound) for each in arguments)
    if replaced == arguments:
        return hint
    rebuilt = origin[replaced[0] if len(replaced) == 1 else replaced]
    if getattr(hint, "__unpacked__", False):  # Rebuilding *tuple[T, ...] has dropped its star.
        return next(iter(rebuilt))  # Iterating an alias yields its starred form.
    return rebuilt


def bindings_by_base(hint: Any) -> dict[type, Bindings]:
    """Return what the type variables stand for in a class, which may have arguments, and in each of its bases."""
    cls = get_origin(hint) or hint
    own = dict(zip(getattr(cls, "__parameters__", ()), get_args(hint), strict=False))
    found: dict[type, Bindings] = {cls: own}
    for parent in vars(cls).get("__orig_bases__", cls.__bases__):
        origin = get_origin(parent) or parent
        if isinstance(origin, type) and origin not in (typing.Generic, typing.Protocol):
            for base, bound in bindings_by_base(substitute(parent, own)).items():
                found.setdefault(base, bound)
    return found


def is_alias(hint: object) -> bool:
    """Report whether a hint comes from a ``type`` statement, or from its stand-in in typing_extensions."""
    return type(hint).__name__ == "TypeAliasType"


def alias_value(hint: Any) -> Any:
    alias = get_origin(hint) or hint
    variables = alias.__type_params__

    def holder() -> None:
        """Only the hints of a function or a class can have their forward references resolved."""

    holder.__annotations__ = {"value": alias.__value__}
    names = {alias.__name__: alias} | {each.__name__: each for each in variables}
    module = vars(sys.modules.get(alias.__module__) or typing)
    value = typing.get_type_hints(holder, module, names, include_extras=True)["value"]
    return substitute(value, dict(zip(variables, get_args(hint), strict=False)))


def type_parameters(*owners: object) -> dict[str, Any]:
    """Return the variables of ``class Repo[T]`` or ``def first[T]`` by name, which postponed annotations need."""
    return {each.__name__: each for owner in owners for each in getattr(owner, "__type_params__", ())}
