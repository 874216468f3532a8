"""What the log and the status say about a replicated object."""

from __future__ import annotations

import logging

from ._codec import StateCodec
from ._graph import attributes
from ._table import Table

log = logging.getLogger("pyro_cluster.serve")


class Notes:
    """Logs each note once."""

    def __init__(self, name: str, initial: object, codec: StateCodec) -> None:
        self._name, self._codec = name, codec
        self._logged: set[str] = set()
        self._lasting: list[str] = []
        self._of_state: list[str] = []
        self._until_write: list[str] = []
        self._revision = codec.upgrader.revision
        self._table_names = _table_names(initial)

    def all(self) -> list[str]:
        """Return all notes. Any thread may call this."""
        return self._of_state + self._until_write + self._lasting

    def add(self, text: str) -> None:
        """Add a note about the program, which holds until another version runs."""
        if text not in self._lasting:
            self._lasting.append(text)
            self.log(text)

    def set_uncommitted(self, fields: list[str]) -> None:
        """Replace the notes about the new fields whose random defaults wait for a write."""
        self._until_write = [
            f"the default of the new field {field} differs each time, so a restart or a failover changes the values "
            "that callers have read: call a method that writes, once you no longer need the previous version"
            for field in fields
        ]
        for text in self._until_write:
            self.log(text)

    def log(self, text: str) -> None:
        if text not in self._logged:
            self._logged.add(text)
            log.warning("%s: %s", self._name, text)

    @property
    def are_outdated(self) -> bool:
        return self._revision != self._codec.upgrader.revision

    def follow(self, obj: object) -> None:
        """Renew the notes about the state, after it was loaded or has got other tables, or if they are outdated."""
        self._table_names |= _table_names(obj)
        notes = [
            f"{name} is stored as a dict, and stays one until a method runs self.{name} = pc.Table(self.{name})"
            for name in sorted(self._table_names)
            if isinstance(getattr(obj, name, None), dict)
        ]
        self._revision = self._codec.upgrader.revision
        notes += self._codec.upgrader.notes()
        self._of_state = notes
        for text in notes:
            self.log(text)


def _table_names(obj: object) -> set[str]:
    return {name for name, value in attributes(obj).items() if type(value) is Table}
