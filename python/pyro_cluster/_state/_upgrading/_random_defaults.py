"""New fields whose default differs each time, such as an id, in the records outside of tables.

Each load draws other values for them, until a commit stores them. So the first read needs a commit too.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable

from .._storing._allowlist import is_standard
from .._storing._graph import slots
from .._storing._pickling import Name, dumps
from ._stored import stored_names
from ._table_reader import is_constant
from ._upgrade import Change


class RandomDefaults:
    """Watches the load of one pickle."""

    def __init__(self, changes: Iterable[Change] = (), pickled: bytes = b"", served: type | None = None) -> None:
        self._changes = list(changes)
        self._pickled = pickled if self._changes else b""
        self._tried: set[tuple[Name, str]] = set()
        self.fields: list[str] = []
        """The fields that have got such a default, each with the name of its class."""
        for _, now, written in self._changes:
            gets_defaults_from_constructor = now.is_positional or (now.cls is served and bool(now.fields))
            if gets_defaults_from_constructor and written.layout is not None:
                defaults = now.new_defaults(written.layout).items()
                self.fields += (f"{now.name}.{field}" for field, default in defaults if not is_constant(default))

    def choose(self, name: Name, field: str, default: Callable[[], object]) -> object:
        """Return the default of a new field. For the first record that lacks the field, compare it with a second."""
        value = default()
        if (name, field) not in self._tried:
            self._tried.add((name, field))
            with contextlib.suppress(Exception):  # A value that cannot be saved cannot be committed either.
                if dumps(value) != dumps(default()):
                    self.fields.append(f"{name[1]}.{field}")
        return value

    def writer_loads(self, upgraded: bytes) -> bool:
        """Report whether the version that wrote the pickle is sure to load what this version has made of it."""
        new_names = set(stored_names(upgraded)).difference(stored_names(self._pickled))
        return all(map(is_standard, new_names)) and all(map(_only_gains_attributes, self._changes))


def _only_gains_attributes(change: Change) -> bool:
    """Report whether a class differs at most by new attributes, which its earlier version keeps in a dict."""
    now, written = change.now, change.written
    if written.layout is None or change.has_other_code or written.options != now.definition.options:
        return False
    had = [*written.layout, *(written.assigned or ()), *written.private_attributes]
    has = [*now.layout, *now.assigned, *now.definition.private_attributes]
    if had == has:
        return written.arguments == now.definition.arguments
    keeps_unknown = now.kind == "pydantic" or (now.has_dict and not slots(now.cls) and not now.is_constructed)
    return keeps_unknown and set(had) <= set(has) and not now.chooses_state
