"""Refuses a state with strings that its methods would no longer find, because their arguments are now converted.

Stored data: releases up to 0.10 ignored the hints of a class without a decorator. Its methods got a UUID or a date as
a string, and an enum as its value, and may have stored that.

The check misses what stands for a Decimal, a path, a URL or a timedelta, and strings that a method has changed. It ends
with the first write of a newer release.
"""

from __future__ import annotations

import contextlib
import datetime
import enum
import functools
import ipaddress
import operator
import uuid
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import PurePath
from pickle import UnpicklingError
from typing import Any

from .._storing._graph import GLOBAL, is_scalar
from .._storing._table import AnyTable, Table
from ._classes import held_values
from ._refusals import Refusals

_SENT_AS_ISO = (datetime.date, datetime.time)
_SENT_AS_STR = (uuid.UUID, ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network)
_OPAQUE = (*GLOBAL, *_SENT_AS_ISO, *_SENT_AS_STR, enum.Enum, PurePath)  # A string within these was no argument.

type _Part = tuple[object, str, str]
"""A part of the state, its path, and words for its role there. Neither quotes a key, since that is stored data."""


class OldStrings:
    """``converted`` has the classes that only this release makes of arguments, each with words for its parameter."""

    def __init__(self, converted: Mapping[type, str], refusals: Refusals) -> None:
        self._converted, self._refusals = converted, refusals
        self._tests = {cls: test for cls in converted if (test := _test_for(cls))}
        # A standby loads the object several times a second, which is too often to scan a table. So after a search of
        # all entries, this has the keys of those that have arrived since, by the number of their table.
        self._arrived: dict[int, set[Any]] | None = None

    def note_arrival(self, table: int, keys: Iterable[Any]) -> None:
        if self._arrived is not None:
            self._arrived.setdefault(table, set()).update(keys)

    def check(self, obj: object, local: Collection[str], tables: Mapping[int, AnyTable]) -> None:
        """Search a loaded object, apart from its ``local`` attributes, if an old release was the last to write it."""
        if not self._tests or self._refusals.writer_has_hints:
            self._arrived = None
            return
        due = {}
        if self._arrived is not None:
            due = {id(table): self._arrived.get(number, ()) for number, table in tables.items()}
        name = type(obj).__qualname__
        saved = [part for part in _parts(obj, name, "") if part[1].removeprefix(f"{name}.") not in local]
        seen = {(id(obj), has_role): obj for has_role in (False, True)}
        for text, path, role in _strings(saved, seen, due):
            if cls := self._class_of(text):
                self._refusals.refuse(type(obj), self._refusal(cls, f"{role}{path}"))
                break
        self._arrived = {}

    def _class_of(self, text: str | int) -> type | None:
        for cls, test in self._tests.items():
            with contextlib.suppress(ValueError):
                if (type(text) is str or issubclass(cls, enum.Enum)) and test(text):
                    return cls
        return None

    def _refusal(self, cls: type, place: str) -> UnpicklingError:
        return UnpicklingError(
            f"{place} is a string or a number in the form of {cls.__qualname__}, and release 0.10 or older has written the state. "
            f"There {self._converted[cls]} got such values, and now it gets instances of {cls.__qualname__}, which do "
            "not equal them: mark the class with @pc.typed(False) to keep them. Or convert the stored values in "
            "__setstate__, raise state_version, and mark it with @pc.typed. That mark alone is right if the methods "
            "store str(value) themselves, or if the value was no such argument"
        )


def _test_for(cls: Any) -> Callable[[Any], bool] | None:
    """Return a test for exactly the values that instances became, if they are unequal to those and recognizable."""
    if issubclass(cls, enum.Flag) and not issubclass(cls, int):
        mask = functools.reduce(operator.or_, (member.value for member in cls), 0)
        return lambda value: type(value) is int and value & mask == value
    if issubclass(cls, enum.Enum):
        values = {member.value for member in cls if type(member.value) in (str, int)}
        return values.__contains__ if values and not issubclass(cls, str | int) else None
    if issubclass(cls, _SENT_AS_ISO):
        return lambda text: cls.fromisoformat(text).isoformat() == text
    if issubclass(cls, _SENT_AS_STR):
        return lambda text: str(cls(text)) == text
    return None


def _strings(
    parts: Iterable[_Part], seen: dict[tuple[int, bool], object], due: Mapping[int, Iterable[Any]]
) -> Iterator[tuple[str | int, str, str]]:
    """Yield the strings in some parts, and the integers that are keys or members of sets.

    ``due`` has the only keys to search of a table, by the id of that table.
    """
    stack = [iter(parts)]
    while stack:
        for value, path, role in stack[-1]:
            visit = id(value), bool(role)  # A tuple that was searched in a list may also be a key.
            if type(value) is str or (type(value) is int and role):  # Any counter would pass for a value of an enum.
                yield value, path, role
            elif not (is_scalar(value) or visit in seen or issubclass(type(value), _OPAQUE)):
                seen[visit] = value
                if type(value) is Table:
                    for entry in _entries(value, path, due.get(id(value), value)):
                        yield from _strings(entry, {}, due)  # Each entry is freed before the next one is loaded.
                else:
                    stack.append(_parts(value, path, role))
                    break
        else:
            stack.pop()


def _parts(value: Any, path: str, role: str) -> Iterator[_Part]:
    """Yield the direct parts of a value. Those of a key have the path of its mapping."""
    cls: Any = type(value)
    if cls.__hash__ is object.__hash__:  # As a key, it is found by its identity, whatever it holds.
        role = ""
    for name, part in held_values(value).items():
        yield part, path if role else f"{path}.{name}", role
    inner = path if role else f"{path}[...]"
    if isinstance(value, dict | frozendict):
        for key, part in value.items():
            yield key, path, role or "a key of "
            yield part, inner, role
    elif isinstance(value, set | frozenset):
        for part in value:
            yield part, path, role or "a member of "
    elif isinstance(value, list | tuple | deque):
        for part in value:
            yield part, inner, role


def _entries(table: AnyTable, path: str, keys: Iterable[Any]) -> Iterator[list[_Part]]:
    for key in keys:
        if key in table:
            yield [(key, path, "a key of ")]
            with contextlib.suppress(ValueError):  # An entry that does not load fails only the calls that use it.
                yield [(value, f"{path}[...]", "") for _, value in table._scan([key], keep=False)]
