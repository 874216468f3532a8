"""The versions of one class that the schemas of a store record."""

from __future__ import annotations

from collections.abc import Collection

from ._classes import Definition, RecordClass


class ClassHistory:
    """Answers questions about all versions of a class without a scan, since each schema asks them."""

    def __init__(self, now: RecordClass) -> None:
        self._now = now
        self.has_served_in_release = False
        """Stored data: whether release 0.4 has served the state with today's version of the class."""
        self.has_served_with_any_code = False
        """Whether the state has been served with today's version of the class before, whatever its checksum was."""
        self.has_served_with_same_code = False
        """Whether it has been served with today's loading code, whatever the fields were."""
        self.versions: list[Definition] = []
        """The definitions, in the order in which they have first appeared."""
        self._dropped: dict[int | None, set[str]] = {}  # by the checksum of the code that drops them
        self._positions: dict[str, int] = {}  # the order of the versions, by their repr
        self._first_with_field: dict[str, int] = {}
        self._layouts: set[frozenset[str]] = set()
        self._latest_code: int | None = None

    def add(self, written: Definition, is_from_release: bool) -> None:
        """Take note of the definition in the next schema."""
        now = self._now
        written = now.respell(written)
        has_same_code = written.kind == now.kind and now.definition.has_same_code_as(written)
        self.has_served_with_same_code |= has_same_code
        has_served = written.layout == now.layout and (has_same_code or written.code is None)
        self.has_served_in_release |= has_served and is_from_release
        has_same_form = (written.layout, written.kind, written.form) == (now.layout, now.kind, now.definition.form)
        self.has_served_with_any_code |= has_same_form or has_served

        if written not in self:
            self.versions.append(written)
        position = self._positions.setdefault(repr(written), len(self._positions))
        self._layouts.add(frozenset(written.layout or ()))
        for name in written.layout or ():
            self._first_with_field.setdefault(name, position)

        if written.code is not None:
            self._latest_code = written.code
        self._dropped.setdefault(written.code, set()).update(written.dropped or ())

    def with_dropped(self, written: Definition) -> Definition:
        """Add to a definition the attributes that the same code was later seen to drop.

        Stored data: the definitions of releases up to 0.7 lack them.
        """
        if written.dropped is not None:
            return written
        return written._replace(dropped=sorted(self._dropped.get(written.code, ())) or None)

    def __contains__(self, definition: Definition) -> bool:
        return repr(definition) in self._positions

    def fields_since(self, written: Definition) -> set[str]:
        """Return the fields that have first appeared in the state after one of the versions."""
        position = self._position(written)
        return {name for name, first in self._first_with_field.items() if first > position}

    def came_with_renames_only(self, field: str, old: Collection[str]) -> bool:
        """Report whether each version with a new field has added no more fields to the ``old`` ones than it lacks."""
        layouts = [layout for layout in self._layouts if field in layout]
        return bool(layouts) and all(len(layout) <= len(old) for layout in layouts)

    def _position(self, written: Definition) -> int:
        return self._positions.get(repr(self._now.respell(written)), len(self._positions))

    def may_always_have_changed(self, written: Definition) -> bool:
        """Report whether the entries of one version may have been unstable all along."""
        if self._latest_code is None:  # Stored data: schemas of release 0.4 do not record instability.
            return self._now.may_always_have_changed(written)
        # Schemas are never removed, but a class that was mended, and whose entries were rewritten, is stable again.
        codes = written.code, self._latest_code, self._now.definition.code
        versions = [each.completed_by(self.versions) for each in self.versions if each.code in codes]
        return any(each.unstable for each in versions) and not all(map(self._now.has_new_migration, versions))
