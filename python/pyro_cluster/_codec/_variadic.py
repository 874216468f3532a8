"""Reads the hints that describe all of ``*args`` or ``**kwargs`` together, such as ``Unpack[Options]``.

Any that is not read here stays an ``Unpack``, which is refused as an unsupported hint.
"""

from __future__ import annotations

import keyword
import typing
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any, NoExtraItems, ParamSpecArgs, ParamSpecKwargs, TypeVarTuple, Unpack, get_args, get_origin

from ._shapes._fields import hints_of_fields, is_typed_dict, qualifier_of
from ._shapes._generics import annotated
from ._source_hints import Unresolved


def unpacked(parameters: Sequence[Parameter], hints: Mapping[str, Any]) -> tuple[list[Parameter], dict[str, Any]]:
    """Return the parameters and hints of a method, as if each hint described one argument."""
    found, hints = list(parameters), dict(hints)
    for each in parameters:
        hint = hints.get(each.name)
        if getattr(hint, "__unpacked__", False):  # This is *tuple[...], which would pass for a tuple.
            hint = hints[each.name] = Unpack[tuple.__class_getitem__(get_args(hint))]
        whole = get_args(hint)[0] if get_origin(hint) is Unpack else None

        if isinstance(hint, ParamSpecArgs | ParamSpecKwargs) or isinstance(whole, TypeVarTuple):
            del hints[each.name]
        elif each.kind is Parameter.VAR_POSITIONAL and get_origin(whole) is tuple and get_args(whole)[1:] == (...,):
            hints[each.name] = get_args(whole)[0]
        elif each.kind is Parameter.VAR_KEYWORD and _has_only_named_keys(get_origin(whole) or whole):
            try:
                keys = {key: _unqualified(field) for key, field in hints_of_fields(whole).items()}
            except NameError as error:
                hints[each.name] = Unresolved(error)
                continue
            if all(_can_be_parameter(key, parameters) for key in keys):
                del hints[each.name]
                added = {key: keys[key] for key in keys if all(key != other.name for other in parameters)}
                hints = keys | hints | added  # A base may have hinted an added name otherwise.
                found[-1:] = [Parameter(key, Parameter.KEYWORD_ONLY, default=...) for key in added]
    return found, hints


def _unqualified(hint: Any) -> Any:
    """Remove NotRequired and the like, which pydantic knows only within a TypedDict."""
    if get_origin(hint) is typing.Annotated:
        return annotated(_unqualified(get_args(hint)[0]), get_args(hint)[1:])
    return _unqualified(get_args(hint)[0]) if qualifier_of(hint) and get_args(hint) else hint


def _has_only_named_keys(cls: object) -> bool:
    return is_typed_dict(cls) and getattr(cls, "__extra_items__", NoExtraItems) is NoExtraItems


def _can_be_parameter(key: str, parameters: Sequence[Parameter]) -> bool:
    """An override may name the key itself. But another parameter of that name would share the key's hint."""
    takes_keyword = Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY
    is_taken = any(each.name == key and each.kind not in takes_keyword for each in parameters)
    return key.isidentifier() and not keyword.iskeyword(key) and not is_taken
