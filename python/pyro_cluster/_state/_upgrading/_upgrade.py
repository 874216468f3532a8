"""Loads records that another version of their class has saved. They keep their values, or the load is refused.

Pickle hands stored values to whatever class has the stored name today, and most mismatches raise no error. So an
upgrade has three steps:

1. Read how each record is stored, without its class, and check that today's class takes that form whole.
2. Load the records.
3. Check that none has lost a value, give them the defaults of new fields, and check the values of changed hints.

Renaming a class also renames its ``__private`` attributes, which then need a migration like any renamed field.
"""

from __future__ import annotations

import functools
import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from pickle import UnpicklingError
from typing import Any, NamedTuple

from .._storing._graph import dict_of, is_mutable, reachable
from .._storing._pickling import Loaded, Name, describe
from .._storing._table import Table
from ._changed_hints import changed_hint, fits, misfits
from ._classes import Definition, RecordClass, examine, held_values
from ._hint_forms import Form
from ._refusals import Refusals
from ._stored import StoredRecord, named_values, stored_records
from ._stored_forms import check_enum, check_form, check_rename, check_spelling, check_state

Chooser = Callable[[Name, str, Callable[[], object]], object]
"""Returns the value of a new field, given the stored name of its class and a function that makes its default."""


class Change(NamedTuple):
    """A class whose definition may have changed since its records were written."""

    name: Name
    now: RecordClass
    written: Definition
    has_served: bool
    """Whether today's class may have served these records before, so that it is no new version."""
    hints: dict[str, tuple[Form, Form]]
    """The old and the new form of each hint that a stored value may no longer fit."""
    servers: Sequence[Definition]
    """The versions that have served the entries, if their code is comparable with today's, and the writer's is not."""

    @property
    def lost_fields(self) -> list[str]:
        """The fields that the writer had, and that today's class lacks."""
        return [name for name in self.written.layout or () if name not in self.now.layout]

    @property
    def may_merge_keys(self) -> bool:
        """Whether records that the writer has told apart may be equal as keys today."""
        return self.now.hashes_by_value and bool(self.lost_fields)

    def unmigrated_fields(self, present: Collection[str]) -> list[str]:
        """Return the lost fields that no migration has moved or deleted, given those that a loaded record has."""
        return [name for name in self.lost_fields if name in present or self.has_old_migration]

    @property
    def has_new_migration(self) -> bool:
        """Whether the loading code has certainly changed, so that it is not the program that has stored the records."""
        is_new_to_all = bool(self.servers) and all(map(self.now.definition.has_other_code_than, self.servers))
        return is_new_to_all or self.now.has_new_migration(self.written)

    @property
    def has_old_migration(self) -> bool:
        """Whether ``__setstate__`` is unchanged, so that it cannot have moved or deleted a field on purpose."""
        return self.now.migrates and self.now.definition.has_same_code_as(self.written)


