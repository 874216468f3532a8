"""Reads the hints that describe all of ``*args`` or ``**kwargs`` together, such as ``Unpack[Options]``.

Forms that this module does not rewrite keep their ``Unpack``, and are refused as unsupported hints.
"""

from __future__ import annotations

import keyword
import typing
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any, NoExtraItems, ParamSpecArgs, ParamSpecKwargs, TypeVarTuple, Unpack, get_args, get_origin

from ._parameters import NAMED
from ._shapes._fields import hints_of_fields, is_typed_dict, qualifier_of
from ._shapes._generics import annotated, bindings_by_base
from ._source_hints import Unresolved


def unpacked(parameters: Sequence[Parameter], hints: Mapping[str, Any]) -> tuple[list[Parameter], dict[str, Any]]:
    """Return the parameters and hints of a method, rewritten so that each hint describes one argument."""
    rewritten = dict(hints)
    for each in parameters:
        hint = hints.get(each.name)
        if each.kind is Parameter.VAR_KEYWORD and _unpacks_keys(hint):
            return _with_keys_as_parameters(parameters, rewritten)
        if _takes_any_types(hint):
            del rewritten[each.name]
        elif each.kind is Parameter.VAR_POSITIONAL and each.name in hints:
            rewritten[each.name] = _hint_of_each_argument(hint)
    return list(parameters), rewritten


def hints_of_named_keys(hints: Mapping[str, Any], parameters: Sequence[Parameter]) -> dict[str, Any]:
    """Return the hints of those keys of a method's ``**kwargs`` that an override names among its ``parameters``."""
    keys: dict[str, Any] = {}
    for name, hint in hints.items():
        if not _unpacks_keys(hint):
            continue
        try:
            keys = _hints_of_keys(hint)
        except Exception as error:  # noqa: BLE001 - an annotation may be any expression
            whole = _within_unpack(hint)
            cls = get_origin(whole) or whole
            keys = dict.fromkeys(cls.__required_keys__ | cls.__optional_keys__, Unresolved.of(name, error))
    return {each.name: keys[each.name] for each in parameters if each.kind in NAMED and each.name in keys}


def _within_unpack(hint: Any) -> Any:
    """Return X for ``Unpack[X]`` or ``*X``, and None for any other hint."""
    if get_origin(hint) is Unpack:
        return get_args(hint)[0]
    is_starred_tuple = getattr(hint, "__unpacked__", False)
    return tuple.__class_getitem__(get_args(hint)) if is_starred_tuple else None


def _takes_any_types(hint: Any) -> bool:
    return isinstance(hint, ParamSpecArgs | ParamSpecKwargs) or isinstance(_within_unpack(hint), TypeVarTuple)


def _hint_of_each_argument(hint: Any) -> Any:
    """Return T for ``*args: *tuple[T, ...]``. Another starred tuple becomes an Unpack, or it would pass for a tuple."""
    whole = _within_unpack(hint)
    if whole is None:
        return hint
    has_any_length = get_origin(whole) is tuple and get_args(whole)[1:] == (...,)
    return get_args(whole)[0] if has_any_length else Unpack[whole]


def _with_keys_as_parameters(
    parameters: Sequence[Parameter], hints: Mapping[str, Any]
) -> tuple[list[Parameter], dict[str, Any]]:
    """Replace ``**options: Unpack[Options]`` by an optional keyword parameter for each key."""
    *others, options = parameters
    try:
        keys = _further_keywords(_hints_of_keys(hints[options.name]), parameters)
    except Exception as error:  # noqa: BLE001 - an annotation may be any expression
        return list(parameters), {**hints, options.name: Unresolved.of(options.name, error)}
    keywords = [Parameter(key, Parameter.KEYWORD_ONLY, default=...) for key in keys]
    other_hints = {name: hint for name, hint in hints.items() if name != options.name}
    return [*others, *keywords], other_hints | keys


def _unpacks_keys(hint: Any) -> bool:
    """Report whether a hint unpacks a TypedDict that names all of its keys."""
    whole = _within_unpack(hint)
    if not is_typed_dict(get_origin(whole) or whole):
        return False
    classes = bindings_by_base(whole)
    is_closed = any(getattr(each, "__closed__", False) for each in classes)
    extra_items = [getattr(each, "__extra_items__", NoExtraItems) for each in classes]
    return is_closed or typing.Never in extra_items or all(each is NoExtraItems for each in extra_items)


def _hints_of_keys(hint: Any) -> dict[str, Any]:
    return {key: _unqualified(field) for key, field in hints_of_fields(_within_unpack(hint)).items()}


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
        if kinds.get(key, Parameter.KEYWORD_ONLY) not in NAMED:  # The two would share one hint.
            raise TypeError(f"the key {key!r} of Unpack[...] has the name of a parameter, so rename that parameter")
    return {key: hint for key, hint in keys.items() if key not in kinds}
