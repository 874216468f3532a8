"""Reads the hints that describe all of ``*args`` or ``**kwargs`` together, such as ``Unpack[Options]``."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from inspect import Parameter
from typing import Any, ParamSpecArgs, ParamSpecKwargs, TypeVarTuple, Unpack, get_args, get_origin

from ._places import NO_HINT
from ._shapes._fields import hints_of_fields, is_typed_dict


def unpacked(parameters: Sequence[Parameter], hints: Mapping[str, Any]) -> tuple[list[Parameter], dict[str, Any]]:
    """Return the parameters and hints of a method as if it named each argument that such a hint describes."""
    pairs = [pair for each in parameters for pair in _parts(each, hints.get(each.name, NO_HINT))]
    names = {each.name for each in parameters}
    others = {name: hint for name, hint in hints.items() if name not in names}
    return [each for each, _ in pairs], others | {each.name: hint for each, hint in pairs if hint is not NO_HINT}


def _parts(parameter: Parameter, hint: Any) -> Iterator[tuple[Parameter, Any]]:
    if get_origin(hint) is Unpack:
        [whole] = get_args(hint)
    else:
        whole = hint if getattr(hint, "__unpacked__", False) else None  # as in *tuple[int, ...]

    if isinstance(hint, ParamSpecArgs | ParamSpecKwargs) or isinstance(whole, TypeVarTuple):
        yield parameter, NO_HINT
    elif parameter.kind is Parameter.VAR_KEYWORD and is_typed_dict(get_origin(whole) or whole):
        for name, field in hints_of_fields(whole).items():
            yield Parameter(name, Parameter.KEYWORD_ONLY, default=...), field
    elif parameter.kind is not Parameter.VAR_POSITIONAL or get_origin(whole) is not tuple:
        yield parameter, hint
    elif get_args(whole)[1:] == (...,):
        yield parameter, get_args(whole)[0]
    else:
        for at, item in enumerate(get_args(whole)):
            yield Parameter(f"{parameter.name}_{at}", Parameter.POSITIONAL_ONLY), item
