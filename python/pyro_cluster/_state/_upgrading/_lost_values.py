"""Finds a value that a call has stored, and that ``__setstate__`` forgets or resets.

A reset is not noticed in a ``__setstate__`` that examines other values too.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sized
from numbers import Number
from typing import Any

from .._storing._codec import StateCodec
from .._storing._pickling import PROTOCOL
from ._classes import held_values
from ._comparison import Comparison, is_cached
from ._dropped import values_to_store

_MISSING = object()
_PYDANTIC_DICTS = {"__dict__", "__pydantic_private__"}


class LostValues:
    """A ``__setstate__`` may convert or prune a value, or derive it from others. It may not replace it by a constant."""

    def __init__(self, codec: StateCodec) -> None:
        self._codec = codec
        self._is_reset: dict[tuple[type, str], bool] = {}

    def find(self, record: object, copy: object) -> str | None:
        """Name an attribute whose value the copy has lost."""
        cls, held, copied = type(record), held_values(record), held_values(copy)
        local = self._codec.initial.local if cls is self._codec.served else ()  # A load shares these.
        for name, value in held.items():
            if name in local:
                continue
            if name in copied:
                is_lost = self._resets(record, name, copied[name]) and _is_missed(value, copied[name])
            else:
                is_lost = _is_missed(value, getattr(cls, name, _MISSING))
            if is_lost and not is_cached(cls, name):
                stored = values_to_store(record)
                if name in stored and not _differs(value, stored[name]):  # __getstate__ may have blanked a cache
                    return name
        return None

    def _resets(self, record: object, name: str, loaded: object) -> bool:
        """Report whether a load gives an attribute the value ``loaded``, whatever was stored."""
        key = type(record), name
        if key not in self._is_reset:
            self._is_reset[key] = False
            with contextlib.suppress(Exception):  # The code has tried to use a stand-in.
                self._is_reset[key] = not _differs(loaded, self._load_stand_ins(record, name))
        return self._is_reset[key]

    def _load_stand_ins(self, record: Any, name: str) -> object:
        """Return what an attribute gets from a state that has stand-ins for all values."""
        constructor, arguments, state, *_ = record.__reduce_ex__(PROTOCOL)
        probe = constructor(*arguments)
        try:
            probe.__setstate__(_with_stand_ins(state))
            return held_values(probe)[name]
        finally:
            if type(record) is self._codec.served:
                self._codec.initial.discard(probe)


def _with_stand_ins(state: Any) -> Any:
    if isinstance(state, tuple):  # the __dict__ and the slots
        return tuple(part and _with_stand_ins(part) for part in state)
    return {
        key: value and _with_stand_ins(value) if key in _PYDANTIC_DICTS else _StandIn() for key, value in state.items()
    }


def _is_missed(value: object, loaded: object) -> bool:
    """Report whether it matters that a load gives ``loaded`` for a value. A cache is empty at first."""
    return not (is_blank(value) and is_blank(loaded)) and _differs(value, loaded)


def is_blank(value: object) -> bool:
    return value is _MISSING or (
        len(value) == 0 if isinstance(value, Sized) else isinstance(value, Number | None) and not value
    )


class _StandIn:
    """Takes the place of a stored value. Any use of it raises."""

    def _refuse(self, *_: object) -> Any:
        raise LookupError

    __bool__ = __eq__ = __hash__ = __repr__ = _refuse


def _differs(one: object, other: object) -> bool:
    if type(one) is _StandIn or type(other) is _StandIn:
        return True
    with contextlib.suppress(Exception):  # arrays have no truth value
        if one is other or one == other:
            return False
    return Comparison(one, {}, lambda _: False).difference(other) is not None
