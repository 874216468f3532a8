"""Pickling of object graphs that are deeper than the recursion limit, such as records that link to each other."""

from __future__ import annotations

import io
import pickle
from collections.abc import Callable
from typing import Any

_PROTOCOL = 5  # fixed, so that members with different versions of Python read each other's states
_MAX_DEPTH = 1_000_000  # stops a __reduce__ that makes new objects without end

_Step = tuple[Callable[[Any], object], Any]


def dumps(obj: object) -> bytes:
    """Return an ordinary pickle. Loading one needs no recursion."""
    try:
        return pickle.dumps(obj, _PROTOCOL)
    except RecursionError:
        file = io.BytesIO()
    _IterativePickler(file).dump(obj)
    return file.getvalue()


# The pickler that is written in Python. A deeper stack would not help the fast one: it has a fixed limit since 3.12.
_PythonPickler: Any = pickle._Pickler


class _IterativePickler(_PythonPickler):  # type: ignore[misc]
    """Records the steps that save one object, instead of descending into its parts, and runs them from a stack."""

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, _PROTOCOL)
        self._steps: list[_Step] | None = None  # those of the object in hand; None outside of save()
        self._write: Callable[[bytes], object] = self.framer.write
        self._save = super().save
        self.write = lambda data: self._in_turn(self._write, data)

    def save(self, obj: object, save_persistent_id: bool = True) -> None:
        if self._steps is not None:
            self._steps.append((self._save, obj))
            return
        steps = self._steps = []
        stack = [iter([(self._save, obj)])]
        while stack:
            for step, argument in stack[-1]:
                step(argument)
                if steps:
                    stack.append(iter(steps))
                    steps = self._steps = []
                    break
            else:
                stack.pop()
            if len(stack) > _MAX_DEPTH:
                raise pickle.PicklingError(f"a chain of references is longer than {_MAX_DEPTH:,}: link records by key")
        self._steps = None

    def memoize(self, obj: object) -> None:
        self._in_turn(self._memoize, obj)

    def _in_turn(self, step: Callable[[Any], object], argument: object) -> None:
        if self._steps:
            self._steps.append((step, argument))
        else:
            step(argument)

    def _memoize(self, obj: object) -> None:
        if id(obj) in self.memo:  # one of its parts refers to it, and has saved it meanwhile
            self._write(pickle.POP + self.get(self.memo[id(obj)][0]))
        else:
            super().memoize(obj)
