"""Decides whether today's class takes a stored record whole. What cannot be checked is refused."""

from __future__ import annotations

import enum
import functools
import inspect
import operator
from collections.abc import Collection
from pickle import UnpicklingError
from typing import Any

from .._storing._graph import slots
from ._classes import Definition, RecordClass, held_values
from ._refusals import ApparentRename
from ._stored import StoredRecord, named_values

_OTHER_KIND = "keep the class as it was, give the new one a new name, and convert the records in a method"


def check_form(record: StoredRecord, now: RecordClass, written: Definition) -> None:
    """Raise UnpicklingError if loading the record would drop a value, or give it to another field."""
    _check_construction(record, now, written)
    if now.migrates:
        _check_migration_by_position(record, now, written)
        return  # the result of its code is checked after the load

    if now.is_positional:
        return  # its constructor has got all fields

    form = record.form()
    if form.is_by_position and not hasattr(now.cls, "__setstate__") and not now.chooses_state:
        raise _other_kind(now)
    if form.is_by_position and now.fields:
        _check_positions(now, written.layout, form.length)
    elif form.style != "pydantic" and not now.has_dict and not now.chooses_state:
        _check_kept(now, [name for name in form.names if name not in slots(now.cls)])


def _check_migration_by_position(record: StoredRecord, now: RecordClass, written: Definition) -> None:
    """Refuse reordered fields, which a ``__setstate__`` cannot detect if the number of values is unchanged."""
    if now.fields and not now.chooses_state and written.layout:
        form = record.form()
        if form.is_by_position and form.length == len(now.layout):
            _check_unmoved(now, written.layout[: form.length])


def _check_construction(record: StoredRecord, now: RecordClass, written: Definition) -> None:
    """Check the values that pickle passes to the constructor, and the items of a container."""
    if now.is_positional:
        was_same_kind = record.is_called == (now.kind == "Struct") and (record.arguments or record.state is None)
        if not was_same_kind:
            raise _other_kind(now)
        if record.keywords is None:
            _check_positions(now, written.layout, len(record.arguments))
        else:
            _check_kept(now, record.keywords)
        return

    if (record.arguments or record.is_called) and not now.is_constructed:
        raise _other_kind(now)
    has_unnamed_values = bool(record.arguments) or record.has_items
    if has_unnamed_values and written.kind not in (None, now.kind):
        raise _other_kind(now)
    if record.arguments and written.arguments and now.definition.arguments:
        stored = written.arguments[: len(record.arguments)]
        if stored != now.definition.arguments[: len(stored)]:
            raise UnpicklingError(
                f"{now.name} is stored as the arguments {', '.join(stored)} of its constructor: "
                "keep their names and their order, and add others at the end"
            )


def _check_positions(now: RecordClass, layout: list[str] | None, count: int) -> None:
    if layout is None:  # Stored data: releases 0.3 and 0.4 did not record the names of these fields.
        if count != len(now.layout):
            raise UnpicklingError(
                f"{now.name} has {len(now.layout)} fields, and an earlier release has stored {count} without their "
                "names: first run the previous version of the class with this package, and let it commit a call"
            )
        return

    names = layout[:count]
    _check_unmoved(now, names)
    _check_kept(now, names)


def _check_unmoved(now: RecordClass, names: list[str]) -> None:
    for position, name in enumerate(names):
        if name in now.layout and now.layout.index(name) != position:
            raise UnpicklingError(f"{now.name} is stored by position, and {name} has moved: add fields at the end")


def _check_kept(now: RecordClass, names: Collection[str]) -> None:
    for name in names:
        if name not in now.layout:
            raise UnpicklingError(_would_drop(now, name))


