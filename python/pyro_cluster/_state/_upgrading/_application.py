"""What a server has learned about the classes of its application, from the object and from the entries of tables."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._codec import StateCodec
from .._storing._pickling import Name
from ._classes import Definition, examine
from ._refusals import Refusals
from ._round_trip import RoundTrip


class Application:
    def __init__(self, codec: StateCodec, tolerate: Iterable[type]) -> None:
        self.codec = codec
        self.refusals = Refusals(codec.allowed, tolerate)
        self.round_trip = RoundTrip(codec.allowed, self.refusals)
        self.undeclared: set[str] = set()
        """The fields that loaded records had, and that their class does not declare."""

    @property
    def revision(self) -> int:
        """Grows whenever the server learns something that changes a definition or adds a note."""
        return len(self.round_trip.tolerated) + len(self.refusals.notes)

    def definitions_of(self, found: Mapping[Name, Any]) -> list[Any]:
        """Return the value of the key "classes", for the classes and functions in a pickle."""
        classes = {name: cls for name, cls in found.items() if is_record_class(cls)}
        return [[*name, self.definition_of(cls).rest_as_json()] for name, cls in classes.items()]

    def definition_of(self, cls: type) -> Definition:
        return examine(cls).definition._replace(unstable=cls in self.round_trip.tolerated)


def layout_of(found: object) -> list[str]:
    return examine(found).layout if isinstance(found, type) else []
