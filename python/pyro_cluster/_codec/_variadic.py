"""Reads the hints that describe all of ``*args`` or ``**kwargs`` together, such as ``Unpack[Options]``.

Any that is not read here stays an ``Unpack``, which is refused as an unsupported hint.
"""

from __future__ import annotations

import contextlib
import keyword
import typing
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any, NoExtraItems, ParamSpecArgs, ParamSpecKwargs, TypeVarTuple, Unpack, get_args, get_origin

from ._shapes._fields import hints_of_fields, is_typed_dict, qualifier_of
from ._shapes._generics import annotated, bindings_by_base
from ._source_hints import Unresolved

_TAKE_KEYWORDS = Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY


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
        elif each.kind is Parameter.VAR_KEYWORD and _unpacks_keys(hint):
            try:
                added = _further_keywords(_hints_of_keys(hint), parameters)
            except Exception as error:  # noqa: BLE001 - an annotation may be any expression
                hints[each.name] = Unresolved.of(each.name, error)
            else:
                del hints[each.name]
                hints |= added
                found[-1:] = [Parameter(key, Parameter.KEYWORD_ONLY, default=...) for key in added]
    return found, hints


def hints_of_named_keys(hints: Mapping[str, Any], parameters: Sequence[Parameter]) -> dict[str, Any]:
    """Return the hints of those keys of a method's ``**kwargs`` that an override names among its ``parameters``."""
    keys: dict[str, Any] = {}
    for hint in filter(_unpacks_keys, hints.values()):
        with contextlib.suppress(Exception):  # unpacked() reports it, unless the override hides the keys.
            keys = _hints_of_keys(hint)
    return {each.name: keys[each.name] for each in parameters if each.kind in _TAKE_KEYWORDS and each.name in keys}


def _unpacks_keys(hint: Any) -> bool:
    whole = get_args(hint)[0] if get_origin(hint) is Unpack else None
    if not is_typed_dict(get_origin(whole) or whole):
        return False
    return all(getattr(base, "__extra_items__", NoExtraItems) is NoExtraItems for base in bindings_by_base(whole))


def _hints_of_keys(hint: Any) -> dict[str, Any]:
    return {key: _unqualified(field) for key, field in hints_of_fields(get_args(hint)[0]).items()}


def _unqualified(hint: Any) -> Any:
    """Remove NotRequired and the like, which pydantic knows only within a TypedDict."""
    if get_origin(hint) is typing.Annotated:
        return annotated(_unqualified(get_args(hint)[0]), get_args(hint)[1:])
    return _unqualified(get_args(hint)[0]) if qualifier_of(hint) and get_args(hint) else hint


def _further_keywords(keys: Mapping[str, Any], parameters: Sequence[Parameter]) -> dict[str, Any]:
    """Return the keys that the method does not name itself. Raise if one cannot become a parameter."""
    kinds = {each.name: each.kind for each in parameters}
    for key in keys:
        if not key.isidentifier() or keyword.iskeyword(key):
            raise TypeError(f"the key {key!r} of Unpack[...] cannot be the name of a parameter")
        if kinds.get(key, Parameter.KEYWORD_ONLY) not in _TAKE_KEYWORDS:  # The two would share one hint.
            raise TypeError(f"the key {key!r} of Unpack[...] has the name of a parameter, so rename that parameter")
    return {key: hint for key, hint in keys.items() if key not in kinds}
