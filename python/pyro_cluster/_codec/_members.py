"""Reads the parameters and hints of a typed class's members, including those that they inherit."""

from __future__ import annotations

import dataclasses
import functools
import inspect
import typing
from collections.abc import Container, Mapping
from inspect import Parameter
from typing import Any

from .._signatures import signature_of
from . import _pydantic
from ._forwarding import ForwardingSignature, Method, warn_once
from ._hints import Hint
from ._parameters import (
    is_decorated,
    parameters_of_wrapper,
)
from ._shapes._generics import bindings_by_base, substitute, type_parameters
from ._shapes._markers import is_marker
from ._signature import Signature

_PROPERTY = Parameter("property", Parameter.POSITIONAL_ONLY)  # A property's name is sent as the first argument.
_VARIABLE = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)

_HIDDEN_BY_DECORATOR = "the arguments of %s are neither converted nor checked: its decorator may lack functools.wraps"
_HIDDEN_BY_PARTIAL = "the arguments of %s are neither converted nor checked: use def in place of partialmethod"
_HIDDEN_BY_OVERRIDE = (
    "the *args and **kwargs of %s are neither converted nor checked, since it has a decorator or other leading "
    "parameters than the method that it overrides: name all its parameters"
)


def signatures_of(
    cls: type, methods: Mapping[str, Any], properties: Mapping[str, Any]
) -> dict[tuple[str, str], Signature]:
    """Return the signatures, keyed by the request's method and the name of the method or property."""
    found = {}
    for name in *methods, *properties:
        try:
            if name in methods:
                found[name, name] = _method_signature(cls, name)
                continue
            hint, assigned = _describe_property(cls, name)
            yields = _is_generator(getattr(properties[name], "fget", None))
            found["__getattr__", name] = Signature(name, [_PROPERTY], {"return": hint}, getattr, is_generator=yields)
            value = Parameter("value", Parameter.POSITIONAL_ONLY)
            found["__setattr__", name] = Signature(name, [_PROPERTY, value], {"value": assigned}, setattr)
        except NameError as error:
            raise NameError(f"{cls.__qualname__}.{name}: its type hints must exist at run time: {error}") from None
        except (TypeError, ValueError) as error:
            raise TypeError(f"{cls.__qualname__}.{name}: {error}") from None
    return found


def _method_signature(cls: type, name: str) -> Signature:
    method = getattr(cls, name)
    parameters, hints = _describe_method(cls, name, cls)
    is_partial = isinstance(inspect.getattr_static(cls, name), functools.partialmethod)
    if is_partial and parameters and not hints:
        warn_once(cls, name, _HIDDEN_BY_PARTIAL)
    if _forwards(parameters, hints):
        if inherited := _expanded(cls, name, cls, parameters, hints):
            return ForwardingSignature(name, inherited)
        if getattr(method, "__name__", name) != name and not hints:
            warn_once(cls, name, _HIDDEN_BY_DECORATOR)
    markers = _markers_of(method, parameters)
    signature = functools.partial(Signature, name, hints=hints, markers=markers, is_generator=_is_generator(method))
    if not is_decorated(method):
        return signature(parameters)
    is_static = isinstance(inspect.getattr_static(cls, name), staticmethod)
    named_by_wrapper = [] if is_static else parameters_of_wrapper(method, parameters)
    return signature(named_by_wrapper or parameters, is_decorated=not named_by_wrapper)


def _markers_of(method: Any, parameters: list[Parameter]) -> dict[str, object]:
    applies_markers_itself = _pydantic.validates_calls(method)
    return {each.name: each.default for each in parameters if is_marker(each.default) and not applies_markers_itself}


def _forwards(parameters: list[Parameter], hints: Mapping[str, Any]) -> bool:
    """Report whether a method takes ``*args`` or ``**kwargs`` of any type, and has no marker that would need a value."""
    variable = [each for each in parameters if each.kind in _VARIABLE]
    takes_anything = bool(variable) and all(hints.get(each.name, Any) in (Any, object) for each in variable)
    return takes_anything and not any(is_marker(each.default) for each in parameters)


def _expanded(cls: type, name: str, owner: type, own: list[Parameter], own_hints: dict[str, Any]) -> Method | None:
    """Replace the ``*args`` and ``**kwargs`` of an override in ``owner`` by the parameters that they stand for."""
    override = getattr(owner, name)
    named = {each.name: each for each in own if each.kind not in _VARIABLE}
    base = _overridden(cls, name, owner, named)
    if base is None:
        return None
    hidden = [each for each in base.parameters if each.name not in named]
    says_more = any(each.name in base.hints or each.name in base.markers for each in hidden)
    if not says_more:
        return None

    leading = [each for each in named.values() if each.kind is not Parameter.KEYWORD_ONLY]
    begins_alike = [each.name for each in leading] == [each.name for each in base.parameters[: len(leading)]]
    decorator_may_supply_some = bool(leading) and is_decorated(override)
    if decorator_may_supply_some or not begins_alike:
        warn_once(owner, name, _HIDDEN_BY_OVERRIDE)
        return None

    # A decorator supplies an argument that could not be sent. An adapter makes it from one of the caller's.
    unsendable = {key for key, hint in base.hints.items() if not base.has_decorated_base and not _is_supported(hint)}
    hints = {key: hint for key, hint in base.hints.items() if key not in unsendable}
    hints |= {key: hint for key, hint in own_hints.items() if key == "return" or key in named}
    return Method(
        [*named.values(), *hidden],
        hints,
        markers={key: marker for key, marker in base.markers.items() if key not in named},
        is_generator=_is_generator(override) or base.is_generator,
        has_decorated_base=base.has_decorated_base,
        # A decorator further down cannot supply what an override in between names and passes on.
        named_count=max(len(leading), base.named_count if base.has_decorated_base else 0),
        unsendable=base.unsendable | unsendable,
        inherited={each.name for each in hidden},
        distant=base.inherited - named.keys(),
    )