class Upgrade:
    """Loads pickles whose classes had the definitions in ``written``.

    Records of the classes in ``incomplete`` may lack attributes that ``__init__`` assigns, since a release has
    already served them so. ``later_fields`` are those that a class is known to have gained only after the writer.
    ``versions`` are all definitions that a store records of a class.
    """

    def __init__(
        self,
        written: Mapping[Name, tuple[type, Definition]],
        refusals: Refusals,
        incomplete: Collection[type] = (),
        later_fields: Mapping[Name, Collection[str]] | None = None,
        versions: Mapping[Name, Sequence[Definition]] | None = None,
    ) -> None:
        self.changes: dict[Name, Change] = {}
        for name, (cls, stored) in written.items():
            now = examine(cls)
            others = (versions or {}).get(name, ())
            definition = _with_later_hints(now.respell(stored).completed_by(others), now, others)
            if not now.is_unchanged_since(definition):
                has_served = any(now.may_be(each.completed_by(others)) for each in (definition, *others))
                # Stored data: releases up to 0.10 record no Python, and one of them may have served last.
                is_comparable = definition.python == now.definition.python
                servers = [each for each in others if each.python and refusals.writer_has_hints and not is_comparable]
                self.changes[name] = Change(name, now, definition, has_served, now.narrowed_hints(definition), servers)
        self._refusals = refusals
        self._incomplete = incomplete
        self._later_fields = later_fields or {}
        self.undeclared: set[str] = set()
        """The fields that loaded records have, and that their class does not declare."""

    def _checking(self, change: Change) -> AbstractContextManager[None]:
        return self._refusals.checking(change.now.cls, change.has_served)

    def _refuse(self, change: Change, error: UnpicklingError) -> None:
        self._refusals.refuse(change.now.cls, error, change.has_served)

    def load(self, pickled: bytes, unpickle: Callable[[bytes], Loaded], served: type | None, choose: Chooser) -> Any:
        """Raise UnpicklingError if a value would be lost. The caller completes an instance of ``served``."""
        if not self.changes:
            return unpickle(pickled).value

        records = stored_records(pickled)
        stored = self._check_stored(records)
        loaded = self._unpickle(pickled, unpickle)
        parts = loaded.parts()
        completed = set()
        for position, (change, stored_record) in stored.items():
            record = parts[position]
            if type(record) is not change.now.cls:  # a __new__ or an allowed function has made something else
                continue
            checking = self._checking(change)
            with checking:
                check_state(stored_record.loaded_state(parts), change.now, change.written)
            names = list(stored_record.form().names)
            with checking:
                _check_loaded(record, change, names)
            if change.now.kind == "pydantic":
                with checking:
                    _check_private_leftovers(record, change, names)
                _complete_model(record, names, functools.partial(choose, change.name), self._refusals)
            if record is loaded.value and type(record) is served:
                continue
            if self._complete(record, change, names, choose):
                completed.add(id(record))
        if completed:
            _rehash(parts.values(), completed)
        if any(change.hints for change in self.changes.values()):
            real = {id(record): parts[position] for position, record in records.items()}
            for position, (change, stored_record) in stored.items():
                self._check_hints(parts[position], change, stored_record, real, loaded.value)
        return loaded.value

    def _check_hints(
        self, record: object, change: Change, stored: StoredRecord, real: Mapping[int, object], root: object
    ) -> None:
        """Refuse a value that only the old hint allows. ``real`` has the loaded objects by the ids of stand-ins."""
        if not change.hints or type(record) is not change.now.cls:
            return
        values = held_values(record)
        unconverted = named_values(stored.state)[1] if change.now.migrates else {}
        for name, (old, new) in change.hints.items():
            if name not in values:
                continue
            value, field = values[name], f"{change.now.name}.{name}"
            # A standby loads the object several times a second, which is too often to scan a table.
            scan = field, repr(old)
            if type(value) is Table and scan in self._refusals.scanned_tables:
                continue
            found = list(itertools.islice(misfits(value, old, new), 1))
            if not found and name in unconverted and not fits(value, new):  # The migration may convert it wrongly.
                has_fitted = fits(unconverted[name], old, False, lambda each: real.get(id(each), each))
                found = [value] if has_fitted else []
            # The __setstate__ of its owner may have replaced the record.
            if found and id(record) in reachable(root):
                error = changed_hint(field, found[0], old, new)
                self._refusals.refuse_hint(change.now.cls, name, error, change.has_served)
                continue
            if type(value) is Table and value:
                self._refusals.scanned_tables.add(scan)

    def _check_stored(self, records: Mapping[int, StoredRecord]) -> dict[int, tuple[Change, StoredRecord]]:
        """Return the records of changed classes, by their position in the pickle."""
        for each in self.changes.values():
            if "enum" in (each.now.kind, each.written.kind):
                with self._checking(each):
                    check_enum(each.now, each.written)
        found = {}
        for position, record in records.items():
            change = self.changes.get(record.class_name)
            if change is not None and change.now.kind != "enum":
                with self._checking(change):
                    check_form(record, change.now, change.written)
                found[position] = change, record
        return found

    def _unpickle(self, pickled: bytes, unpickle: Callable[[bytes], Loaded]) -> Loaded:
        try:
            return unpickle(pickled)
        except UnpicklingError:
            raise
        except Exception as error:
            classes = ", ".join(sorted(change.now.name for change in self.changes.values()))
            raise UnpicklingError(
                f"a stored record does not load as today's {classes} ({describe(error)}): "
                "keep the fields and the kind of class that the previous version had, or migrate it in __setstate__"
            ) from error

    def _complete(self, record: object, change: Change, stored_names: list[str], choose: Chooser) -> bool:
        """Set the fields that a record lacks, and report whether there are any."""
        now, written = change.now, change.written
        if now.is_positional:
            return False
        present = vars(record) if now.kind == "pydantic" else held_values(record)
        old = stored_names if written.layout is None else written.layout
        new = [name for name in now.layout if name not in present and name not in old]

        outdated = [name for name in stored_names if name not in old and self._may_be_leftover(change, name)]
        unmaintained = [name for name in now.layout if name in new or name in outdated]

        dropped = [name for name in old if name not in now.layout]
        kept = [name for name in dropped if name in present]
        with self._checking(change):
            check_rename(now.cls, dropped if change.has_old_migration else kept, unmaintained)
            if new and now.migrates and not change.has_served:
                check_spelling(now, stored_names, present, new)
        if now.fields and written.layout is not None:
            self.undeclared.update(f"{now.name}.{name}" for name in kept)

        extra = getattr(record, "__pydantic_extra__", None) or {}
        for name in new:
            if name in extra:
                object.__setattr__(record, name, extra.pop(name))
            elif default := now.defaults.get(name):
                object.__setattr__(record, name, choose(change.name, name, functools.partial(default, record)))
            elif self._is_required(change, name) and not hasattr(record, name):
                self._refuse(change, _lacks_default(now.cls, name))
        self._complete_attributes(record, change)
        return bool(new)

    def _may_be_leftover(self, change: Change, name: str) -> bool:
        """Report whether an attribute that its writer did not declare may be the field of a still earlier version.

        A migration that copies a field leaves such a value behind, and nothing keeps that up to date.
        """
        written = change.written
        had_migration = bool(written.code)
        was_computed = name in (written.assigned or ()) and not had_migration
        return not was_computed and name not in self._later_fields.get(change.name, ())

    def _complete_attributes(self, record: object, change: Change) -> None:
        """Complete and check the attributes that are not declared fields."""
        now, written = change.now, change.written
        if not now.fields and now.has_dict:
            # Stored data: an earlier release may have left the record without the attribute, so that it shares the
            # class's mutable value.
            for name, default in now.defaults.items():
                if name not in vars(record) and is_mutable(getattr(now.cls, name)):
                    vars(record)[name] = default(record)
        if written.assigned is not None:
            known = {*written.assigned, *(written.layout or ())}
            for name in now.required_attributes:
                if name not in known and not hasattr(record, name):
                    error = UnpicklingError(f"stored records lack {now.name}.{name}: set it in __setstate__")
                    self._refuse(change, error)

    def _is_required(self, change: Change, name: str) -> bool:
        if change.written.layout is None:  # the field may be an old one that is not always assigned
            return change.now.requires(name)
        return bool(change.now.fields) or change.now.cls not in self._incomplete


