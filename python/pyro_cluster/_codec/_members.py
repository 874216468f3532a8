"""Reads the parameters and hints of a typed class's members, including those that they inherit."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import inspect
import types
import typing
from collections.abc import Iterable, Mapping
from inspect import Parameter
from typing import Any

from .._signatures import signature_of
from . import _pydantic
from ._forwarding import VARIABLE, ForwardingSignature, expanded, takes_args, warn_once
from ._hidden_hints import check_hidden_hint_of_property, check_hidden_hints
from ._parameters import Method, Parameters, is_decorated, parameters_of_wrapper
from ._places import NO_HINT, builtin_shape
from ._shapes._leaves import is_leaf_of
from ._shapes._markers import is_marker
from ._shapes._plain import SCALARS
from ._shapes._unions import leaves_of_union
from ._signature import Signature, Unservable
from ._source_hints import hints_of
from ._typing import OPT_OUT, Typing
from ._variadic import hints_of_named_keys, unpacked

_PROPERTY = Parameter("property", Parameter.POSITIONAL_ONLY)  # A property's name is sent as the first argument.
_VALUE = Parameter("value", Parameter.POSITIONAL_ONLY)

_HIDDEN_BY_DECORATOR = "the arguments of %s are neither converted nor checked: its decorator may lack functools.wraps"
_HIDDEN_BY_PARTIAL = "the arguments of %s are neither converted nor checked: use def in place of partialmethod"


def signatures_of(
    cls: type, methods: Mapping[str, Any], properties: Mapping[str, Any], mode: Typing
) -> dict[tuple[str, str], Signature]:
    """Return the signatures, keyed by the request's method and the name of the method or property."""
    found: dict[tuple[str, str], Signature] = {}
    members = [(name, name, _method_signature) for name in methods]
    for name in properties:
        members += ("__getattr__", name, _getter), ("__setattr__", name, _setter)
    for request, name, make in members:
        try:
            found[request, name] = make(cls, name, mode)
        except (NameError, TypeError, ValueError) as error:
            refusal = _refusal(cls, name, error, mode)
            # A factory or a property whose class cannot be sent, such as a logger, is not meant for callers. But a
            # missing name may stand for a class that callers do send, so the server must not start with it.
            is_class_method = isinstance(inspect.getattr_static(cls, name, None), classmethod | staticmethod)
            may_be_internal = (name in properties or is_class_method) and not isinstance(error, NameError)
            if mode is Typing.STRICT or not may_be_internal:
                raise refusal from None
            found[request, name] = Unservable(name, str(refusal))
    return found


def _refusal(cls: type, name: str, error: Exception, mode: Typing) -> Exception:
    remedy = f". Or begin its name with an underscore if it is not for callers, or {OPT_OUT}"
    suffix = remedy if mode is Typing.IMPLICIT else ""
    if isinstance(error, NameError):
        return NameError(f"{cls.__qualname__}.{name}: its type hints must exist at run time: {error}{suffix}")
    return TypeError(f"{cls.__qualname__}.{name}: {error}{suffix}")


def _getter(cls: type, name: str, mode: Typing) -> Signature:
    hint, _ = _describe_property(cls, name)
    check_hidden_hint_of_property(cls, name, "fget", hint)
    yields = _is_generator(getattr(getattr(cls, name), "fget", None))
    return Signature(name, Method([_PROPERTY], {"return": hint}, is_generator=yields), mode, getattr)


def _setter(cls: type, name: str, mode: Typing) -> Signature:
    _, hint = _describe_property(cls, name)
    check_hidden_hint_of_property(cls, name, "fset", hint)
    return Signature(name, Method([_PROPERTY, _VALUE], {"value": hint}), mode, setattr)


def scalar_parameters(cls: type, name: str) -> Parameters:
    """Return the parameters of a method with only those hints by which the gateway's strings are converted.

    This is for a class under ``@pc.typed(False)``, whose other hints may be anything.
    """
    parameters, all_hints = _describe_method(cls, name, cls)
    hints = {key: scalar for key, hint in all_hints.items() if key != "return" and (scalar := _as_scalar(hint))}
    named = {each.name for each in parameters}
    forwarded = [Parameter(key, Parameter.KEYWORD_ONLY) for key in hints.keys() - named]
    takes_kwargs = any(each.kind is Parameter.VAR_KEYWORD for each in parameters)
    return Parameters(Method([*parameters, *(forwarded if takes_kwargs else ())], hints), Typing.STRICT)


def _as_scalar(hint: Any) -> Any:
    """Return a hint without its marks if it names only built-in scalars, and otherwise None."""
    with contextlib.suppress(Exception):  # An annotation may be any object.
        bare = typing.get_type_hints(types.SimpleNamespace(__annotations__={"hint": hint}))["hint"]
        if (shape := builtin_shape(bare)) and all(is_leaf_of(each, *SCALARS) for each in leaves_of_union(shape)):
            return bare
    return None


