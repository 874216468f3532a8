"""Tells a change from the filling of a ``cached_property``, or of a missing key in a ``defaultdict``."""

from __future__ import annotations

import collections
import contextlib
import copyreg
import functools
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from .._storing._allowlist import is_installed, is_record_class
from .._storing._codec import StateCodec
from .._storing._graph import are_scalars
from .._storing._pickling import PROTOCOL, Pickle, Reducers, reducers
from .._upgrading._classes import examine, held_values
from .._upgrading._comparison import Comparison, is_cached
from .._upgrading._lost_values import is_blank

_SAMPLES = 500
_SMALLEST_TIMESTAMP = 10**9  # in seconds since 1970

_Path = tuple[Any, ...]


class Caches:
    """Makes pickles without the values of cached properties."""

    def __init__(self, codec: StateCodec) -> None:
        self._classes, self._examined = codec.classes, 0
        self._reducers: dict[type, Callable[[Any], Any]] = {}
        self.were_left_out = False
        """Whether the latest pickle lacks such a value."""

    def pickle(self, value: object, others: Reducers) -> Pickle:
        for cls in self._classes[self._examined :]:
            names = frozenset(name for name in dir(cls) if is_cached(cls, name))
            if names and cls not in copyreg.dispatch_table:
                self._reducers[cls] = functools.partial(self._reduce, names)
            self._examined += 1
        self.were_left_out = False
        return Pickle(value, reducers({**self._reducers, **others}))

    def _reduce(self, names: frozenset[str], record: Any) -> Any:
        match reduced := record.__reduce_ex__(PROTOCOL):
            case constructor, arguments, state, *rest:
                return constructor, arguments, self._without(names, state), *rest
        return reduced

    def _without(self, names: frozenset[str], state: Any) -> Any:
        match state:
            case {"__dict__": dict(attributes)}:  # pydantic
                return state | {"__dict__": self._without(names, attributes)}
            case tuple([dict(attributes), dict(slots)]):
                return self._without(names, attributes), slots
            case dict() if not names.isdisjoint(state):
                self.were_left_out = True
                return {name: value for name, value in state.items() if name not in names}
        return state


def differs(old: object, new: object, outside: Iterable[object] = ()) -> bool:
    """Compare two values, without going into the objects ``outside``. What cannot be compared does not differ."""
    try:
        return _ByValue(old, {id(each): each for each in outside}, lambda _: False).difference(new) is not None
    except Exception:  # noqa: BLE001 - such as a lock that __setstate__ has made
        return False


def has_only_filled_keys(old: Any, new: Any) -> bool:
    """Report whether a ``defaultdict`` has all its old keys, and its default under each new one."""
    if not isinstance(old, collections.defaultdict) or old.default_factory is None or not old.keys() <= new.keys():
        return False
    return all(_is_default(new[key], old.default_factory) for key in new.keys() - old.keys())


def _is_default(value: object, factory: Callable[[], object]) -> bool:
    default, twin = factory(), factory()
    changed = set(_differences(default, twin, value, (), set()))
    for _ in range(_SAMPLES):  # Further defaults show the parts that the factory draws at random.
        if not changed:
            break
        changed.difference_update(_differences(default, twin, factory(), (), set()))
    return not changed


def _differences(default: Any, twin: Any, value: Any, path: _Path, seen: set[int]) -> Iterator[_Path]:
    """Yield where a value differs from the constant parts of a default. ``twin`` is a second default."""
    parts = _parts(default)
    if type(default) is not type(value):
        yield path
    elif parts is None:
        if _is_constant(default, twin) and differs(default, value):
            yield path
    elif id(default) not in seen:
        seen.add(id(default))
        twins, values = _parts(twin) or {}, _parts(value) or {}
        if parts.keys() != values.keys():
            yield path
        for key in parts.keys() & values.keys():
            yield from _differences(parts[key], twins.get(key), values[key], (*path, key), seen)


def _is_constant(part: Any, twin: object) -> bool:
    """Report whether a part of a default cannot be a time or an id. A literal is the same object in each default."""
    is_small_number = isinstance(part, int | float | Decimal) and -_SMALLEST_TIMESTAMP < part < _SMALLEST_TIMESTAMP
    return part is twin or is_small_number or is_blank(part)


def _parts(value: Any) -> dict[Any, Any] | None:
    cls: type = type(value)
    if cls in (dict, list, tuple):
        return value if cls is dict else dict(enumerate(value))
    if is_record_class(cls) and examine(cls).layout and not isinstance(value, Enum | UUID | Mapping):
        return {name: part for name, part in held_values(value).items() if not is_cached(cls, name)}
    return None


class _ByValue(Comparison):
    def _pair(self, old: Any, new: Any, contents: Callable[[Any], list[Any]]) -> list[tuple[Any, Any]] | None:
        cls = type(old)
        if cls is type(new):
            if has_only_filled_keys(old, new):
                return [(value, new[key]) for key, value in old.items()]
            if cls in (set, frozenset) and not all(each in new for each in old if _is_plain(each)):
                return None
            if _is_equal_for_library(old, new):
                return []
        return super()._pair(old, new, contents)


def _is_plain(member: Any) -> bool:
    """Recognize the members of a set that are equal to their copies."""
    if type(member) is tuple:
        return are_scalars(member)
    return type(member).__module__ in ("uuid", "datetime", "decimal")


def _is_equal_for_library(old: Any, new: Any) -> bool:
    """Ask a library, whose objects may rearrange themselves when they are read."""
    cls: type = type(old)
    if _is_of_library(cls):
        with contextlib.suppress(Exception):
            return bool(old.equals(new) if hasattr(cls, "equals") else old == new)
    return False


@functools.cache
def _is_of_library(cls: type) -> bool:
    if cls.__module__.partition(".")[0] in sys.stdlib_module_names or examine(cls).fields:
        return False
    file = getattr(sys.modules.get(cls.__module__), "__file__", None)
    return file is not None and is_installed(file)