def _with_later_hints(written: Definition, now: RecordClass, versions: Sequence[Definition]) -> Definition:
    """Return the writer of an entry with the hints that its values are checked against.

    For a field that it had without a hint, that is the earliest recorded one, until today's class has been accepted.
    For a field that it lacked, it is the previous version's, until any version with today's hint has been accepted.
    """
    hints = dict(written.hints or {})
    for name, form in (now.definition.hints or {}).items():
        forms = [each.hints[name] for each in versions if each.hints and name in each.hints]
        alike = [each for each in versions if (each.hints or {}).get(name) == form]
        if any(name in (each.unfit or ()) for each in alike):
            hints.pop(name, None)
        elif forms and name in (written.layout or ()):
            if not any(now.may_be(each) for each in alike):
                hints.setdefault(name, forms[0])
        elif forms and not alike:
            hints.setdefault(name, forms[-1])
    return written._replace(hints=hints or None)


def _check_loaded(record: Any, change: Change, stored_names: list[str]) -> None:
    """Check what the form of a record cannot show, since the application's code decides it."""
    now, written = change.now, change.written
    if now.kind == "pydantic" and not hasattr(record, "__pydantic_fields_set__"):
        raise UnpicklingError(
            f'{now.name} is a pydantic model, whose stored fields are in state["__dict__"]: '
            "change them there, and end its __setstate__ with super().__setstate__(state)"
        )

    if now.migrates:
        present = held_values(record)
        declared = [name for name in stored_names if name in now.layout and name not in now.computed]
        dropped_before = {name for each in (written, *change.servers) for name in each.dropped or ()}
        lost = [name for name in declared if name not in present and name not in dropped_before]
        # An unchanged __setstate__ may drop a stored cache, but not everything.
        if lost and (change.has_new_migration or lost == declared):
            raise UnpicklingError(f"{now.name} loses its stored {lost[0]} when it is loaded: set it in __setstate__")

    if written.computed is not None and now.has_dict:
        for name in now.computed:
            if name not in written.computed and name in dict_of(record) and not _shows_stored_value(record, name):
                raise UnpicklingError(
                    f"the new property {now.name}.{name} hides a stored value: move or delete that in __setstate__"
                )


