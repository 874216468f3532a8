"""Finds records that do not survive being saved and loaded, such as one whose constructor adds a fee each time."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any, Protocol

from .._storing._allowlist import AllowList, is_record_class
from .._storing._hooks import UnstableRecord
from .._storing._pickling import Loaded, Name, Pickle
from ._classes import examine, held_values
from ._comparison import Comparison, declared_difference
from ._refusals import Refusals

Unstable = dict[type, str]
"""Classes whose records change, each with an example."""


class Copier(Protocol):
    def pickle(self, value: object) -> Pickle: ...

    def load(self, pickled: bytes) -> Loaded: ...


class RoundTrip:
    """Checks the records of one application."""

    def __init__(self, allowed: AllowList, refusals: Refusals) -> None:
        self._allowed, self._refusals = allowed, refusals
        self.tolerated: set[type] = set()
        """Classes whose records have been unstable all along. Refusing them would stop all writes."""

    def suspects(self, found: Iterable[Any]) -> list[type]:
        """Return the classes whose records may change, since pickle does more than copy their attributes."""
        return [each for each in found if is_record_class(each) and self._may_change(each)]

    def _may_change(self, cls: type) -> bool:
        examined = examine(cls)
        # The internals of a library's class need not compare equal, so they are not checked.
        is_ours = bool(examined.fields) or self._allowed.owns(cls)
        return is_ours and (examined.runs_code or examined.may_drop_attributes)

    def check(
        self, saved: Pickle, copy: Loaded, saved_again: Pickle, suspects: Collection[type], copier: Copier
    ) -> None:
        """Raise UnstableRecord if ``copy``, which was loaded from ``saved``, differs from what was saved."""
        suspects = [cls for cls in suspects if cls not in self.tolerated]
        if suspects:
            for cls, example in _unstable(saved, copy, saved_again, suspects, copier).items():
                self.evaluate(cls, example, excused=())

    def adopt(self, value: object, suspects: Collection[type], excused: Collection[type], copier: Copier) -> None:
        """Check that an existing value survives a round trip, and tolerate the ``excused`` classes if it does not."""
        saved = copier.pickle(value)
        copy = copier.load(saved.data)
        for cls, example in _unstable(saved, copy, copier.pickle(copy.value), suspects, copier).items():
            self.evaluate(cls, example, excused)

    def check_alike(
        self, one: object, other: object, names: Iterable[Name], suspects: Collection[type], excused: Collection[type]
    ) -> None:
        """Check that two loads of an entry have the same values. ``names`` are those in its pickle."""
        unstable = [cls for cls in suspects if cls in excused]
        others = [cls for cls in suspects if cls not in excused and cls not in self._refusals.declared]
        if unstable and declared_difference(one, other):
            self.tolerated.update(unstable)
        if difference := self._refusals.difference(one, other, names, unstable):
            for cls in others:
                self.evaluate(cls, difference, excused)

    def evaluate(self, cls: type, example: str, excused: Collection[type]) -> None:
        """Raise UnstableRecord for a class that changes its stored records, unless it may always have done so."""
        if cls not in excused:
            problem = explain(cls, f" ({example})") + self._refusals.last_resort([cls])
            self._refusals.refuse(cls, UnstableRecord(cls, problem))
        self.tolerated.add(cls)


def explain(cls: type, example: str = "") -> str:
    examined = examine(cls)
    if examined.migrates:
        remedy = (
            "let __setstate__ change only records of earlier versions, and always in the same way. Assign new ids and "
            "times in a method, omit in __getstate__ what __setstate__ renews, and save a set as it is or sorted"
        )
    elif examined.runs_code:
        remedy = "pickle runs its constructor again, so compute the value before you construct it, or use a dataclass"
    else:
        remedy = "pickle leaves out attributes of this kind of class, so keep them in a dataclass"
    return f"an instance of {examined.name} changes each time that it is loaded{example}: {remedy}"


def _unstable(saved: Pickle, copy: Loaded, saved_again: Pickle, suspects: Collection[type], copier: Copier) -> Unstable:
    has_same_bytes = saved_again.data == saved.data

    # Equal pickles may both lack an attribute, and unequal pickles may differ only in the order of a set.
    copied = [cls for cls in suspects if not examine(cls).migrates]
    if has_same_bytes:
        copied = [cls for cls in copied if examine(cls).may_drop_attributes]
    found = _differences(saved, copy, copied, skips=lambda cls: examine(cls).migrates)

    # A __setstate__ may change what it is given, as when it resets a cache. It must then leave its own result alone.
    migrating = [cls for cls in suspects if examine(cls).migrates]
    if migrating and not has_same_bytes:
        found |= _lost_fields(saved, copy, migrating)
        second_copy = copier.load(saved_again.data)
        found |= _differences(saved_again, second_copy, migrating, skips=lambda cls: examine(cls).runs_code)
    return found


def _lost_fields(saved: Pickle, copy: Loaded, migrating: Collection[type]) -> Unstable:
    """Find the declared fields that a ``__setstate__`` does not restore, as when it is older than they are."""
    found: Unstable = {}
    copies = copy.parts()
    for position, record in saved.parts().values():
        cls: type = type(record)
        if cls not in migrating or cls in found:
            continue
        examined = examine(cls)
        if examined.chooses_state:  # its __getstate__ may leave a field out on purpose
            continue
        missing = held_values(record).keys() - held_values(copies[position]).keys()
        lost = [name for name in examined.fields if name in missing and examined.requires(name)]
        if lost:
            found[cls] = f"it loses {lost[0]}"
    return found


def _differences(saved: Pickle, copy: Loaded, classes: Collection[type], skips: Callable[[type], bool]) -> Unstable:
    """Compare the records of some classes with their copies, without the records of other classes in ``skips``."""
    if not classes:
        return {}
    found: Unstable = {}
    copies, seen = copy.parts(), dict[int, object]()
    for position, record in saved.parts().values():
        cls = type(record)
        if cls in classes and cls not in found:
            comparison = Comparison(record, seen, lambda each: each in classes or skips(each))
            if example := comparison.difference(copies[position]):
                found[cls] = example
    return found
