"""What a loaded object takes from the initial one: the attributes that are new, and those that are never saved.

In an attribute that ``__getstate__`` omits, references to the object or to its saved attributes are rebound to the
loaded object. That includes bound methods, and references inside a partial or a container, but not inside a lambda.
"""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable
from typing import Any

from ._graph import attributes, is_mutable, reachable, rebind
from ._pickling import dumps


class InitialObject:
    """The object that the application has passed to ``serve``, which is never modified.

    ``pristine`` is a copy that pickle has made of it. The attributes that it lacks are *local*: ``__getstate__`` omits
    them, and each loaded object gets those of the initial one. Raises TypeError if that cannot work.
    """

    def __init__(self, initial: object, pristine: object, copy_of: Callable[[object], object]) -> None:
        self._initial, self._copy_of = initial, copy_of
        self._class = type(initial)
        self.pristine = attributes(pristine)
        self.saved = sorted(self.pristine)
        self.local = attributes(initial).keys() - self.pristine.keys()
        self._linked: set[str] = set()  # local attributes that refer to the state, and are rebound at each load
        # Maps a saved attribute to a local attribute that still refers to its initial value after rebinding.
        self._shared: dict[str, str] = {}
        if self.local:
            self._find_links(pristine)

    def complete(self, obj: object, known: list[str]) -> None:
        """Give a loaded object the attributes that its state cannot have.

        ``known`` are those that the writer's initial state had. If one of them is missing, a method deleted it.
        """
        initial, present = attributes(self._initial), attributes(obj)
        memo = self._counterparts(obj)
        for name in self.new_attributes(obj, known):
            object.__setattr__(obj, name, copy.deepcopy(initial[name], memo))
        counterparts = self._counterparts(obj)
        for name, value in initial.items():
            if name not in self.pristine and name not in present:
                object.__setattr__(obj, name, rebind(value, counterparts) if name in self._linked else value)

    def new_attributes(self, obj: object, known: list[str]) -> list[str]:
        """Return the saved attributes that ``complete`` adds."""
        present = attributes(obj)
        saved = [name for name in attributes(self._initial) if name in self.pristine]
        return [name for name in saved if name not in present and name not in known]

    def outlasts_loads(self, name: str, value: object) -> bool:
        """Report whether the value of an attribute is the one that every loaded object gets."""
        return name in self.local and value is getattr(self._initial, name, None)

    def discard(self, obj: object) -> None:
        """Give a copy stand-ins for the local attributes, so that its ``__del__`` neither closes nor misses them."""
        if hasattr(self._class, "__del__"):
            present = attributes(obj)
            for name, value in attributes(self._initial).items():
                if name not in present or (name in self.local and present[name] is value):
                    object.__setattr__(obj, name, _Withdrawn())

    def check_shared(self, obj: object) -> None:
        """Raise TypeError if a local attribute refers to a part of the initial state that has since changed."""
        for name, local in self._shared.items():
            pristine = self.pristine[name]
            if not all(self._equal(getattr(each, name, pristine), pristine) for each in (obj, self._initial)):
                cls = self._class.__qualname__
                raise TypeError(
                    f"{cls}.{name} has changed, but {cls}.{local}, which is left out of the state, refers to the "
                    f"initial object's: create {local} again in __setstate__, or give it a copy"
                )

    def _equal(self, one: object, other: object) -> bool:
        with contextlib.suppress(ValueError, RecursionError):  # arrays have no truth value
            if one == other:
                return True
        return dumps(self._copy_of(one)) == dumps(self._copy_of(other))

    def _counterparts(self, obj: object) -> dict[int, Any]:
        """Return a loaded object and its attributes, by the ids of the initial object and of its attributes."""
        present = attributes(obj)
        return {id(self._initial): obj} | {
            id(value): present[name]
            for name, value in attributes(self._initial).items()
            # A value that a copy shares, such as None or a class, stands for no attribute.
            if name in present and is_mutable(value) and value is not self.pristine.get(name, value)
        }

    def _find_links(self, pristine: object) -> None:
        """Find the unsaved attributes that would read or change the initial object, in place of the loaded one.

        ``_linked`` gets those to rebind at each load, and ``_shared`` those that still share a mutable part.
        """
        initial, counterparts = attributes(self._initial), self._counterparts(pristine)
        singletons = reachable(pristine)
        owners = {
            key: name
            for name in initial.keys() - self.local
            for key, part in reachable(initial[name], stop=self._initial).items()
            if is_mutable(part) and key not in singletons
        }
        for name in sorted(self.local):
            rebound = rebind(initial[name], counterparts)
            if rebound is not initial[name]:
                self._linked.add(name)
            reached = reachable(rebound)
            if id(self._initial) in reached:
                raise TypeError(
                    f"{self._class.__qualname__}.{name} is left out of the state, but refers to the initial object, "
                    "whose changes are never saved: create it again in __setstate__"
                )
            self._shared |= {owners[key]: name for key in reached.keys() & owners.keys()}


class _Withdrawn:
    """Takes the place of a file or connection in a discarded object, for its ``__del__`` to close."""

    def __bool__(self) -> bool:
        return False

    def close(self) -> None:
        pass
