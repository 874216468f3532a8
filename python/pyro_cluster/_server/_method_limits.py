"""The option ``max_concurrency_of``: checks it, and makes a queue for each of its entries.

A stream keeps its place until its cleanup has ended. If its client stays connected and stops reading, only
``PYRO_ITER_STREAM_LIFETIME`` frees the place. So a caller that opens more streams than there are places blocks itself.
An open stream is no running call for the status, which reports a server as hung if streams make it refuse every call.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from ._capacity import Capacity
from ._expose import Interface

_EXAMPLE = "{('generate', 'chat'): 8, 'stats': None}"


class MethodLimit(NamedTuple):
    """A limit that some methods share. None means that they have no limit."""

    methods: tuple[str, ...]
    limit: int | None


def read_method_limits(option: object, interface: Interface) -> list[MethodLimit]:
    """Return the entries of the option, or raise TypeError or ValueError."""
    if option is None:
        return []
    if not isinstance(option, Mapping):
        raise TypeError(f"max_concurrency_of is {option!r}: want a dict such as {_EXAMPLE}")
    entries = [MethodLimit(_methods_of(key), _checked_limit(key, limit)) for key, limit in option.items()]
    _check_names([method for entry in entries for method in entry.methods], interface)
    return entries


def capacities_by_method(entries: list[MethodLimit], max_abandoned: int) -> dict[str, Capacity]:
    by_method: dict[str, Capacity] = {}
    for methods, limit in entries:
        option = f"max_concurrency_of for {', '.join(methods)}"
        capacity = Capacity(limit, max_abandoned, option, covers_streams=limit is not None)
        by_method |= dict.fromkeys(methods, capacity)
    return by_method


def _methods_of(key: object) -> tuple[str, ...]:
    methods = key if isinstance(key, tuple) else (key,)
    problem = f"max_concurrency_of has the key {key!r}: want the name of a method, or a tuple of names"
    if not all(isinstance(method, str) for method in methods):
        raise TypeError(problem)
    if not methods:
        raise ValueError(problem)
    return methods


def _checked_limit(key: object, limit: object) -> int | None:
    if limit is None:
        return None
    if isinstance(limit, bool) or not isinstance(limit, int) or limit < 1:
        raise ValueError(
            f"max_concurrency_of[{key!r}] is {limit!r}: want an integer of at least 1, or None for no limit"
        )
    return limit


def _check_names(names: list[str], interface: Interface) -> None:
    exposed = interface.methods.keys() | interface.properties.keys()
    for name in names:
        if name not in exposed:
            raise ValueError(
                f"max_concurrency_of names {name!r}, which {interface.served.__qualname__} does not expose: "
                f"choose from {', '.join(sorted(exposed))}"
            )
        if names.count(name) > 1:
            raise ValueError(f"max_concurrency_of names {name!r} more than once: a method can have only one limit")
