"""What the entries of tables were written with.

A *shape* is a line of JSON with the classes and functions that a pickle names, and their definitions where it was
written. Entries outlive many versions of their classes, so each begins with the number of its shape, its *prefix*.
The shapes are table 0.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Iterable, Mapping
from typing import Any

from ._allowlist import is_record_class
from ._classes import Definition, RecordClass, examine
from ._codec import StateCodec, layout_of
from ._pickling import Loaded, Name
from ._table_store import Store
from ._upgrade import Upgrade

SHAPES = 0
PREFIX_BYTES = 3


class Shape:
    """One stored shape, and today's classes for it."""

    def __init__(self, text: bytes, shapes: Shapes, codec: StateCodec) -> None:
        parsed = json.loads(text)
        recorded = {(module, name): rest for module, name, rest in parsed.get("classes", ())}
        self.text = text
        self.is_from_release = "classes" not in parsed
        self.written = {
            (module, name): Definition.from_json(layout, recorded.get((module, name)))
            for module, name, layout in parsed["names"]
        }
        self.resolve = codec.resolver(parsed["module"])
        self._has_moved = parsed["module"] != codec.module
        self._shapes, self._codec = shapes, codec

    def unpickle(self, pickled: bytes) -> Loaded:
        return Loaded(pickled, self.resolve)

    @functools.cached_property
    def classes(self) -> dict[Name, RecordClass]:
        """Today's classes, without those that are gone."""
        classes = {}
        for name in self.written:
            with contextlib.suppress(Exception):  # the load of an entry will name the cause
                if is_record_class(cls := self.resolve(*name)):
                    classes[name] = examine(cls)
        return classes

    @functools.cached_property
    def upgrade(self) -> Upgrade:
        written = {name: (now.cls, self.written[name]) for name, now in self.classes.items()}
        incomplete = {now.cls for now in self.classes.values() if self._shapes.has_served(now, in_release=True)}
        return Upgrade(written, incomplete)

    @functools.cached_property
    def suspects(self) -> list[type]:
        return self._codec.round_trip.suspects(now.cls for now in self.classes.values())

    @functools.cached_property
    def is_current(self) -> bool:
        return not self.upgrade.changes and not self._has_moved

    def with_layouts(self, layouts: Mapping[Name, list[str]]) -> bytes:
        """Return the text with other layouts for some classes."""
        parsed = json.loads(self.text)
        parsed["names"] = [[module, name, layouts.get((module, name), old)] for module, name, old in parsed["names"]]
        return json.dumps(parsed).encode()


class Shapes:
    """The shapes of one store."""

    def __init__(self, codec: StateCodec, store: Store) -> None:
        self._codec, self._store = codec, store
        self._own_texts: dict[tuple[object, ...], bytes] = {}
        self._by_text: dict[bytes, Shape] = {}
        self._by_prefix: dict[bytes, Shape] = {}
        self._prefixes: dict[bytes, bytes] = {}  # by text

    def reload(self) -> None:
        """Follow the store, which may have lost or gained shapes, and given their numbers to others."""
        stored = self._store.read(SHAPES) if SHAPES in self._store.sizes else {}
        self._by_prefix, self._prefixes = {}, {}
        for prefix in stored:
            self._index(prefix, stored[prefix])

    def _index(self, prefix: bytes, text: bytes) -> None:
        if text not in self._by_text:
            self._by_text[text] = Shape(text, self, self._codec)
        self._by_prefix[prefix] = self._by_text[text]
        self._prefixes[text] = prefix

    def all(self) -> dict[bytes, Shape]:
        return dict(self._by_prefix)

    def of(self, entry: bytes) -> Shape:
        return self._by_prefix[entry[:PREFIX_BYTES]]

    def text_for(self, found: Mapping[Name, Any]) -> bytes:
        """Return this version's shape for the classes and functions in a pickle."""
        names = len(self._codec.round_trip.tolerated), *found
        if names not in self._own_texts:
            in_order = dict(sorted(found.items()))
            shape = {
                "module": self._codec.module,
                "names": [[*name, layout_of(each)] for name, each in in_order.items()],
                "classes": self._codec.definitions_of(in_order),
            }
            self._own_texts[names] = json.dumps(shape).encode()
        return self._own_texts[names]

    def prefix_for(self, text: bytes) -> bytes:
        """Return the number of a shape. A new one is added to the open delta."""
        if text not in self._prefixes:
            self.put(len(self._by_prefix).to_bytes(PREFIX_BYTES, "big"), text)
        return self._prefixes[text]

    def put(self, prefix: bytes, text: bytes) -> None:
        self._store.edit(SHAPES)[prefix] = text
        self._store.update(self._store.rest, self._store.sizes | {SHAPES: 0})
        self._index(prefix, text)

    def has_served(self, now: RecordClass, in_release: bool = False) -> bool:
        """Report whether the state has been served with today's version of a class before."""
        shapes = (shape for shape in self._by_prefix.values() if shape.is_from_release or not in_release)
        return any(_is_version(now, written) for written in _definitions_in(shapes, now))

    def excused(self, shape: Shape) -> list[type]:
        """Return the classes of a shape whose entries may always have changed at a load."""
        excused = []
        for name, now in shape.classes.items():
            # A shape of a release says nothing about that. What this package has recorded since then does.
            recorded = [each for each in _definitions_in(self._by_prefix.values(), now) if each.code is not None]
            if any(map(now.may_always_have_changed, recorded or [shape.written[name]])):
                excused.append(now.cls)
        return excused

    def record_versions(self) -> None:
        """Give today's version of each class a shape, so that later ones know of it even if it writes no entry."""
        shapes = list(self._by_prefix.values())
        for now in dict.fromkeys(now for shape in shapes for now in shape.classes.values()):
            if self._codec.definition_of(now.cls) not in _definitions_in(shapes, now):
                self.prefix_for(self.text_for({(now.cls.__module__, now.name): now.cls}))


def _definitions_in(shapes: Iterable[Shape], now: RecordClass) -> list[Definition]:
    return [shape.written[name] for shape in shapes for name, each in shape.classes.items() if each is now]


def _is_version(now: RecordClass, written: Definition) -> bool:
    has_same_code = written.code is None or (written.kind, written.code) == (now.kind, now.definition.code)
    return written.layout == now.layout and has_same_code
