"""Finds numpy arrays that share memory. Pickle copies each by itself, so a load separates them."""

from __future__ import annotations

import collections
import contextlib
import itertools
import sys
import types
from collections.abc import Container, Iterable
from typing import Any

from .._storing._graph import attributes, is_scalar

_MAX_WORK = 1000  # An exact answer for arrays with odd strides can take exponential time.


def overlapping(parts: Iterable[Any]) -> list[tuple[Any, Any]]:
    """Return pairs of arrays that share writable memory. Each is compared only with the next one in its buffer."""
    numpy = sys.modules["numpy"]
    by_buffer = collections.defaultdict(list)
    for part in parts:
        if issubclass(type(part), numpy.ndarray):
            owner = part
            while getattr(owner, "base", None) is not None:
                owner = owner.base
            by_buffer[id(owner)].append(part)

    pairs = []
    for arrays in by_buffer.values():
        if len(arrays) > 1 and any(array.flags.writeable for array in arrays):
            for one, other in itertools.pairwise(sorted(arrays, key=_address)):
                with contextlib.suppress(RuntimeError):  # numpy has given up.
                    if numpy.shares_memory(one, other, max_work=_MAX_WORK):
                        pairs.append((one, other))
    return pairs


def _address(array: Any) -> tuple[int, int]:
    start, _is_read_only = array.__array_interface__["data"]
    return start, -array.nbytes


def attribute_names(roots: Iterable[object], own_classes: Container[type]) -> dict[int, str]:
    """Name the attribute that holds each part, by id. Objects of libraries look after their own arrays."""
    names: dict[int, str] = {}
    waiting = collections.deque(("an entry of a table", root) for root in roots)
    while waiting:
        name, part = waiting.popleft()
        if is_scalar(part) or id(part) in names:
            continue
        names[id(part)] = name
        cls = type(part)
        if isinstance(part, dict):
            waiting.extend((name, item) for item in list(dict.values(part)))
        elif isinstance(part, list | tuple | collections.deque):
            waiting.extend((name, item) for item in list(part))
        elif cls is types.SimpleNamespace or cls in own_classes:
            waiting.extend((f"{cls.__qualname__}.{key}", value) for key, value in attributes(part).items())
    return names
