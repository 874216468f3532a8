"""Checks before a write that the same program could load its result, and save that again."""

from __future__ import annotations

from collections.abc import Mapping
from pickle import PicklingError
from typing import Any, NamedTuple

from .._storing._allowlist import is_record_class
from .._storing._codec import Trials
from .._storing._graph import attributes
from .._storing._hooks import UnstableRecord
from .._storing._pickling import Loaded, Name, Pickle, describe
from ._application import Application
from ._classes import examine
from ._dropped import explain_dropped
from ._lost_members import (
    explain_lost_members,
    explain_misplaced_members,
    keyed_containers,
    losing_members,
    misplaced_members,
)
from ._lost_values import LostValues
from ._round_trip import Copier


class _Classes(NamedTuple):
    """The classes in a pickle that need each check. Plain records need none."""

    with_hooks: list[type]
    migrating: list[type]
    suspects: list[type]
    hashed: list[type]


class WriteCheck:
    """The checks of one server. Each gets a new pickle, and the copy that was loaded from it."""

    def __init__(self, application: Application) -> None:
        self._application, self._codec = application, application.codec
        self._round_trip, self._refusals = application.round_trip, application.refusals
        self._lost = LostValues(self._codec)
        self._by_names: dict[tuple[Name, ...], _Classes] = {}
        self._examined_attributes: set[str] = set()
        self.examined_size = 0
        """The size of the object's pickle when the served class was last examined."""

    def check_entry(self, saved: Pickle, copy: Loaded, copier: Copier) -> None:
        classes = self._classes(copy.found)
        self._check_members(saved, copy, classes)
        if not classes.with_hooks:
            return
        saved_again = self._check_records(saved, copy, copier)

        # Each call loads an entry anew, so a starting server refuses one for which __setstate__ invents a value.
        if classes.suspects and saved_again.data != saved.data:
            other = copier.load(saved.data).value
            if copier.pickle(other).data != saved_again.data:
                tolerated = self._round_trip.tolerated
                self._round_trip.check_alike(copy.value, other, copy.found, classes.suspects, tolerated)

    def check_object(self, obj: object, saved: Pickle, copy: Loaded, trials: Trials) -> None:
        classes, served = self._classes(copy.found), self._codec.served
        self._check_members(saved, copy, classes)
        if not classes.with_hooks:
            return
        if served in classes.migrating:
            self._compare(obj, copy.value)

        # Saving the copy again would slow each write of an object whose __getstate__ only omits a lock.
        names = set(attributes(obj))
        has_doubled = len(saved.data) >= 2 * self.examined_size
        if classes.with_hooks == [served] and names == self._examined_attributes and not has_doubled:
            return
        self._codec.initial.complete(copy.value, self._codec.initial.saved)
        self._check_records(saved, copy, trials, served)
        self._examined_attributes = names

        # The empty initial object may not show that the served class is unstable. The state must record that, or the
        # class would be refused once its checksum changes. The comparison is too slow for each write.
        if has_doubled:
            if served in classes.suspects:
                self._round_trip.adopt(copy.value, [served], [served], trials)
            self.examined_size = len(saved.data)

    def has_records_as_keys(self, loaded: Loaded) -> bool:
        return bool(keyed_containers(loaded, self._classes(loaded.found).hashed))

    def tolerate_lost_members(self, obj: object, found: Mapping[Name, Any], trials: Trials) -> None:
        """Keep an object writable whose sets lose members already."""
        if self._classes(found).hashed:
            saved = trials.pickle(obj)
            copy = trials.load_bare(saved.data)
            self._application.losing_members |= self._losing_members(saved, copy, self._classes(copy.found))

    def _classes(self, found: Mapping[Name, Any]) -> _Classes:
        names = tuple(found)
        if names not in self._by_names:
            classes = [cls for cls in found.values() if is_record_class(cls)]
            suspects = self._round_trip.suspects(classes)
            migrating = self._application.migrating(classes)
            self._by_names[names] = _Classes(
                with_hooks=[cls for cls in classes if cls in suspects + migrating or examine(cls).chooses_state],
                migrating=migrating,
                suspects=suspects,
                hashed=[cls for cls in classes if examine(cls).hashes_by_value and not self._refusals.is_internal(cls)],
            )
        return self._by_names[names]

    def _check_records(self, saved: Pickle, copy: Loaded, copier: Copier, served: type | None = None) -> Pickle:
        """Check the records of all classes but ``served``, and return the pickle of the copy."""
        classes = self._classes(copy.found)
        saved_again = _save_again(copy, classes, copier)
        suspects = [cls for cls in classes.suspects if cls is not served]
        self._round_trip.check(saved, copy, saved_again, suspects, copier)
        migrating = [cls for cls in classes.migrating if cls is not served]
        may_keep_dropped = any(map(self._application.dropped.of, migrating))
        if migrating and (saved_again.data != saved.data or may_keep_dropped):
            copies = copy.parts()
            for position, record in saved.parts().values():
                if type(record) in migrating:
                    self._compare(record, copies[position])
        return saved_again

    def _compare(self, record: object, copy: object) -> None:
        """Look for what the ``__setstate__`` of a record has not restored."""
        cls = type(record)
        is_checked = self._codec.is_after_call and cls not in self._round_trip.tolerated
        if is_checked and (name := self._lost.find(record, copy)):
            self._refusals.refuse(cls, UnstableRecord(cls, explain_dropped(cls, name)))
        self._application.dropped.compare(record, copy)

    def _losing_members(self, saved: Pickle, copy: Loaded, classes: _Classes) -> set[type]:
        hashed = [cls for cls in classes.hashed if cls not in self._application.losing_members]
        keyed = keyed_containers(copy, hashed)
        if not keyed:
            return set()
        losing = losing_members(saved, keyed, hashed, bool(classes.migrating))
        # Such a container still serves a program that only iterates it, and a __setstate__ may have replaced it.
        if not losing and not classes.migrating:
            for cls in misplaced_members(keyed.values(), hashed):
                self._refusals.warn(explain_misplaced_members(cls))
        return losing

    def _check_members(self, saved: Pickle, copy: Loaded, classes: _Classes) -> None:
        for cls in self._losing_members(saved, copy, classes):
            is_tolerated = self._codec.is_taking_over or cls in self._round_trip.tolerated
            if not is_tolerated:
                self._refusals.refuse(cls, UnstableRecord(cls, explain_lost_members(cls)))
            self._application.losing_members.add(cls)


def _save_again(copy: Loaded, classes: _Classes, copier: Copier) -> Pickle:
    try:
        return copier.pickle(copy.value)
    except Exception as error:
        names = " or ".join(cls.__qualname__ for cls in classes.with_hooks)
        raise PicklingError(
            f"once it is loaded, it cannot be saved again ({describe(error)}): "
            f"let the __setstate__ of {names} restore all that __getstate__ needs"
        ) from error
