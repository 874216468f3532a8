"""Walking and rebinding the references between objects."""

from __future__ import annotations

import contextlib
import functools
import gc
import logging
import types
from collections.abc import Container, Iterable, Mapping
from typing import Any

from ._table import Table

_SCALARS = frozenset({str, bytes, int, float, bool, type(None)})
GLOBAL = (type, types.ModuleType, types.FrameType, logging.Logger)  # these lead to the whole program


def attributes(obj: object) -> dict[str, Any]:
    """Return the instance attributes, from ``__dict__`` and from slots."""
    return slot_values(obj) | dict_of(obj)


def dict_of(obj: Any) -> dict[str, Any]:
    """Return the ``__dict__`` of an object, or else an empty dict. The object stays as it is.

    An exception or a partial creates its ``__dict__`` when that is first read, and has another pickle from then on.
    Their reductions show the ``__dict__`` only if it exists.
    """
    cls = type(obj)
    reduced: Any
    if issubclass(cls, BaseException):
        reduced = BaseException.__reduce__(obj)
        _class, _arguments, *state = reduced
        return state[0] if state else {}
    if issubclass(cls, functools.partial):
        reduced = functools.partial.__reduce__(obj)
        _class, _arguments, (*_call, namespace) = reduced
        return {} if namespace is None else namespace
    return getattr(obj, "__dict__", {}) if cls.__dictoffset__ else {}


def slot_values(obj: object) -> dict[str, Any]:
    cls: type = type(obj)
    found = {}
    for name in slots(cls):
        # For an empty slot, getattr() would run a __getattr__, by which attrs computes a cached property.
        with contextlib.suppress(AttributeError):
            found[name] = object.__getattribute__(obj, name)
    return found


@functools.cache
def slots(cls: type) -> list[str]:
    return [
        name
        for base in cls.__mro__
        if "__slots__" in vars(base)
        for name, member in vars(base).items()
        if isinstance(member, types.MemberDescriptorType)
    ]


def reachable(root: object, stop: object = None) -> dict[int, Any]:
    """Return ``root`` and the objects to which it leads, by id, without scalars, globals and ``stop``.

    The entries of a table are left out too.
    """
    return walk(root, {id(stop)}, GLOBAL)[0]


def walk(root: object, stops: Container[int], barriers: tuple[type, ...]) -> tuple[dict[int, Any], int]:
    """Like ``reachable``, with the ids and the classes to leave out. Also count the references that were followed."""
    found: dict[int, Any] = {}
    stack = [root]
    steps = 0
    while stack:
        steps += 1
        obj = stack.pop()
        kind = type(obj)  # isinstance() would run code of proxies
        if kind in _SCALARS or id(obj) in stops or id(obj) in found or issubclass(kind, barriers):
            continue
        found[id(obj)] = obj
        if type(obj) is types.FunctionType:
            stack += (obj.__closure__, obj.__defaults__, obj.__kwdefaults__)
        elif kind is not Table:
            stack += gc.get_referents(obj)
    return found, steps


def is_scalar(obj: object) -> bool:
    return type(obj) in _SCALARS


def are_scalars(objects: Iterable[object]) -> bool:
    return _SCALARS.issuperset(map(type, objects))


def is_mutable(obj: object) -> bool:
    """Report whether an object may change. By Python's convention, one that hashes by value does not."""
    hashing: object = type(obj).__hash__
    return hashing is None or hashing is object.__hash__


def _leads_to(value: object, targets: Container[int]) -> bool:
    """Report whether a value leads to any of some ids. The search stops there, since all the state may lie beyond."""
    on_the_way, _ = walk(value, targets, GLOBAL)
    return any(id(part) in targets for part in gc.get_referents(*on_the_way.values()))


def rebind(value: Any, replacements: Mapping[int, object], depth: int = 8) -> Any:
    """Return ``value`` with objects replaced by id, also within bound methods, partials and plain containers."""
    if id(value) in replacements:
        return replacements[id(value)]
    if depth == 0 or not _leads_to(value, replacements):
        return value

    def again(part: Any) -> Any:
        return rebind(part, replacements, depth - 1)

    kind = type(value)
    if kind is types.MethodType:
        return types.MethodType(value.__func__, again(value.__self__))
    if kind is types.BuiltinMethodType:
        return getattr(again(value.__self__), value.__name__)
    if kind is functools.partial:
        return functools.partial(again(value.func), *again(value.args), **again(value.keywords))
    if kind is dict:
        return {key: again(item) for key, item in value.items()}
    if kind in (list, tuple, set):
        return kind(map(again, value))
    return value