def _overridden(cls: type, name: str, owner: type, named: Container[str]) -> Method | None:
    """Return the nearest method behind that of ``owner`` which does not merely forward the ``named`` parameters."""
    for base in cls.__mro__[cls.__mro__.index(owner) + 1 :]:
        if name not in vars(base) or not callable(version := getattr(base, name)):
            continue
        try:
            parameters, hints = _describe_method(cls, name, base)
        except NameError, TypeError, ValueError:  # The base is a library's, whose hints need not exist at run time.
            return None
        if _forwards(parameters, hints):
            if all(each.name in named or each.kind in _VARIABLE for each in parameters):
                continue
            if expanded := _expanded(cls, name, base, parameters, hints):
                return _as_base(expanded, parameters, is_decorated(version))
        return Method(
            parameters, hints, _markers_of(version, parameters), _is_generator(version), is_decorated(version)
        )
    return None


def _as_base(expanded: Method, own: list[Parameter], has_decorator: bool) -> Method:
    """Return an expanded override as one above it can call it. Without ``*args``, it passes on only keywords."""
    takes_args = any(each.kind is Parameter.VAR_POSITIONAL for each in own)
    parameters = []
    for each in expanded.parameters:
        needs_keyword = not takes_args and each.name in expanded.inherited and each.kind not in _VARIABLE
        parameters.append(each.replace(kind=Parameter.KEYWORD_ONLY) if needs_keyword else each)
    parameters.sort(key=lambda each: each.kind is Parameter.KEYWORD_ONLY)
    has_decorated_base = expanded.has_decorated_base or has_decorator
    # The override takes None for these whatever their hints say, so they need the lenient checks too.
    optional = {each.name for each in own if each.kind is Parameter.KEYWORD_ONLY and each.default is None}
    return dataclasses.replace(
        expanded, parameters=parameters, has_decorated_base=has_decorated_base, inherited=expanded.inherited | optional
    )


def _is_supported(hint: Any) -> bool:
    try:
        Hint(hint, "argument")
    except NameError, TypeError:
        return False
    return True


def _is_generator(function: Any) -> bool:
    """Report whether a function, or any function that it wraps, is a generator."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        return True
    return hasattr(function, "__wrapped__") and _is_generator(function.__wrapped__)


def _describe_property(cls: type, name: str) -> tuple[Any, Any]:
    """Return the hints for reading and for setting. Each comes from the nearest class that has one."""
    read, assigned = [], []
    for base in cls.__mro__:
        member = vars(base).get(name)
        getter = member.func if isinstance(member, functools.cached_property) else getattr(member, "fget", None)
        if getter and "return" in (hints := _hints(cls, base, getter)):
            read.append(hints["return"])
        if setter := getattr(member, "fset", None):
            assigned += [hint for key, hint in _hints(cls, base, setter).items() if key != "return"][-1:]
        if read:
            break
    return [*read, Any][0], [*assigned, *read, Any][0]


def _renames(old: Any, new: Any) -> dict[str, str]:
    """Return the positional parameters that an override calls by other names."""
    before, now = signature_of(old).parameters, signature_of(new).parameters
    pairs = zip(before.values(), now.values(), strict=False)
    return {
        a.name: b.name
        for a, b in pairs
        if max(a.kind, b.kind) <= Parameter.POSITIONAL_OR_KEYWORD and a.name not in now and b.name not in before
    }


def _variable_names(function: Any) -> set[str]:
    return {name for name, each in signature_of(function).parameters.items() if each.kind in _VARIABLE}


def _describe_method(cls: type, name: str, owner: type) -> tuple[list[Parameter], dict[str, Any]]:
    """Return the parameters and hints of a method of ``owner``, which is the class or one of its bases.

    An override inherits missing hints from its bases, such as a Protocol.
    """
    method = getattr(owner, name)
    parameters = list(signature_of(method).parameters.values())
    has_self = not inspect.ismethod(method) and not isinstance(inspect.getattr_static(owner, name), staticmethod)
    if has_self and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
        del parameters[0]
    hints: dict[str, Any] = {}
    for base in cls.__mro__[cls.__mro__.index(owner) :]:
        if name in vars(base) and callable(version := getattr(base, name)):
            own = _hints(cls, base, version)
            renamed = _renames(version, method) if own else {}
            unrelated = _variable_names(method) ^ _variable_names(version) if own else set()  # as args and *args
            hints = {renamed.get(key, key): hint for key, hint in own.items() if key not in unrelated} | hints
            if "return" in hints and all(parameter.name in hints for parameter in parameters):
                break
    return parameters, hints


def _hints(cls: type, owner: type, function: Any) -> dict[str, Any]:
    """Return the hints of a function of a base, with the type arguments that the class has given that base."""
    nested = {name: each for base in cls.__mro__[::-1] for name, each in vars(base).items() if isinstance(each, type)}
    names = nested | type_parameters(owner, inspect.unwrap(function))
    bound = bindings_by_base(cls).get(owner, {})
    hints = typing.get_type_hints(function, localns=names, include_extras=True)
    return {name: substitute(hint, bound) for name, hint in hints.items()}
