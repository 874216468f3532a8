"""Tells a change from the filling of a ``cached_property``, or of a missing key in a ``defaultdict``."""

from __future__ import annotations

import collections
import contextlib
import copyreg
import functools
import sys
from collections.abc import Callable, Iterable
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


def filled_defaults(old: Any, new: Any) -> list[tuple[Any, Any]] | None:
    """Pair the new values of a ``defaultdict`` with its default. None means that more than its keys was added."""
    if not isinstance(old, collections.defaultdict) or old.default_factory is None or not old.keys() <= new.keys():
        return None
    added, factory = new.keys() - old.keys(), old.default_factory
    if added and isinstance(default := factory(), int | str | Decimal) and default == factory():
        return [(default, new[key]) for key in added]
    return [pair for key in added for pair in _blank_parts(factory(), new[key])]


def _blank_parts(default: Any, value: Any) -> list[tuple[Any, Any]]:
    """Pair the zeros and the empty parts of a default. Any other part may be a time or an id, which differs each time."""
    if is_blank(default) or type(default) is not type(value):
        return [(default, value)]
    if not isinstance(default, dict):
        cls: type = type(default)
        if not is_record_class(cls) or not examine(cls).layout or isinstance(default, UUID | Enum):
            return []
        default, value = held_values(default), held_values(value)
    return [pair for name, part in default.items() if name in value for pair in _blank_parts(part, value[name])]


class _ByValue(Comparison):
    def _pair(self, old: Any, new: Any, contents: Callable[[Any], list[Any]]) -> list[tuple[Any, Any]] | None:
        cls = type(old)
        if cls is type(new):
            if (filled := filled_defaults(old, new)) is not None:
                return filled + [(value, new[key]) for key, value in old.items()]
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
