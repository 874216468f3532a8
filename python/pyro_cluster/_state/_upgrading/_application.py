"""What a server has learned about the classes of its application, from the object and from the entries of tables."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._codec import StateCodec
from .._storing._pickling import Loaded, Name
from ._classes import Definition, examine
from ._dropped import DroppedAttributes
from ._refusals import Refusals
from ._round_trip import RoundTrip


class Application:
    def __init__(self, codec: StateCodec, tolerate: Iterable[type]) -> None:
        self.codec = codec
        self.refusals = Refusals(codec.allowed, tolerate)
        self.round_trip = RoundTrip(codec.allowed, self.refusals)
        self.dropped = DroppedAttributes()
        self.losing_members: set[type] = set()
        """Classes whose records get lost from sets, and that are tolerated, since the state has such sets already."""
        self.undeclared: set[str] = set()
        """The fields that loaded records had, and that their class does not declare."""

    @property
    def revision(self) -> int:
        """Grows whenever the server learns something that changes a definition or adds a note."""
        tolerated = len(self.round_trip.tolerated) + len(self.losing_members)
        return tolerated + self.dropped.revision + len(self.refusals.notes)

    def definitions_of(self, found: Mapping[Name, Any]) -> list[Any]:
        """Return the value of the key "classes", for the classes and functions in a pickle."""
        classes = {name: cls for name, cls in found.items() if is_record_class(cls)}
        return [[*name, self.definition_of(cls).rest_as_json()] for name, cls in classes.items()]

    def definition_of(self, cls: type) -> Definition:
        is_unstable = cls in self.round_trip.tolerated
        unfit = sorted(self.refusals.unfit.get(cls, ())) or None
        definition = examine(cls).definition._replace(unstable=is_unstable, dropped=self.dropped.of(cls), unfit=unfit)
        # The served class always has the key, which tells this writer from one that records no hints.
        return definition._replace(hints=definition.hints or {}) if cls is self.codec.served else definition

    def note_writer(self, header: Mapping[str, Any]) -> None:
        """Take note of the header of the state that is about to be checked."""
        self.refusals.writer_has_hints = any("hints" in rest for *_, rest in header.get("classes", ()))

    def migrating(self, found: Iterable[Any]) -> list[type]:
        """Return the checked classes that decide themselves what a stored record becomes."""
        classes = filter(is_record_class, found)
        return [cls for cls in classes if examine(cls).migrates and not self.refusals.is_internal(cls)]

    def note_dropped(self, pickled: bytes, loaded: Loaded) -> None:
        """Note the attributes that a load has not restored."""
        if migrating := self.migrating(loaded.found.values()):
            # A pickle that cannot be read without its classes must not be refused for the sake of a note.
            with contextlib.suppress(Exception):
                self.dropped.find_in_stored(pickled, loaded, migrating)


def layout_of(found: object) -> list[str]:
    return examine(found).layout if isinstance(found, type) else []
