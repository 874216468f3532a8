"""The hints of a typed class's members, applied to calls at both ends."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import json
import typing
from collections import abc
from collections.abc import AsyncIterator, Awaitable, Iterator, Mapping, Sequence
from inspect import Parameter
from itertools import chain, repeat
from typing import Any

from Pyro5.callcontext import current_context

from .._errors import PyroError
from ._hints import SCALARS, Hint
from ._typed_records import mark_unset, unset_fields

_UNSET = "PCUS"
_ITERATORS = (abc.Iterator, abc.Iterable, abc.Generator, abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator)
_NEVER = (typing.NoReturn, getattr(typing, "Never", typing.NoReturn))
_UNREADABLE = "the call ran, but its result cannot be read"
_ANY = Hint(Any, "argument")


class Signature:
    """The parameters and the result of a method, or of reading or setting a property."""

    def __init__(self, name: str, parameters: Sequence[Parameter], hints: Mapping[str, Any], accessor: Any = None):
        self._name, self._accessor = name, accessor
        self._positional = [_ANY] if accessor else []  # the name of the property
        self._named: dict[str, Hint] = {}
        self._more_positional = self._more_named = _ANY
        for parameter in parameters:
            hint = Hint(_as_list(hints.get(parameter.name, Any), (abc.Iterable,)), parameter.name)
            if parameter.kind is Parameter.VAR_POSITIONAL:
                self._more_positional = hint
            elif parameter.kind is Parameter.VAR_KEYWORD:
                self._more_named = hint
            if parameter.kind in (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD):
                self._positional.append(hint)
            if parameter.kind in (Parameter.KEYWORD_ONLY, Parameter.POSITIONAL_OR_KEYWORD):
                self._named[parameter.name] = hint
        arguments = [*self._positional, *self._named.values(), self._more_positional, self._more_named]
        self._takes_models = any(hint.records.has_models for hint in arguments)
        self._scalars = [hint.scalar for hint in self._positional]
        result = hints.get("return", Any)
        if typing.get_origin(result) in (abc.Awaitable, abc.Coroutine):
            result = typing.get_args(result)[-1]
        listed = _as_list(result, _ITERATORS)
        self._result = Hint(None if result in _NEVER else listed, "result")
        self._item = self._result if listed is result else Hint(typing.get_args(listed)[0], "item")

    def _paired(self, args: Sequence[Any]) -> Iterator[tuple[Any, Hint]]:
        return zip(args, chain(self._positional, repeat(self._more_positional)), strict=False)

    def dump_arguments(
        self, args: Sequence[Any], kwargs: Mapping[str, Any], serializer_id: int, annotations: dict[str, bytes]
    ) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        if not kwargs and SCALARS.issuperset(map(type, args)):
            return tuple(args), kwargs
        named, other = self._named, self._more_named
        dumped = (
            tuple([hint.dump(value, serializer_id) for value, hint in self._paired(args)]),
            kwargs and {key: named.get(key, other).dump(value, serializer_id) for key, value in kwargs.items()},
        )
        if self._takes_models and (unset := unset_fields([args, kwargs])):
            annotations[_UNSET] = json.dumps(unset, separators=(",", ":")).encode()
        return dumped

    def load_result(self, data: object) -> Any:
        return data if type(data) is self._result.scalar else self._result.read(data, _UNREADABLE)

    def load_item(self, data: object) -> Any:
        return self._item.read(data, _UNREADABLE)

    def serve(self, obj: object, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Any:
        """Run the member with converted arguments. The result is, awaits or yields plain data."""
        has_hinted_scalars = not kwargs and list(map(type, args)) == self._scalars
        if not has_hinted_scalars:
            args, kwargs = self._load_arguments(args, kwargs)
        serializer_id = current_context.serializer_id
        result = self._accessor(obj, *args) if self._accessor else getattr(obj, self._name)(*args, **kwargs)
        return result if type(result) in SCALARS else self._outcome(result, serializer_id)

    def _load_arguments(self, args: Sequence[Any], kwargs: Mapping[str, Any]) -> tuple[list[Any], Mapping[str, Any]]:
        try:
            args = [hint.load(value) for value, hint in self._paired(args)]
            if kwargs:
                kwargs = {key: self._named.get(key, self._more_named).load(value) for key, value in kwargs.items()}
        except TypeError as error:
            raise TypeError(f"{self._name}() argument {error}") from None
        if unset := current_context.annotations.pop(_UNSET, None):
            mark_unset([args, kwargs], json.loads(bytes(unset)))
        return args, kwargs

    def _outcome(self, result: Any, serializer_id: int) -> Any:
        kind = type(result)
        if hasattr(kind, "__await__"):
            return self._awaited(result, serializer_id)
        if hasattr(kind, "__anext__"):
            return self._async_items(result, serializer_id)
        if hasattr(kind, "__next__"):
            return (self._dump(self._item, item, serializer_id) for item in result)
        return self._dump(self._result, result, serializer_id)

    async def _awaited(self, result: Awaitable[Any], serializer_id: int) -> Any:
        return self._outcome(await result, serializer_id)

    async def _async_items(self, items: AsyncIterator[Any], serializer_id: int) -> AsyncIterator[Any]:
        """Pass cancellation and closing on, as ``yield from`` would."""
        with contextlib.suppress(StopAsyncIteration):
            item = await anext(items)
            while True:
                try:
                    yield self._dump(self._item, item, serializer_id)
                except BaseException as error:
                    if not isinstance(items, abc.AsyncGenerator):
                        raise
                    if not isinstance(error, asyncio.CancelledError):
                        await items.aclose()
                        raise
                    item = await items.athrow(error)
                else:
                    item = await anext(items)

    def _dump(self, hint: Hint, value: object, serializer_id: int) -> Any:
        try:
            return hint.dump(value, serializer_id)
        except TypeError as error:  # to the caller, that would mean a wrong argument
            raise PyroError(f"{self._name} ran, but cannot return its {error}") from None


def _as_list(hint: Any, origins: tuple[type, ...]) -> Any:
    if (typing.get_origin(hint) or hint) not in origins:
        return hint
    return list.__class_getitem__((typing.get_args(hint) or [Any])[0])


def signatures_of(
    cls: type, methods: Mapping[str, Any], properties: Mapping[str, Any]
) -> dict[tuple[str, str], Signature]:
    """Return the signatures by the method of a request, and the member that it names."""
    found = {}
    for name in *methods, *properties:
        try:
            if name in methods:
                found[name, name] = Signature(name, *_describe_method(cls, name))
                continue
            hint, assigned = _describe_property(cls, name)
            found["__getattr__", name] = Signature(name, [], {"return": hint}, getattr)
            value = Parameter("value", Parameter.POSITIONAL_ONLY)
            found["__setattr__", name] = Signature(name, [value], {"value": assigned}, setattr)
        except NameError as error:
            raise NameError(f"{cls.__qualname__}.{name}: its type hints must exist at run time: {error}") from None
        except (TypeError, ValueError) as error:
            raise TypeError(f"{cls.__qualname__}.{name}: {error}") from None
    return found


def _describe_property(cls: type, name: str) -> tuple[Any, Any]:
    """Return the hints for reading and for setting. Each comes from the nearest class that has one."""
    read, assigned = [], []
    for base in cls.__mro__:
        member, bound = vars(base).get(name), _type_arguments(cls, base, {})
        getter = member.func if isinstance(member, functools.cached_property) else getattr(member, "fget", None)
        if getter and "return" in (hints := _hints(cls, getter)):
            read.append(_substitute(hints["return"], bound))
        if setter := getattr(member, "fset", None):
            assigned += [_substitute(hint, bound) for key, hint in _hints(cls, setter).items() if key != "return"][-1:]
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
    """An override inherits the hints that it lacks, as from the Protocol that it implements."""
    method = getattr(cls, name)
    parameters = list(inspect.signature(method).parameters.values())
    has_self = not inspect.ismethod(method) and not isinstance(inspect.getattr_static(cls, name), staticmethod)
    if has_self and parameters and parameters[0].kind is not Parameter.VAR_POSITIONAL:
        del parameters[0]
    hints: dict[str, Any] = {}
    for base in cls.__mro__:
        if name in vars(base) and callable(version := getattr(base, name)):
            bound = _type_arguments(cls, base, {})
            own = _hints(cls, version)
            renamed = _renames(version, method) if own else {}
            hints = {renamed.get(key, key): _substitute(hint, bound) for key, hint in own.items()} | hints
            if "return" in hints and all(parameter.name in hints for parameter in parameters):
                break
    return parameters, hints


def _type_arguments(cls: type, base: type, bound: dict[Any, Any]) -> dict[Any, Any]:
    """Return what the type variables of a generic base stand for, given those of the class."""
    for parent in vars(cls).get("__orig_bases__", cls.__bases__) if cls is not base else ():
        origin = typing.get_origin(parent) or parent
        if base in getattr(origin, "__mro__", ()):
            pairs = zip(getattr(origin, "__parameters__", ()), typing.get_args(parent), strict=False)
            return _type_arguments(origin, base, {variable: _substitute(hint, bound) for variable, hint in pairs})
    return bound


def _substitute(hint: Any, bound: dict[Any, Any]) -> Any:
    if isinstance(hint, typing.TypeVar):
        return bound.get(hint, hint)
    variables = getattr(hint, "__parameters__", ())
    return hint[tuple(bound.get(each, each) for each in variables)] if bound.keys() & variables else hint


def _hints(cls: type, function: Any) -> dict[str, Any]:
    nested = {name: each for base in cls.__mro__[::-1] for name, each in vars(base).items() if isinstance(each, type)}
    return typing.get_type_hints(function, localns=nested, include_extras=True)