def _method_signature(cls: type, name: str, mode: Typing) -> Signature:
    function = getattr(cls, name)
    method = _method_of(cls, name, cls)
    base = _overridden(cls, name, cls) if _forwards(method) else None
    check_hidden_hints(cls, name, expanded(method, base) if base else method)
    if mode is Typing.STRICT and method.parameters and not method.hints:
        if isinstance(inspect.getattr_static(cls, name), functools.partialmethod):
            warn_once(cls, name, _HIDDEN_BY_PARTIAL)
        elif _forwards(method) and getattr(function, "__name__", name) != name:
            warn_once(cls, name, _HIDDEN_BY_DECORATOR)

    if base and _says_more(base, method):
        if takes_args(method.parameters):
            return ForwardingSignature(name, expanded(method, base), mode)
        method = expanded(method, base)
    is_static = isinstance(inspect.getattr_static(cls, name), staticmethod)
    if method.is_decorated and not is_static and (visible := parameters_of_wrapper(function, method.parameters)):
        method = dataclasses.replace(method, parameters=visible, is_decorated=False)
    return Signature(name, method, mode)


def _method_of(cls: type, name: str, owner: type) -> Method:
    function = getattr(owner, name)
    parameters, hints = unpacked(*_describe_method(cls, name, owner))
    applies_markers_itself = _pydantic.validates_calls(function)
    markers = {each.name: each.default for each in parameters if is_marker(each.default) and not applies_markers_itself}
    is_oneway = getattr(function, "_pyroOneway", False)
    return Method(parameters, hints, markers, _is_generator(function), is_decorated(function), is_oneway)


def _forwards(method: Method) -> bool:
    """Report whether a method takes ``*args`` or ``**kwargs`` of any type."""
    variable = [each for each in method.parameters if each.kind in VARIABLE]
    return bool(variable) and all(method.hints.get(each.name, Any) in (Any, object) for each in variable)


def _says_more(base: Method, override: Method) -> bool:
    named = {"return", *(each.name for each in override.parameters if each.kind not in VARIABLE)}
    return not named.issuperset((*base.hints, *base.markers))


def _overridden(cls: type, name: str, owner: type) -> Method | None:
    """Return the method that the one of ``owner`` overrides, with what that inherits if it is such an override too."""
    bases = cls.__mro__[cls.__mro__.index(owner) :]
    defining = [base for base in bases if name in vars(base) and callable(getattr(base, name))]
    if len(defining) < 2:
        return None
    method = _method_of(cls, name, defining[1])
    if _forwards(method) and (base := _overridden(cls, name, defining[1])):
        return expanded(method, base)
    return method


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
        if getter and "return" in (hints := hints_of(cls, base, getter)):
            read.append(hints["return"])
        if setter := getattr(member, "fset", None):
            assigned += [hint for key, hint in hints_of(cls, base, setter).items() if key != "return"][-1:]
        if read:
            break
    return [*read, NO_HINT][0], [*assigned, *read, NO_HINT][0]


def _renames(old: Any, new: Any) -> dict[str, str]:
    """Return the positional parameters that an override calls by other names."""
    before, now = signature_of(old).parameters, signature_of(new).parameters
    pairs: Iterable[tuple[Parameter, Parameter]] = zip(before.values(), now.values(), strict=False)
    if any(each.kind is Parameter.VAR_KEYWORD for each in now.values()):
        # The base's parameter may go through **kwargs, so an optional one in its place is the override's own.
        pairs = ((a, b) for a, b in pairs if b.default is Parameter.empty)
    return {
        a.name: b.name
        for a, b in pairs
        if max(a.kind, b.kind) <= Parameter.POSITIONAL_OR_KEYWORD and a.name not in now and b.name not in before
    }


def _variable_names(function: Any) -> set[str]:
    return {name for name, each in signature_of(function).parameters.items() if each.kind in VARIABLE}


def _describe_method(cls: type, name: str, owner: type) -> tuple[list[Parameter], dict[str, Any]]:
    """Return the parameters and hints of a method of ``owner``, which is the class or one of its bases.

    An override inherits missing hints from its bases, such as a Protocol.
    """
    method = getattr(owner, name)
    try:
        parameters = list(signature_of(method).parameters.values())
    except ValueError:  # Some built-in methods, such as dict.pop, have no signature.
        return [], {}
    has_self = not inspect.ismethod(method) and not isinstance(inspect.getattr_static(owner, name), staticmethod)
    if has_self and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
        del parameters[0]
    hints: dict[str, Any] = {}
    for base in cls.__mro__[cls.__mro__.index(owner) :]:
        if name in vars(base) and callable(version := getattr(base, name)):
            own = hints_of(cls, base, version)
            renamed = _renames(version, method) if own else {}
            unrelated = _variable_names(method) ^ _variable_names(version) if own else set()  # as args and *args
            inherited = {renamed.get(key, key): hint for key, hint in own.items() if key not in unrelated}
            hints = hints_of_named_keys(own, parameters) | inherited | hints
            if "return" in hints and all(parameter.name in hints for parameter in parameters):
                break
    return parameters, hints
