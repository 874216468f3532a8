"""Pickles with the objects in them, also of graphs that are deeper than the recursion limit.

Such a graph needs a much slower pickler, so long chains of records should refer to each other by key.
"""

from __future__ import annotations

import copyreg
import gc
import io
import itertools
import pickle
from collections.abc import Callable, Mapping
from typing import Any

PROTOCOL = 5  # fixed, so that members with different versions of Python read each other's states
_MAX_DEPTH = 1_000_000  # stops a __reduce__ that makes new objects without end

Name = tuple[str, str]
"""The module and the qualified name of a class or function."""

_Step = tuple[Callable[[Any], object], Any]
Reducers = Mapping[type, Callable[[Any], Any]]


def _reduce_count(counter: itertools.count[Any]) -> tuple[Any, ...]:
    _class, *start_and_step = gc.get_referents(counter)
    if len(start_and_step) == 2:
        return itertools.count, tuple(start_and_step)
    # A counter of small integers with the step 1 shows its position only in its text.
    position = repr(counter).removeprefix("count(").removesuffix(")")
    return itertools.count, (int(position),)


# Stored data: states of Python 3.13 and earlier may hold counters, which later versions load but no longer pickle.
if itertools.count not in copyreg.dispatch_table:
    copyreg.pickle(itertools.count, _reduce_count)


def reducers(own: Reducers) -> Reducers:
    """Return a dispatch table that also has what libraries have registered."""
    return {**copyreg.dispatch_table, **own}


class Pickle:
    """An ordinary pickle, with the objects in it. Loading one needs no recursion."""

    __slots__ = ("_pickler", "data")

    def __init__(self, obj: object, dispatch_table: Reducers = copyreg.dispatch_table) -> None:
        try:
            self._dump(pickle.Pickler, obj, dispatch_table)
        except RecursionError:
            self._dump(_IterativePickler, obj, dispatch_table)

    def _dump(self, kind: Any, obj: object, dispatch_table: Reducers) -> None:
        file = io.BytesIO()
        self._pickler = kind(file, PROTOCOL)
        self._pickler.dispatch_table = dispatch_table
        self._pickler.dump(obj)
        self.data = file.getvalue()

    def parts(self) -> dict[int, tuple[int, Any]]:
        """Return the pickler's memo: by id, the position and the object of all but the smallest values."""
        memo: dict[int, tuple[int, Any]] = self._pickler.memo.copy()
        return memo


def dumps(obj: object) -> bytes:
    return Pickle(obj).data


class Loaded(pickle.Unpickler):
    """The value in a pickle, whose classes and functions come from ``resolve``."""

    __slots__ = ("_resolve", "found", "value")

    def __init__(self, pickled: bytes, resolve: Callable[[str, str], Any]) -> None:
        super().__init__(io.BytesIO(pickled))
        self._resolve = resolve
        self.found: dict[Name, Any] = {}
        """The classes and functions, by their names in the pickle."""
        self.value = self.load()

    def find_class(self, module: str, name: str) -> Any:
        found = self.found[module, name] = self._resolve(module, name)
        return found

    def parts(self) -> dict[int, Any]:
        """Return the objects by the positions that ``Pickle.parts`` gives them."""
        memo: dict[int, Any] = self.memo.copy()
        return memo


def describe(error: Exception) -> str:
    return str(error) if isinstance(error, pickle.PickleError) else f"{type(error).__name__}: {error}"


# The pickler that is written in Python. A deeper stack would not help the fast one, which ignores the recursion limit.
_PythonPickler: Any = pickle._Pickler


class _IterativePickler(_PythonPickler):  # type: ignore[misc]
    """Records the steps that save one object, instead of descending into its parts, and runs them from a stack."""

    def __init__(self, file: io.BytesIO, protocol: int = PROTOCOL) -> None:
        super().__init__(file, protocol)
        self._steps: list[_Step] | None = None  # the steps of the object being saved; None outside of save()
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
