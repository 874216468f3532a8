"""Remembers what some attributes hold, tells whether that has changed, and puts it back."""

from __future__ import annotations

import collections
import contextlib
import itertools
from collections.abc import Callable, Container, Iterable, Mapping
from typing import Any, NamedTuple

from .._storing._graph import are_scalars, is_scalar
from .._storing._table import Table
from ._caches import has_only_filled_keys

CONTAINERS = dict, list, set, collections.deque, bytearray
_MISSING = object()


class Attribute(NamedTuple):
    holder: Any
    name: str


class Snapshot:
    """Shallow copies of all containers and records to which the attributes lead. Comparing them takes no Python loop.

    ``fields`` names the attributes to follow in the instances of a class.
    """

    def __init__(self, roots: Mapping[str, Attribute], fields: Callable[[type], Iterable[str]]) -> None:
        self._fields = fields
        self._holders, self._names, self._values = list[Any](), list[str](), list[Any]()
        self._containers, self._copies = list[Any](), list[Any]()
        self._roots_of_values, self._roots_of_copies = list[str](), list[str]()
        for root, attribute in roots.items():
            self._add(root, attribute)

    def _add(self, root: str, attribute: Attribute) -> None:
        waiting, seen = [self._bind(root, *attribute)], {id(attribute.holder)}
        while waiting:
            part = waiting.pop()
            if is_scalar(part) or id(part) in seen:
                continue
            seen.add(id(part))
            cls = type(part)
            if issubclass(cls, CONTAINERS):
                self._containers.append(part)
                self._copies.append(copy := _copy(part))
                self._roots_of_copies.append(root)
                items = copy.values() if isinstance(copy, dict) else copy
                if not are_scalars(items):
                    waiting += items
            elif cls is tuple:
                waiting += part
            elif cls is frozendict:
                waiting += part.values()
            elif cls is Table:
                waiting.append(part._entries.added)
            elif cls is itertools.count:
                self._bind(root, _Counter(part), "position")
            else:
                waiting += (self._bind(root, part, name) for name in self._fields(cls))

    def _bind(self, root: str, holder: object, name: str) -> Any:
        self._holders.append(holder)
        self._names.append(name)
        self._values.append(value := getattr(holder, name, _MISSING))
        self._roots_of_values.append(root)
        return value

    def _present_values(self) -> list[Any]:
        return list(map(getattr, self._holders, self._names, itertools.repeat(_MISSING)))

    def value_of(self, root: str) -> object:
        """Return what an attribute held."""
        return self._values[self._roots_of_values.index(root)]

    def is_current(self) -> bool:
        try:
            return self._containers == self._copies and self._present_values() == self._values
        except Exception:  # noqa: BLE001 - a new value, such as an array, may refuse to be compared
            return False

    def changed_roots(self) -> list[str]:
        """Name the attributes under which something has changed. A key that a ``defaultdict`` has added is no change."""
        values = zip(self._roots_of_values, self._values, self._present_values(), strict=True)
        containers = zip(self._roots_of_copies, self._copies, self._containers, strict=True)
        changed = [root for root, old, new in values if not _is_same(old, new)]
        changed += (root for root, old, new in containers if not _is_same(old, new) and not _is_filled(old, new))
        return list(dict.fromkeys(changed))

    def restore(self, roots: Container[str]) -> None:
        values = zip(self._roots_of_values, self._holders, self._names, self._values, strict=True)
        for root, holder, name, value in values:
            if root in roots and getattr(holder, name, _MISSING) is not value:
                kind = type if isinstance(holder, type) else object
                with contextlib.suppress(AttributeError):  # A counter cannot go back, and need not.
                    if value is _MISSING:
                        kind.__delattr__(holder, name)
                    else:
                        kind.__setattr__(holder, name, value)
        for root, container, copy in zip(self._roots_of_copies, self._containers, self._copies, strict=True):
            if root in roots and not _is_same(copy, container):
                container.clear()
                (container.update if hasattr(container, "update") else container.extend)(copy)


class _Counter(NamedTuple):
    counter: object

    @property
    def position(self) -> str:
        return repr(self.counter)


def _copy(container: Any) -> Any:
    """Copy a container without the constructor of its subclass."""
    if isinstance(container, collections.defaultdict):
        return collections.defaultdict(container.default_factory, dict.items(container))
    if isinstance(container, collections.OrderedDict):
        return collections.OrderedDict(collections.OrderedDict.items(container))
    if isinstance(container, dict):
        return dict(dict.items(container))
    return next(base for base in CONTAINERS if isinstance(container, base))(container)


def _is_same(old: object, new: object) -> bool:
    try:
        return bool(old is new or old == new)
    except Exception:  # noqa: BLE001 - arrays have no truth value
        return False


def _is_filled(old: Any, new: Any) -> bool:
    return has_only_filled_keys(old, new) and all(_is_same(value, new[key]) for key, value in old.items())