def _shows_stored_value(record: object, name: str) -> bool:
    try:
        return bool(getattr(record, name) == vars(record)[name])
    except Exception:  # noqa: BLE001 - the property reads something that the record lacks
        return False


def _check_private_leftovers(model: Any, change: Change, stored_names: list[str]) -> None:
    """Refuse a private attribute that the writer no longer maintained, if another one may have taken its place."""
    if change.written.kind != "pydantic":
        return
    declared, known = type(model).__private_attributes__, change.written.private_attributes
    present = getattr(model, "__pydantic_private__", None) or {}
    vanished = [name for name in known if name in present and name not in declared]
    leftovers = [name for name in declared if name in stored_names and name not in known]
    check_rename(type(model), vanished, leftovers)


def _complete_model(
    model: Any, stored_names: list[str], choose: Callable[[str, Callable[[], object]], object], refusals: Refusals
) -> None:
    """Give a pydantic model what its constructor would have added for private attributes and extra fields."""
    cls: Any = type(model)
    if cls.model_config.get("extra") == "allow" and model.__pydantic_extra__ is None:
        object.__setattr__(model, "__pydantic_extra__", {})

    declared = cls.__private_attributes__
    if not declared:
        return
    private = getattr(model, "__pydantic_private__", None)
    had_none = private is None
    private = private or {}
    object.__setattr__(model, "__pydantic_private__", private)
    for name in declared.keys() & vars(model).keys():  # an earlier kind of class has stored it
        private[name] = vars(model).pop(name)

    new = [name for name in declared if name not in private]
    with refusals.checking(cls):
        check_rename(cls, [name for name in private if name not in declared], new)
    for name in new:
        if default := examine(cls).private_defaults.get(name):
            private[name] = choose(name, functools.partial(default, model))
        elif had_none and stored_names:
            refusals.refuse(cls, _lacks_default(cls, name))


def _lacks_default(cls: type, name: str) -> UnpicklingError:
    return UnpicklingError(
        f"stored records lack {cls.__qualname__}.{name}: give it a default, or set it in __setstate__"
    )


def _rehash(parts: Collection[Any], completed: set[int]) -> None:
    """Repair the dicts and sets whose keys have gained fields."""
    for part in parts:
        if not isinstance(part, dict | set | frozenset):
            continue
        hashed_by_value = [key for key in part if not is_mutable(key)]
        if completed.isdisjoint(reachable(hashed_by_value)):
            continue
        if isinstance(part, frozenset):
            if not all(key in part for key in part):
                raise UnpicklingError("a new field changes the hash of records in a frozenset: set it in __setstate__")
            continue
        items: Any = dict(list(part.items())) if isinstance(part, dict) else list(part)  # a copy would keep the hashes
        part.clear()
        part.update(items)
