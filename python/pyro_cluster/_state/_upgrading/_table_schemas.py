"""What the entries of tables were written with.

The text of a schema is a line of JSON with the classes and functions that a pickle names, and their definitions where
it was written.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
from collections.abc import Iterable, Mapping
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._pickling import Loaded, Name
from .._storing._table_schemas import PREFIX_BYTES, StoredSchemas
from ._application import Application, layout_of
from ._classes import Definition, RecordClass, examine
from ._upgrade import Upgrade


class Schema:
    """One stored schema, and today's classes for it."""

    def __init__(self, text: bytes, schemas: Schemas, application: Application) -> None:
        parsed = json.loads(text)
        recorded = {(module, name): rest for module, name, rest in parsed.get("classes", ())}
        self.text = text
        self.is_from_release = "classes" not in parsed
        self.written = {
            (module, name): Definition.from_json(layout, recorded.get((module, name)))
            for module, name, layout in parsed["names"]
        }
        self.resolve = application.codec.resolver(parsed["module"])
        self._has_moved = parsed["module"] != application.codec.module
        self._schemas, self._application = schemas, application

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
        incomplete = {now.cls for now in self.classes.values() if self._schemas.has_served(now, in_release=True)}
        later_fields = {name: self._schemas.fields_since(now, self.written[name]) for name, now in self.classes.items()}
        return Upgrade(written, incomplete, later_fields)

    @functools.cached_property
    def suspects(self) -> list[type]:
        return self._application.round_trip.suspects(now.cls for now in self.classes.values())

    @functools.cached_property
    def is_current(self) -> bool:
        return not self.upgrade.changes and not self._has_moved

    def with_layouts(self, layouts: Mapping[Name, list[str]]) -> bytes:
        """Return the text with other layouts for some classes."""
        parsed = json.loads(self.text)
        parsed["names"] = [[module, name, layouts.get((module, name), old)] for module, name, old in parsed["names"]]
        return json.dumps(parsed).encode()


class Schemas:
    """The schemas of one store."""

    def __init__(self, application: Application, stored: StoredSchemas) -> None:
        self._application, self._stored = application, stored
        self._own_texts: dict[tuple[object, ...], bytes] = {}
        self._by_text: dict[bytes, Schema] = {}

    def all(self) -> dict[bytes, Schema]:
        """Return the schemas by their prefixes."""
        return {prefix: self.of(prefix) for prefix in self._stored.texts}

    def of(self, entry: bytes) -> Schema:
        text = self._stored.texts[entry[:PREFIX_BYTES]]
        if text not in self._by_text:
            self._by_text[text] = Schema(text, self, self._application)
        return self._by_text[text]

    def text_for(self, found: Mapping[Name, Any]) -> bytes:
        """Return this version's schema for the classes and functions in a pickle."""
        names = len(self._application.round_trip.tolerated), *found
        if names not in self._own_texts:
            in_order = dict(sorted(found.items()))
            schema = {
                "module": self._application.codec.module,
                "names": [[*name, layout_of(each)] for name, each in in_order.items()],
                "classes": self._application.definitions_of(in_order),
            }
            self._own_texts[names] = json.dumps(schema).encode()
        return self._own_texts[names]

    def has_served(self, now: RecordClass, in_release: bool = False) -> bool:
        """Report whether the state has been served with today's version of a class before."""
        schemas = (schema for schema in self.all().values() if schema.is_from_release or not in_release)
        return any(_is_version(now, written) for written in _definitions_in(schemas, now))

    def fields_since(self, now: RecordClass, written: Definition) -> set[str]:
        """Return the fields of a class that have first appeared in the state after one of its versions."""
        by_prefix = self.all()
        versions = _definitions_in((by_prefix[prefix] for prefix in sorted(by_prefix)), now)
        earlier = itertools.takewhile(lambda version: version != written, versions)
        return _fields_of(versions) - _fields_of([*earlier, written])

    def excused(self, schema: Schema) -> list[type]:
        """Return the classes of a schema whose entries may have been unstable all along."""
        excused = []
        for name, now in schema.classes.items():
            # Schemas of release 0.4 do not record instability, so prefer the definitions recorded since then.
            recorded = [each for each in _definitions_in(self.all().values(), now) if each.code is not None]
            if any(map(now.may_always_have_changed, recorded or [schema.written[name]])):
                excused.append(now.cls)
        return excused

    def record_versions(self) -> None:
        """Give today's version of each class a schema, so that later ones know of it even if it writes no entry."""
        schemas = list(self.all().values())
        for now in dict.fromkeys(now for schema in schemas for now in schema.classes.values()):
            if self._application.definition_of(now.cls) not in _definitions_in(schemas, now):
                self._stored.prefix_for(self.text_for({(now.cls.__module__, now.name): now.cls}))


def _definitions_in(schemas: Iterable[Schema], now: RecordClass) -> list[Definition]:
    return [schema.written[name] for schema in schemas for name, each in schema.classes.items() if each is now]


def _fields_of(versions: Iterable[Definition]) -> set[str]:
    return {name for version in versions for name in version.layout or ()}


def _is_version(now: RecordClass, written: Definition) -> bool:
    has_same_code = written.code is None or (written.kind, written.code) == (now.kind, now.definition.code)
    return written.layout == now.layout and has_same_code
