"""The result of a typed member, which may be awaited, or be a stream of items.

A result may have another class than its hint, such as 1 for a ``bool``. A caller with the hints converts it, and any
other caller gets the original value, except within a model.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import functools
import typing
from collections import abc
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any

from .._errors import PyroError
from ._exception_inputs import safe_repr
from ._hints import Hint
from ._shapes._shape import Role
from ._values import SERPENT

_ITERATORS = (abc.Iterator, abc.Iterable, abc.Generator, abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator)
_NEVER = (typing.NoReturn, typing.Never)


class Postponed(functools.partial[Any]):
    """A result that is dumped only when it is encoded, by calling this."""


class Result:
    def __init__(self, member: str, hint: Any, is_generator: bool, make_hint: Callable[[Any, str], Hint]) -> None:
        self._member = member
        if typing.get_origin(hint) in (abc.Awaitable, abc.Coroutine):
            hint = typing.get_args(hint)[-1]
        streams = (typing.get_origin(hint) or hint) in _ITERATORS
        item = (typing.get_args(hint) or [Any])[0]
        whole = list.__class_getitem__(item) if streams else hint
        self.whole = make_hint(None if hint in _NEVER else whole, "result")
        self.item = make_hint(item, "item") if streams else self.whole
        self._collects = not streams and self.whole.is_for(list, set, frozenset, tuple, abc.Iterable)
        is_dict = self.whole.is_for(dict, collections.OrderedDict, collections.defaultdict, collections.Counter)
        # A generator function cannot return a dict, so its hint describes the items.
        self._refuses_iterators = is_dict and not is_generator

    def dump(self, result: Any, serializer_id: int, is_intercepted: bool = False) -> Any:
        """Return plain data or a Packed value, or an awaitable or iterator that produces such data.

        If the call ``is_intercepted``, a result that travels by Pyro's rules is Postponed, so that the interceptors
        can still complete it. Any other is read within them, since it may need their database session.
        """
        kind = type(result)
        if hasattr(kind, "__await__"):
            return self._awaited(result, serializer_id)
        if hasattr(kind, "__anext__") or hasattr(kind, "__next__"):
            return self._dump_lazy(result, serializer_id)
        if is_intercepted and self.whole.travels_by_pyros_rules:
            return Postponed(self._dump, self.whole, result, serializer_id)
        packed = self.whole.pack(result, is_result=True) if serializer_id == SERPENT else None
        return packed or self._dump(self.whole, result, serializer_id)

    def _dump_lazy(self, items: Any, serializer_id: int) -> Any:
        if self._refuses_iterators:
            raise PyroError(f"{self._member} ran, but cannot return its result: a {type(items).__name__} is no dict")
        if hasattr(type(items), "__anext__"):
            return self._collected(items, serializer_id) if self._collects else self._async_items(items, serializer_id)
        if self._collects:
            return self.dump(list(items), serializer_id)
        return self._items(iter(items), serializer_id)

    def _items(self, items: Iterator[Any], serializer_id: int) -> Iterator[Any]:
        try:
            for item in items:
                yield self._dump(self.item, item, serializer_id)
        finally:
            del items  # Otherwise the traceback of an item that cannot be sent would delay the source's cleanup.

    async def _awaited(self, result: Awaitable[Any], serializer_id: int) -> Any:
        dumped = self.dump(await result, serializer_id)
        return await dumped if isinstance(dumped, abc.Coroutine) else dumped

    async def _collected(self, items: AsyncIterator[Any], serializer_id: int) -> Any:
        return self.dump([item async for item in items], serializer_id)

    async def _async_items(self, items: AsyncIterator[Any], serializer_id: int) -> AsyncIterator[Any]:
        """Dump each item, and forward cancellation and closing to the source, as ``yield from`` would."""
        with contextlib.suppress(StopAsyncIteration):
            item = await anext(items)
            while True:
                try:
                    yield self._dump(self.item, item, serializer_id)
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
            return hint.dump(value, serializer_id, Role.RESULT)
        except TypeError as error:  # The caller would take a TypeError for a wrong argument.
            raise PyroError(f"{self._member} ran, but cannot return its {error}") from None
        except Exception as error:  # For example, a row's lazy attribute raises after its session has ended.
            raise PyroError(f"{self._member} ran, but reading its result raised {safe_repr(error)}") from error
