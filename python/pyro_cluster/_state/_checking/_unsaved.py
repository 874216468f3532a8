"""Finds the calls that change what no save covers, although it looks like state."""

from __future__ import annotations

import contextlib
import dataclasses
import decimal
import enum
import itertools
import sys
from collections.abc import Iterable
from time import perf_counter

from .._storing._codec import StateCodec
from .._storing._notes import Notes
from .._storing._table import Table
from .._upgrading._classes import examine
from .._upgrading._dropped import explain_dropped, values_to_store
from ._budget import Budget
from ._snapshot import CONTAINERS, Attribute, Snapshot

# The booleans are left out, since they usually mark something that is set up on first use.
_DATA = frozenset({int, float, str, decimal.Decimal, tuple, frozenset, frozendict, itertools.count, Table})


class _Watch:
    """Attributes that a call must not change, each under the text that says why."""

    def __init__(self, codec: StateCodec) -> None:
        self._codec = codec
        self.roots: dict[str, Attribute] = {}
        self.renew()

    def renew(self) -> None:
        self.snapshot = Snapshot(self.roots, self.fields)

    def fields(self, cls: type) -> Iterable[str]:
        """Name the attributes of a record. Other objects, such as clients and loggers, are no data."""
        has_fields = dataclasses.is_dataclass(cls) or hasattr(cls, "__attrs_attrs__") or hasattr(cls, "model_fields")
        is_record = (has_fields or cls in self._codec.classes) and not issubclass(cls, enum.Enum)
        return examine(cls).layout if is_record and _is_owned(self._codec, cls) else ()


class UnsavedData:
    """Watches the attributes of classes, and those of the object that are stored and that ``__setstate__`` forgets.

    What a thread or a load changes between calls gets a note, and no call is blamed for it after that. A number that
    a read counts up gets a note too.
    """

    def __init__(self, initial: object, codec: StateCodec, notes: Notes) -> None:
        self._codec, self._notes = codec, notes
        self._budget = Budget()
        self._of_classes, self._of_object = _Watch(codec), _Watch(codec)
        self._watches: list[_Watch] = []
        self._known_classes = 0
        self._method: str | None = None  # that of the running call, if it is checked
        self._cost = 0.0
        self._object: object = None
        self._forgotten = sorted(codec.initial.local.intersection(values_to_store(initial)))

        # The call that stores the first record of a class may change the class too, so it must be watched before.
        self._add_classes(list(vars(sys.modules[codec.module]).values()))
        self._follow_classes()
        for problem, (cls, name) in self._of_classes.roots.items():
            if cls in codec.classes and type(getattr(cls, name)) is Table:
                notes.add(problem)

    def _follow_classes(self) -> None:
        new = self._codec.classes[self._known_classes :]
        self._known_classes += len(new)
        self._add_classes(new)

    def _add_classes(self, found: Iterable[object]) -> None:
        watch = self._of_classes
        count = len(watch.roots)
        for cls in found:
            if issubclass(type(cls), type) and isinstance(cls, type) and not issubclass(cls, enum.Enum):
                watch.roots |= {_in_class(cls, name): Attribute(cls, name) for name in self._data_of(cls)}
        if len(watch.roots) != count:
            self._renew(watch)

    def _data_of(self, cls: type) -> list[str]:
        defaults = {field.name for field in dataclasses.fields(cls)} if dataclasses.is_dataclass(cls) else ()
        internal = ("__", "model_") if hasattr(cls, "__pydantic_complete__") else "__"
        members = {name: (base, value) for base in reversed(cls.__mro__) for name, value in vars(base).items()}
        return [
            name
            for name, (base, value) in members.items()
            if not name.startswith(internal) and name not in defaults and _is_owned(self._codec, base)
            if value is None or self._is_data(value)
        ]

    def _is_data(self, value: object) -> bool:
        cls = type(value)
        return cls in _DATA or issubclass(cls, CONTAINERS) or bool(self._of_classes.fields(cls))

    def _renew(self, watch: _Watch) -> None:
        watch.renew()
        self._watches = [each for each in (self._of_classes, self._of_object) if each.roots]

    def follow(self, obj: object) -> None:
        """Learn of a save or a load."""
        if self._known_classes != len(self._codec.classes):
            self._follow_classes()
        if self._forgotten and obj is not self._object:
            self._object, cls = obj, type(obj)
            names = [] if self._codec.upgrader.tolerates(cls) else self._forgotten
            self._of_object.roots = {explain_dropped(cls, name): Attribute(obj, name) for name in names}
            self._renew(self._of_object)

    def begin_call(self, method: str) -> None:
        self._method = None
        if not self._watches or not self._budget.is_due(method):
            return
        start = perf_counter()
        for watch in self._watches:
            if not watch.snapshot.is_current():
                for problem in self._changed(watch):
                    self._notes.add(problem)
                    del watch.roots[problem]
                self._renew(watch)
        self._method, self._cost = method, perf_counter() - start

    def end_call(self, reads: bool = False) -> str | None:
        """Undo what the call has changed, and say why."""
        method, self._method = self._method, None
        if method is None:
            return None
        start, problems = perf_counter(), []
        for watch in self._watches:
            if not watch.snapshot.is_current():
                problems += self._undo(watch, reads)
        if problems:
            self._budget.distrust(method)
            return problems[0]
        self._budget.spend(method, self._cost + perf_counter() - start)
        return None

    def _undo(self, watch: _Watch, reads: bool) -> list[str]:
        problems = []
        for problem in self._changed(watch):
            attribute = watch.roots[problem]
            if reads and type(getattr(*attribute, None)) in (int, float):
                self._notes.add(problem)
            else:
                problems.append(problem)
        watch.snapshot.restore(problems)
        self._renew(watch)
        return problems

    def _changed(self, watch: _Watch) -> list[str]:
        """Return the changes that matter, and stop watching the attributes that have turned out not to."""
        changed = []
        for problem in watch.snapshot.changed_roots():
            attribute = watch.roots[problem]
            is_set_up = watch is self._of_classes and watch.snapshot.value_of(problem) is None  # on its first use
            if not self._counts(attribute) or (is_set_up and not isinstance(getattr(*attribute, None), CONTAINERS)):
                del watch.roots[problem]
            elif not is_set_up:
                changed.append(problem)
        return changed

    def _counts(self, attribute: Attribute) -> bool:
        """Report whether an attribute belongs to the object, or to a class of the state."""
        cls = attribute.holder if isinstance(attribute.holder, type) else type(attribute.holder)
        return cls in self._codec.classes


def _is_owned(codec: StateCodec, cls: type) -> bool:
    with contextlib.suppress(ImportError, ValueError):  # Its module cannot be found.
        return codec.allowed.owns(cls)
    return False


def _in_class(cls: type, name: str) -> str:
    return (
        f"{cls.__qualname__}.{name} belongs to the class, so its changes are never saved: if it is state, assign it to "
        "self in __init__, and if it is a cache or a thread renews it, move it out of the class"
    )
