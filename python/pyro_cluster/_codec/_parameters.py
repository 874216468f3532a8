"""Pairs the arguments of a call with the hints of a method's parameters.

A decorator may supply some of them, as one for database sessions does, and nothing in a signature says which. So
the arguments are converted by the likeliest pairing, and a stand-in for the decorated function sees the true one.
"""

from __future__ import annotations

import inspect
import types
import typing
from collections import abc
from collections.abc import Callable, Mapping, Sequence
from inspect import Parameter
from typing import Any

from ._hints import Hint

ANY = Hint(Any, "argument")

_POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
_NAMED = (Parameter.KEYWORD_ONLY, Parameter.POSITIONAL_OR_KEYWORD)


class Unsendable(Hint):
    """The unsupported hint of a parameter that a decorator may supply. It refuses an argument of the caller's."""

    def __init__(self, error: TypeError) -> None:
        super().__init__(Any, "argument")
        self._message = str(error)

    def load(self, *args: Any, **options: Any) -> Any:
        raise TypeError(self._message)


def as_list(hint: Any, origins: tuple[type, ...]) -> Any:
    if (typing.get_origin(hint) or hint) not in origins:
        return hint
    return list.__class_getitem__((typing.get_args(hint) or [Any])[0])


class Parameters:
    def __init__(self, parameters: Sequence[Parameter], hints: Mapping[str, Any], is_decorated: bool) -> None:
        self._parameters, self.is_decorated = parameters, is_decorated
        self._hinted = hints.keys()
        self.by_name = {each.name: self._hint(each.name, hints.get(each.name, Any)) for each in parameters}
        self._positional = [each.name for each in parameters if each.kind in _POSITIONAL]
        self._positional_hints = [self.by_name[name] for name in self._positional]
        self._named = {each.name: self.by_name[each.name] for each in parameters if each.kind in _NAMED}
        by_kind = {each.kind: self.by_name[each.name] for each in parameters}
        self._more_positional = by_kind.get(Parameter.VAR_POSITIONAL, ANY)
        self._more_named = by_kind.get(Parameter.VAR_KEYWORD, ANY)
        self._takes_more_positional = Parameter.VAR_POSITIONAL in by_kind

        self.scalars = [hint.scalar for hint in self._positional_hints]
        """The types of arguments that need no conversion."""

    def _hint(self, name: str, hint: Any) -> Hint:
        try:
            return Hint(as_list(hint, (abc.Iterable,)), name)
        except TypeError as error:
            if not self.is_decorated:
                raise
            return Unsendable(error)

    def hints(self, count: int, names: abc.Iterable[str], supplied: int = 0) -> list[Hint]:
        """Return the hints of some positional and then of named arguments, if the first parameters are supplied."""
        found = self._positional_hints[supplied : supplied + count]
        found += [self._more_positional] * (count - len(found))
        return found + [self._named.get(name, self._more_named) for name in names] if names else found

    def likely_supplied(self, count: int, names: abc.Collection[str]) -> list[int]:
        """Return how many leading parameters a decorator may have supplied in a call, the likeliest number first."""
        if not self.is_decorated or not count:
            return [0]
        open_positions = len(self._positional) - (0 if self._takes_more_positional else count)
        numbers = range(max(open_positions, 0) + 1)
        possible = [each for each in numbers if not any(name in names for name in self._positional[: each + count])]

        def oddities(supplied: int) -> int:
            """Count the parameters that get no argument although they could, and those that cannot but do."""
            given = {*self._positional[supplied : supplied + count], *names}
            found = 0
            for each in self._parameters:
                is_sendable = not isinstance(self.by_name[each.name], Unsendable)
                is_required = each.default is Parameter.empty and each.kind in (*_POSITIONAL, *_NAMED)
                if each.name in given:
                    found += not is_sendable
                else:
                    found += is_required and is_sendable and each.name in self._hinted
            return found

        return sorted(possible, key=oddities) or [0]


def is_decorated(method: Any) -> bool:
    """Report whether a method's signature is that of a function within it, and not the one that callers see."""
    return hasattr(method, "__wrapped__") and not hasattr(method, "__signature__")


def watching(method: Any, convert: Callable[[str, Any], Any]) -> Any:
    """Return a copy of a decorated method whose innermost function passes each argument through ``convert``.

    The result is None if a decorator keeps its function elsewhere than in a closure, as a class does.
    """
    if isinstance(method, types.MethodType):
        function = watching(method.__func__, convert)
        return function and types.MethodType(function, method.__self__)
    if not isinstance(method, types.FunctionType):
        return None
    wrapped = getattr(method, "__wrapped__", None)
    if wrapped is None:
        return lambda *args, **kwargs: _call_converted(method, convert, args, kwargs)

    cells = method.__closure__ or ()
    holding = [_holds(cell, wrapped) for cell in cells]
    inner = watching(wrapped, convert) if any(holding) else None
    if inner is None:
        return None
    stand_in = types.CellType(_StandIn(wrapped, inner))
    closure = tuple(stand_in if holds else cell for cell, holds in zip(cells, holding, strict=True))
    copy = types.FunctionType(method.__code__, method.__globals__, method.__name__, method.__defaults__, closure)
    copy.__kwdefaults__ = method.__kwdefaults__
    return copy


def _holds(cell: types.CellType, function: object) -> bool:
    try:
        return cell.cell_contents is function
    except ValueError:  # the variable has no value yet
        return False


def _call_converted(function: Any, convert: Callable[[str, Any], Any], args: Any, kwargs: Any) -> Any:
    signature = inspect.signature(function)
    try:
        bound = signature.bind(*args, **kwargs)
    except TypeError:
        return function(*args, **kwargs)  # for Python's own message
    for name, value in bound.arguments.items():
        kind = signature.parameters[name].kind
        if kind is Parameter.VAR_POSITIONAL:
            bound.arguments[name] = tuple(convert(name, each) for each in value)
        elif kind is Parameter.VAR_KEYWORD:
            bound.arguments[name] = {key: convert(name, each) for key, each in value.items()}
        else:
            bound.arguments[name] = convert(name, value)
    return function(*bound.args, **bound.kwargs)


class _StandIn:
    """Calls another function, but passes for the original, which a decorator may inspect or use as a key."""

    __slots__ = ("__weakref__", "__wrapped__", "_call")
    __wrapped__: Any
    _call: Callable[..., Any]

    def __init__(self, original: object, call: Callable[..., Any]) -> None:
        object.__setattr__(self, "__wrapped__", original)
        object.__setattr__(self, "_call", call)

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._call(*args, **kwargs)

    def __getattribute__(self, name: str) -> Any:
        if name in ("__call__", "__wrapped__", "_call"):
            return object.__getattribute__(self, name)
        return getattr(self.__wrapped__, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.__wrapped__, name, value)

    def __eq__(self, other: object) -> bool:
        return bool(self.__wrapped__ == other)

    def __hash__(self) -> int:
        return hash(self.__wrapped__)

    def __repr__(self) -> str:
        return repr(self.__wrapped__)
