"""Lets an entry keep the fields of other versions, when a call reads it and then builds a record in its place."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pickle import SHORT_BINUNICODE
from typing import Any

from .._storing._allowlist import is_record_class
from .._storing._graph import are_scalars, dict_of, is_scalar, reachable, rebind
from .._storing._pickling import Pickle
from .._storing._table_entries import EntryCodec
from .._storing._table_schemas import PREFIX_BYTES
from ._classes import examine, held_values
from ._comparison import declared_difference
from ._table_reader import EntryCopier, EntryReader


class UnknownFields:
    """The fields that some schema of a store has, and that today's code of their class does not name.

    Other attributes, such as one that a method sets on some records, end with their record as in any Python program.
    """

    def __init__(self, entries: EntryCodec, reader: EntryReader, copier: EntryCopier) -> None:
        self._stored, self._reader, self._copier = entries.schemas, reader, copier
        self._by_class: dict[type, set[str]] = {}
        self._encoded: set[bytes] = set()  # all their names, as a pickle has them
        self._texts: dict[bytes, bytes] = {}  # The two above cover the first _count schemas of this dict.
        self._count = 0

    def keep(self, stored: bytes, saved: Pickle) -> Pickle | None:
        """Return the pickle of a new value with the unknown fields of the stored one, or None if it lacks none."""
        texts = self._stored.texts
        if texts is not self._texts or len(texts) != self._count:
            self._index(texts)
        if not self._encoded or not any(name in stored for name in self._encoded) or not self._may_lack(saved):
            return None
        read = self._reader.decode(stored)
        records = self._among(reachable(read).values())
        if not any(self._by_class[type(record)] & held_values(record).keys() for record in records):
            return None

        # The application's own records stay as they are, since it may use them elsewhere.
        value = self._copier.load(saved.data).value
        pairs = list(_counterparts(read, value))
        replacements = {id(old): new for old, new in pairs}
        carried = [_carry(old, new, self._by_class.get(type(old), set()), replacements) for old, new in pairs]
        if not any(carried):
            return None
        kept = self._copier.pickle(value)
        return None if self._revives_migration(value, saved, kept) else kept

    def _index(self, texts: dict[bytes, bytes]) -> None:
        if texts is not self._texts:
            self._by_class, self._texts, self._count = {}, texts, 0
        for number in range(self._count, len(texts)):
            schema = self._reader.schemas.of(number.to_bytes(PREFIX_BYTES, "big"))
            for name, now in schema.classes.items():
                written = schema.written[name]
                had = *(written.layout or ()), *(written.assigned or ()), *written.private_attributes
                if now.has_dict and now.kind != "enum" and (unknown := set(had) - now.known_names):
                    self._by_class.setdefault(now.cls, set()).update(unknown)
        self._count = len(texts)
        encoded = (name.encode() for names in self._by_class.values() for name in names)
        self._encoded = {SHORT_BINUNICODE + bytes([len(name)]) + name for name in encoded if len(name) < 256}

    def _may_lack(self, saved: Pickle) -> bool:
        records = self._among(part for _, part in saved.parts().values())
        return any(self._by_class[type(record)] - held_values(record).keys() for record in records)

    def _among(self, parts: Iterable[object]) -> list[object]:
        return [part for part in parts if type(part) in self._by_class]

    def _revives_migration(self, value: object, saved: Pickle, kept: Pickle) -> bool:
        """Report whether a ``__setstate__`` would take a kept field for that of an old record, and convert it again."""

        def loads_alike(pickled: Pickle) -> bool:
            return declared_difference(value, self._copier.load(pickled.data).value) is None

        return any(examine(cls).migrates for cls in self._by_class) and not loads_alike(kept) and loads_alike(saved)


def _carry(old: Any, new: Any, unknown: set[str], replacements: dict[int, object]) -> bool:
    """Give a record the unknown fields of the one that it replaces, and report whether it has lacked any."""
    values, present = held_values(old), held_values(new)
    names = [name for name in values if name in unknown and name not in present]
    is_model = hasattr(type(new), "__pydantic_fields_set__")
    for name in names:
        value = rebind(values[name], replacements)
        if is_model and name not in dict_of(old) and name.startswith("_"):
            object.__setattr__(new, "__pydantic_private__", {**(new.__pydantic_private__ or {}), name: value})
        else:
            vars(new)[name] = value
        if is_model and name in old.__pydantic_fields_set__:
            new.__pydantic_fields_set__.add(name)
    return bool(names)


def _counterparts(old_value: object, new_value: object) -> Iterator[tuple[Any, Any]]:
    """Yield the records of two values that have the same class and the same place."""
    pairs: list[tuple[Any, Any]] = [(old_value, new_value)]
    seen = set()
    while pairs:
        old, new = pairs.pop()
        cls: type = type(old)
        if cls is not type(new) or old is new or is_scalar(old) or id(new) in seen:
            continue
        seen.add(id(new))
        if is_record_class(cls):
            yield old, new
            pairs += _by_key(held_values(old), held_values(new))
        if isinstance(old, dict) and isinstance(new, dict):
            pairs += _by_key(old, new)
        elif cls in (list, tuple) and not are_scalars(old):
            pairs += _by_position(old, new)


def _by_key(old: dict[Any, Any], new: dict[Any, Any]) -> list[tuple[Any, Any]]:
    return [(value, new[key]) for key, value in old.items() if key in new]


def _by_position(old: Any, new: Any) -> list[tuple[Any, Any]]:
    """Pair the items of two lists, unless they may have moved: a field must not pass to another item."""
    pairs = list(zip(old, new, strict=False))
    alike = [pair for pair in pairs if declared_difference(*pair) is None]
    if len(old) == len(new) <= len(alike) + 1:
        return pairs

    # Otherwise a field must identify the items: its values are all different, and all in their places.
    cls: type = type(old[0])
    if is_record_class(cls) and all(type(each) is cls for pair in pairs for each in pair):
        for name in examine(cls).layout:
            before, after = ([repr(getattr(pair[side], name, None)) for pair in pairs] for side in (0, 1))
            if before == after and len(set(before)) == len(before) > 1:
                return pairs
    return alike
