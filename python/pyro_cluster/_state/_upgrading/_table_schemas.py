"""What the entries of tables were written with.

The text of a schema is a line of JSON with the classes and functions that a pickle names, and their definitions where
it was written.
"""

from __future__ import annotations

import contextlib
import functools
import json
from collections.abc import Mapping
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._pickling import Loaded, Name
from .._storing._table_schemas import PREFIX_BYTES, StoredSchemas
from ._application import Application, layout_of
from ._class_history import ClassHistory
from ._classes import Definition, RecordClass, examine
from ._upgrade import Upgrade


class Schema:
    """One stored schema, and today's classes for it."""

    def __init__(self, text: bytes, schemas: Schemas, application: Application) -> None:
        parsed = json.loads(text)
        recorded = {(module, name): rest for module, name, rest in parsed.get("classes", ())}
        self.text = text
        self.is_from_release = "classes" not in parsed  # Stored data: a schema of release 0.4.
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
        history = self._schemas.history
        written = {name: (now.cls, history(now).with_dropped(self.written[name])) for name, now in self.classes.items()}
        incomplete = {now.cls for now in self.classes.values() if history(now).has_served_in_release}
        later_fields = {name: history(now).fields_since(self.written[name]) for name, now in self.classes.items()}
        versions = {name: history(now).versions for name, now in self.classes.items()}
        return Upgrade(written, self._application.refusals, incomplete, later_fields, versions)

    @functools.cached_property
    def suspects(self) -> list[type]:
        return self._application.round_trip.suspects(now.cls for now in self.classes.values())

    @functools.cached_property
    def layouts_without_dropped(self) -> dict[type, list[str]]:
        """The stored layouts of the classes whose writer had hooks, and has not recorded what they drop."""
        definitions = {now.cls: self.written[name] for name, now in self.classes.items() if now.migrates}
        return {cls: each.layout or [] for cls, each in definitions.items() if each.code and each.dropped is None}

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
        self._histories: dict[RecordClass, ClassHistory] = {}
        # The histories cover the first _indexed_count schemas of the dict _indexed_texts.
        self._indexed_texts, self._indexed_count = stored.texts, 0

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
        names = self._application.revision, *found
        if names not in self._own_texts:
            in_order = dict(sorted(found.items()))
            schema = {
                "module": self._application.codec.module,
                "names": [[*name, layout_of(each)] for name, each in in_order.items()],
                "classes": self._application.definitions_of(in_order),
            }
            self._own_texts[names] = json.dumps(schema).encode()
        return self._own_texts[names]

    def history(self, now: RecordClass) -> ClassHistory:
        return self._all_histories().get(now) or ClassHistory(now)

    def _all_histories(self) -> dict[RecordClass, ClassHistory]:
        texts = self._stored.texts
        if texts is not self._indexed_texts:
            self._histories, self._indexed_texts, self._indexed_count = {}, texts, 0
        # Two threads that load entries may add the same schema, which does no harm.
        for number in range(self._indexed_count, len(texts)):
            schema = self.of(number.to_bytes(PREFIX_BYTES, "big"))
            for name, now in schema.classes.items():
                history = self._histories.setdefault(now, ClassHistory(now))
                history.add(schema.written[name], schema.is_from_release)
            self._indexed_count = number + 1
        return self._histories

    def excused(self, schema: Schema) -> list[type]:
        """Return the classes of a schema whose entries may have been unstable all along."""
        classes = schema.classes.items()
        return [now.cls for name, now in classes if self.history(now).may_always_have_changed(schema.written[name])]

    def record_versions(self) -> None:
        """Give today's version of each class a schema, so that later ones know of it even if it writes no entry."""
        for now, history in list(self._all_histories().items()):
            if self._application.definition_of(now.cls) not in history:
                self._stored.prefix_for(self.text_for({(now.cls.__module__, now.name): now.cls}))