def check_state(state: Any, now: RecordClass, written: Definition) -> None:
    """Let the class read the real state of a record, and look for each value under its name.

    The loaded record cannot show this, since the ``__setstate__`` of an object that holds it may have changed it.
    """
    is_unchanged = (written.layout, written.kind, written.form) == (now.layout, now.kind, now.definition.form)
    if is_unchanged or now.migrates or now.is_positional:
        return

    style, values = named_values(state)
    if style == "unknown":
        if not now.fields:  # a library reads its own state, as for a subclass of Random
            return
        if type(state) not in (list, tuple):
            raise _other_kind(now)
        values = dict(zip(now.layout, state, strict=False))
    if not values or _fills_only_dict(now, style):
        return

    record = now.empty_record()
    _set_state(record, state)
    loaded = held_values(record)
    if any(name not in loaded or loaded[name] is not value for name, value in values.items()):
        raise _other_kind(now)


def _fills_only_dict(now: RecordClass, style: str) -> bool:
    """Report whether loading only fills the ``__dict__``. This usual case needs no trial load."""
    has_python_setstate = inspect.isfunction(getattr(now.cls, "__setstate__", None))
    return style == "attributes" and now.has_dict and not has_python_setstate and not slots(now.cls)


def _set_state(record: Any, state: Any) -> None:
    """Do what pickle does with the state of a record."""
    if hasattr(type(record), "__setstate__"):
        record.__setstate__(state)
        return
    attributes, slot_values = state if isinstance(state, tuple) and len(state) == 2 else (state, {})
    if attributes:
        vars(record).update(attributes)
    for name, value in slot_values.items():
        object.__setattr__(record, name, value)


def _would_drop(now: RecordClass, name: str) -> str:
    if now.is_positional:
        return f"this version would drop {now.name}.{name}: declare that field, or {_OTHER_KIND}"
    return f"this version would drop {now.name}.{name}: declare that field, or migrate it in __setstate__"


def _other_kind(now: RecordClass) -> UnpicklingError:
    return UnpicklingError(
        f"{now.name} has become a kind of class that does not read its stored records, as when slots, frozen or "
        f"the library changes: {_OTHER_KIND}"
    )


def check_enum(now: RecordClass, written: Definition) -> None:
    """Refuse an enum whose members have changed their values, since members are stored by value."""
    old = written.layout or []
    was_enum = written.kind in (None, "enum") and all("=" in member for member in old)
    if now.kind != "enum" or not was_enum:
        raise _other_kind(now)
    before = dict(member.split("=", 1) for member in old)
    today = dict(member.split("=", 1) for member in now.layout)
    for name, value in before.items():
        if today.get(name, value) != value and not _adopt_negative_flag(now.cls, name, value):
            raise UnpicklingError(f"{now.name}.{name} is stored as {value}, but is {today[name]}: keep its value")


def _adopt_negative_flag(cls: Any, name: str, stored: str) -> bool:
    """Let the negative value of a flag load as its member again, and report whether it stands for the same bits.

    Stored data: before Python 3.15, a member such as ``ALL = -1`` kept its negative value.
    """
    if not issubclass(cls, enum.Flag) or not stored.startswith("-"):
        return False
    member, value = cls[name], int(stored)
    all_bits = functools.reduce(operator.or_, (each.value for each in cls.__members__.values()))
    if value & all_bits != member.value:
        return False
    cls._value2member_map_[value] = member
    return True


def check_rename(cls: type, vanished: Collection[str], appeared: Collection[str]) -> None:
    """Refuse what may be a renamed attribute, which would start empty."""
    if vanished and appeared:
        raise ApparentRename(
            f"the stored {cls.__qualname__} has {', '.join(vanished)}, and this version has {', '.join(appeared)} "
            "instead: move the data to its new name in __setstate__, or delete it there"
        )


def check_spelling(now: RecordClass, stored: Collection[str], loaded: Collection[str], unset: Collection[str]) -> None:
    """Refuse a migration that has moved a value to a name that nothing reads, while a new field gets its default."""
    removed = [name for name in stored if name not in loaded and name not in now.layout]
    created = [name for name in loaded if name not in stored and name not in now.known_names]
    if removed and created and unset:
        raise UnpicklingError(
            f"the __setstate__ of {now.name} removes {', '.join(removed)} and creates {', '.join(created)}, which the "
            f"class does not declare, but it does not set {', '.join(unset)}: correct the name, or set that field too"
        )
