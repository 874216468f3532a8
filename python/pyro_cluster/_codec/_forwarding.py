"""Applies the hints of a method to an override that takes ``*args`` or ``**kwargs`` in place of its parameters.

Nobody can see what the override passes on. So keywords get the hints of the base's parameters of the same names, and
positional arguments those of the base's parameters from left to right.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from inspect import Parameter
from typing import Any

from .._errors import InvalidArgument, refusal_of_arguments
from ._arguments import Arguments
from ._notes import Notes
from ._parameters import POSITIONAL, Method
from ._shapes._records import log
from ._signature import Signature
from ._typing import Typing

_NAME_THEM = " (if the override supplies or removes an argument, name its parameters in place of *args)"
VARIABLE = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
_GETS_HINTS = (
    "%s takes *args, so the hints of the method that it overrides apply from left to right. It gets converted values, "
    "not plain data. Name its parameters to silence this"
)

_warned: set[tuple[str, str, str]] = set()


def warn_once(cls: type, name: str, message: str) -> None:
    """Log a message whose ``%s`` is a method, unless a proxy, a server or a subclass has already warned of that."""
    owner = next((base for base in cls.__mro__ if name in vars(base)), cls)
    method = owner.__module__, owner.__qualname__, name
    if method not in _warned:
        _warned.add(method)
        log.warning(message, f"{cls.__qualname__}.{name}")


def takes_args(parameters: Sequence[Parameter]) -> bool:
    return any(each.kind is Parameter.VAR_POSITIONAL for each in parameters)


def expanded(override: Method, base: Method) -> Method:
    """Replace the ``*args`` and ``**kwargs`` of an override by the parameters of its base that they stand for."""
    named = {each.name: each for each in override.parameters if each.kind not in VARIABLE}
    leading = [each for each in named.values() if each.kind in POSITIONAL]
    by_position = [each for each in base.parameters if each.kind in POSITIONAL][len(leading) :]
    has_args = takes_args(override.parameters)

    inherited = []
    for each in base.parameters:
        if each.name in named or (each.kind is Parameter.VAR_POSITIONAL and not has_args):
            continue
        keeps_kind = each.kind in VARIABLE or (has_args and each in by_position)
        inherited.append(each if keeps_kind else each.replace(kind=Parameter.KEYWORD_ONLY, default=None))

    names = {each.name for each in inherited}
    own_hints = {key: hint for key, hint in override.hints.items() if key == "return" or key in named}
    return dataclasses.replace(
        override,
        parameters=[*named.values(), *inherited],
        hints=own_hints | {key: hint for key, hint in base.hints.items() if key in names},
        markers={key: marker for key, marker in base.markers.items() if key in names} | {**override.markers},
        is_generator=override.is_generator or base.is_generator,
        inherited=names,
    )


class ForwardingSignature(Signature):
    """The signature of an override with ``*args``. It may take further arguments, and supply the last ones."""

    _has_warned = False

    def serve(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes | None, is_intercepted: bool, obj: object
    ) -> Any:
        if not self._has_warned and self._typing is Typing.STRICT:
            self._has_warned = True
            warn_once(type(obj), self._name, _GETS_HINTS)
        self._check_nothing_is_shifted(len(args), kwargs)
        return super().serve(args, kwargs, notes, is_intercepted, obj)

    def _call(self, member: Any, args: Sequence[Any], kwargs: Mapping[str, Any], notes: Notes) -> Any:
        arguments = Arguments(self._name, args, kwargs, notes)
        hints = self._parameters.hints(len(args), kwargs)
        try:
            args, kwargs = arguments.load(hints)
        except InvalidArgument as error:
            raise arguments.refusal(error, _NAME_THEM if args else "") from None
        omitted = [name for name, hint in self._parameters.marked.items() if hint not in hints]
        return member(*args, **kwargs, **{name: arguments.default(self._parameters.marked[name]) for name in omitted})

    def _check_nothing_is_shifted(self, count: int, names: Mapping[str, Any]) -> None:
        """Refuse a call that leaves out a value which needs converting, since one of its ``*args`` may be that value.

        With ``super().pay("acme", *args)`` for ``pay(tenant: str, amount: Decimal)``, the amount would stay a string.
        """
        method = self._method
        positional = [each for each in method.parameters if each.kind in POSITIONAL]
        if not any(each.name in method.inherited for each in positional[:count]):
            return
        for each in positional[count:]:
            hint = self._parameters.by_name[each.name]
            is_missing = each.default is Parameter.empty and each.name not in names
            if is_missing and hint.makes_classes and not hint.travels_by_pyros_rules:
                fault = {"path": each.name, "reason": "a value is required"}
                raise refusal_of_arguments(self._name, f"{each.name}: {fault['reason']}{_NAME_THEM}", [fault])
