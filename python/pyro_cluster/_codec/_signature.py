"""The hints of a typed class's members, applied to calls at both ends."""

from __future__ import annotations

import functools
import inspect
import typing
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any

from Pyro5.callcontext import current_context

from .._errors import InvalidArgument
from . import _annotations, _pydantic
from ._arguments import Arguments, encode_unset, split
from ._notes import Notes
from ._parameters import (
    Parameters,
    is_decorated,
    names_own_arguments,
    parameters_of_wrapper,
    watching,
)
from ._results import Result
from ._shapes._generics import bindings_by_base, substitute, type_parameters
from ._shapes._markers import is_marker
from ._shapes._plain import SCALARS
from ._shapes._shape import Role
from ._values import SERPENT, UNREADABLE_RESULT

_PASS_BY_KEYWORD = " (if a decorator supplies that parameter, pass the arguments by keyword)"
_PROPERTY = Parameter("property", Parameter.POSITIONAL_ONLY)  # A property's name is sent as the first argument.


class Signature:
    """The parameters and the result of a method, or of reading or setting a property."""

    def __init__(
        self,
        name: str,
        parameters: Sequence[Parameter],
        hints: Mapping[str, Any],
        accessor: Any = None,
        is_decorated: bool = False,
        markers: Mapping[str, object] | None = None,
        is_generator: bool = False,
    ) -> None:
        self._name, self._accessor = name, accessor
        self._subject = f"{name}() argument "
        self._parameters = Parameters(parameters, hints, is_decorated, markers or {})
        self._sends_scalars_as_they_are = all(
            hint.sends_scalars_as_they_are for hint in self._parameters.by_name.values()
        )

        self._new_result = functools.partial(Result, name, hints.get("return", Any), is_generator)
        self._result = self._new_result()

    @functools.cached_property
    def _result_for_http(self) -> Result:
        return self._new_result(for_http=True)

    def dump_arguments(
        self,
        args: Sequence[Any],
        kwargs: Mapping[str, Any],
        serializer_id: int,
        annotations: dict[str, bytes],
        may_pack: bool,
    ) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        """Return the arguments as plain data, or if ``may_pack`` perhaps as Packed, and add their annotations."""
        if not kwargs and self._sends_scalars_as_they_are and SCALARS.issuperset(map(type, args)):
            return tuple(args), kwargs
        hints = self._parameters.hints_of_values(args, kwargs)
        may_pack = may_pack and serializer_id == SERPENT

        dumped, unset = [], {}
        for place, (value, hint) in enumerate(zip((*args, *kwargs.values()), hints, strict=True)):
            packed = may_pack and hint.pack(value)
            dumped.append(packed or hint.dump(value, serializer_id, Role.ARGUMENT, subject=self._subject))
            if found := hint.unset_fields(value):
                unset[place] = found
        if unset:
            annotations[_annotations.UNSET_FIELDS] = encode_unset(unset, len(args), list(kwargs))
        return split(dumped, kwargs)

    def load_result(self, data: object) -> Any:
        hint = self._result.whole
        return data if type(data) is hint.scalar else hint.read(data, UNREADABLE_RESULT, Role.RESULT)

    def load_item(self, data: object) -> Any:
        return self._result.item.read(data, UNREADABLE_RESULT, Role.RESULT)

    def serve(self, obj: object, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None) -> Any:
        """Run the member with converted arguments. Return its result in the form of ``Result.dump``."""
        serializer_id = current_context.serializer_id
        member = functools.partial(self._accessor, obj) if self._accessor else getattr(obj, self._name)
        has_hinted_scalars = not kwargs and list(map(type, args)) == self._parameters.scalars
        needs_nothing = has_hinted_scalars and not self._parameters.marked
        result = member(*args) if needs_nothing else self._call(member, args, kwargs, notes or Notes())
        if type(result) in SCALARS and self._result.whole.sends_scalars_as_they_are:
            return result
        is_for_http = notes is not None and notes.annotations.get(_annotations.SHOWN_RESULT) == self._name.encode()
        return (self._result_for_http if is_for_http else self._result).dump(result, serializer_id)

    def _call(self, member: Any, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> Any:
        arguments, parameters = Arguments(self._name, args, kwargs, notes), self._parameters
        pairings = parameters.pairings(len(args), kwargs)
        defaults = {name: functools.partial(arguments.default, hint) for name, hint in parameters.marked.items()}
        watched = None
        if defaults or (parameters.is_decorated and (len(pairings) > 1 or names_own_arguments(member))):
            watched = watching(
                member, lambda name, value: arguments.correct(parameters.by_name.get(name), value), defaults
            )

        # Another pairing than the first is tried only if the stand-in will see the true one, or if the first has a hint
        # that only pydantic knows. Earlier releases assumed that the decorator supplies such a parameter.
        may_try_others = watched or any(hint.is_left_to_pydantic for hint in pairings[0].hints)
        likely = parameters.likely(pairings, args) if may_try_others else pairings[:1]
        errors = []
        for pairing in likely:
            try:
                args, kwargs = arguments.load(pairing.hints)
                break
            except InvalidArgument as error:
                errors.append(error)
        else:
            is_certain = not parameters.is_decorated or (len(pairings) == 1 and not watched)
            raise arguments.refusal(errors[0], "" if is_certain else _PASS_BY_KEYWORD)
        if watched:
            return watched(*args, **kwargs)
        omitted = {name: default() for name, default in defaults.items() if parameters.lacks(name, pairing)}
        return member(*args, **kwargs, **omitted)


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
    parameters, hints = _describe_method(cls, name)
    applies_markers_itself = _pydantic.validates_calls(method)
    markers = {each.name: each.default for each in parameters if is_marker(each.default) and not applies_markers_itself}
    signature = functools.partial(Signature, name, hints=hints, markers=markers, is_generator=_is_generator(method))
    if not is_decorated(method):
        return signature(parameters)
    is_static = isinstance(inspect.getattr_static(cls, name), staticmethod)
    named_by_wrapper = [] if is_static else parameters_of_wrapper(method, parameters)
    return signature(named_by_wrapper or parameters, is_decorated=not named_by_wrapper)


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
    before, now = inspect.signature(old).parameters, inspect.signature(new).parameters
    pairs = zip(before.values(), now.values(), strict=False)
    return {
        a.name: b.name
        for a, b in pairs
        if max(a.kind, b.kind) <= Parameter.POSITIONAL_OR_KEYWORD and a.name not in now and b.name not in before
    }


def _describe_method(cls: type, name: str) -> tuple[list[Parameter], dict[str, Any]]:
    """Return a method's parameters and hints. An override inherits missing hints from its bases, such as a Protocol."""
    method = getattr(cls, name)
    parameters = list(inspect.signature(method).parameters.values())
    has_self = not inspect.ismethod(method) and not isinstance(inspect.getattr_static(cls, name), staticmethod)
    if has_self and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
        del parameters[0]
    hints: dict[str, Any] = {}
    for base in cls.__mro__:
        if name in vars(base) and callable(version := getattr(base, name)):
            own = _hints(cls, base, version)
            renamed = _renames(version, method) if own else {}
            hints = {renamed.get(key, key): hint for key, hint in own.items()} | hints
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
