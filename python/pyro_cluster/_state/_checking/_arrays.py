"""Finds numpy arrays that share memory. Pickle copies each by itself, so a load separates them."""

from __future__ import annotations

import collections
import contextlib
import itertools
import sys
import types
from collections.abc import Container, Iterable
from typing import Any

from .._storing._codec import StateCodec
from .._storing._graph import attributes, is_scalar
from .._storing._mutable import Parts
from .._storing._notes import Notes
from .._storing._table_writeback import Writeback
from .._upgrading._classes import examine

_MAX_WORK = 1000  # An exact answer for arrays with odd strides can take exponential time.
_PARTS_PER_SAVE = 1000  # how many parts outside of tables are searched, on average


class SharedMemory:
    def __init__(self, codec: StateCodec, notes: Notes) -> None:
        self._codec, self._notes = codec, notes
        self._saves_until_search = 0
        self._has_skipped = False

    def check(self, obj: object, saved: Writeback, is_call: bool) -> None:
        """Raise TypeError if a call has certainly made the arrays share memory, and otherwise give a note."""
        parts = {identity: owner.parts[identity] for identity, owner in saved.owners.items()}
        is_to_blame = is_call
        if self._saves_until_search:
            self._saves_until_search -= 1
            self._has_skipped = True
        else:
            parts |= saved.rest_parts
            self._saves_until_search = len(saved.rest_parts) // _PARTS_PER_SAVE
            is_to_blame, self._has_skipped = is_call and not self._has_skipped, False
        self.search([obj, *saved.touched], parts, is_to_blame)

    def search(self, roots: list[object], parts: Parts, refuses: bool) -> None:
        pairs = _overlapping(part for _, part in parts.values())
        if not pairs:
            return
        places = _places(roots, set(filter(self._codec.allowed.owns, self._codec.classes)))
        for one, other in pairs:
            if id(one) in places and id(other) in places:
                (name, holder), (other_name, other_holder) = places[id(one)], places[id(other)]
                problem = (
                    f"arrays in {name} and {other_name} share memory, but each load separates them: "
                    "store a copy, or take the view where it is used, as in a property"
                )
                if refuses and not self._is_excused(holder) and not self._is_excused(other_holder):
                    raise TypeError(problem)
                self._notes.add(problem)

    def _is_excused(self, cls: type) -> bool:
        return examine(cls).migrates or self._codec.upgrader.tolerates(cls)  # A __setstate__ may join them again.


def _overlapping(parts: Iterable[Any]) -> list[tuple[Any, Any]]:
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


def _places(roots: Iterable[object], own_classes: Container[type]) -> dict[int, tuple[str, type]]:
    """Name the attribute and the class that hold each part, by id. Objects of libraries look after their own arrays."""
    places: dict[int, tuple[str, type]] = {}
    waiting = collections.deque[tuple[tuple[str, type], Any]]((("an entry of a table", object), root) for root in roots)
    while waiting:
        place, part = waiting.popleft()
        if is_scalar(part) or id(part) in places:
            continue
        places[id(part)] = place
        cls = type(part)
        if isinstance(part, dict):
            waiting.extend((place, item) for item in list(dict.values(part)))
        elif isinstance(part, list | tuple | collections.deque):
            waiting.extend((place, item) for item in list(part))
        elif cls is types.SimpleNamespace or cls in own_classes:
            waiting.extend(((f"{cls.__qualname__}.{key}", cls), value) for key, value in attributes(part).items())
    return places
