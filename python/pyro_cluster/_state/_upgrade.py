"""Records that another version of their class has saved: new fields get defaults, and losses are refused."""

from __future__ import annotations

import dataclasses
import dis
import enum
import functools
import sys
from collections.abc import Callable, Collection, Mapping
from datetime import timedelta
from decimal import Decimal
from pickle import UnpicklingError
from typing import Any

from ._graph import attributes, is_mutable, reachable, slots

_Default = Callable[[Any], object] | None  # makes the value of a field for a record
Chooser = Callable[[type, str, Callable[[], object]], object]
"""Returns the value of a new field of a class, given a function that makes its default."""


def _make(cls: type, name: str, default: Callable[[], object]) -> object:
    return default()


class _NoRecord:
    def __getattribute__(self, name: str) -> Any:
        raise LookupError("the default depends on the record")


def new_defaults(cls: type, old: list[str]) -> dict[str, Callable[[], object]]:
    """Return how to make the defaults of the fields that a class has gained. Those that need a record raise."""
    fields = _fields(cls).items()
    if issubclass(cls, tuple):  # its constructor applies them
        constants = getattr(cls, "_field_defaults", {})
        return {name: functools.partial(constants.get, name) for name in constants if name not in old}
    return {name: functools.partial(default, _NoRecord()) for name, default in fields if default and name not in old}


@functools.cache
def layout(cls: Any) -> list[str]:
    """Return what a state records of a class: its fields, its enum members, or what its ``__init__`` assigns."""
    if issubclass(cls, enum.Enum):
        return [f"{name}={_stable_repr(each.value)}" for name, each in cls.__members__.items()]
    if _fields(cls) or cls.__reduce__ is not object.__reduce__:
        return list(_fields(cls))
    codes = (getattr(vars(base).get("__init__"), "__code__", None) for base in cls.__mro__)
    steps = (step for code in codes if code for step in dis.get_instructions(code))
    return sorted({step.argval for step in steps if step.opname == "STORE_ATTR"})


def has_fields(cls: type) -> bool:
    return bool(_fields(cls))


def _stable_repr(value: object) -> str:
    """Return nothing for a value whose repr may differ between processes."""
    if type(value) is tuple:
        return f"({', '.join(map(_stable_repr, value))})"
    return repr(value) if isinstance(value, int | str | bytes | float | Decimal | timedelta | None) else ""


@functools.cache
def _fields(cls: Any) -> dict[str, _Default]:
    """Return the fields that a class declares, in order, with their defaults."""
    if dataclasses.is_dataclass(cls):
        return {field.name: _dataclass_default(field) for field in dataclasses.fields(cls)}
    if hasattr(cls, "__attrs_attrs__"):
        return {field.name: _attrs_default(field) for field in cls.__attrs_attrs__}
    if hasattr(cls, "__pydantic_validator__"):
        return {name: _pydantic_default(field) for name, field in cls.model_fields.items()}
    if issubclass(cls, tuple):
        return dict.fromkeys(getattr(cls, "_fields", ()))
    if cls.__reduce__ is object.__reduce__ and not hasattr(cls, "__setstate__"):
        return dict.fromkeys(slots(cls))
    return {}


def _dataclass_default(field: Any) -> _Default:
    if field.default_factory is not dataclasses.MISSING:
        return lambda _: field.default_factory()
    if hasattr(field.default, "is_required"):  # pydantic's Field() in its dataclasses
        return _pydantic_default(field.default)
    return None if field.default is dataclasses.MISSING else lambda _: field.default


def _attrs_default(field: Any) -> _Default:
    attr, default = sys.modules["attr"], field.default
    convert = field.converter if callable(field.converter) else lambda value: value
    if isinstance(default, attr.Factory):
        return lambda record: convert(default.factory(record) if default.takes_self else default.factory())
    return None if default is attr.NOTHING else lambda _: convert(default)


def _pydantic_default(field: Any) -> _Default:
    if getattr(field, "default_factory_takes_validated_data", False):
        return lambda record: field.default_factory(attributes(record))
    return None if field.is_required() else lambda _: field.get_default(call_default_factory=True)


def upgrade(root: object, written: Mapping[type, list[str] | None], choose: Chooser = _make) -> None:
    """Give the records below ``root`` the defaults of new fields. Raise UnpicklingError if data would be lost.

    ``written`` has the layout that each class had where the state was saved, or None if that is unknown.
    """
    changed = {cls: old for cls, old in written.items() if layout(cls) and old != layout(cls)}
    for cls, old in changed.items():
        (_check_enum if issubclass(cls, enum.Enum) else _check_layout)(cls, old or [])
    parts = list(reachable(root).values()) if changed else []
    records = (each for each in parts if type(each) in changed and not isinstance(each, tuple | enum.Enum))
    completed = {
        id(record) for record in records if record is not root and _complete(record, changed[type(record)], choose)
    }
    for part in parts if completed else ():
        if isinstance(part, dict | set | frozenset):
            keys = [key for key in part if not is_mutable(key)]  # the others hash by identity
            if not completed.isdisjoint(reachable(keys)):
                _rehash(part)


def _rehash(table: Any) -> None:
    """Repair a dict or set whose keys have gained fields."""
    if not isinstance(table, frozenset):
        items = dict(list(table.items())) if isinstance(table, dict) else list(table)  # a copy would keep the hashes
        table.clear()
        table.update(items)
    elif not all(key in table for key in table):
        raise UnpicklingError("a new field changes the hash of records in a frozenset: set it in __setstate__")


def _check_enum(cls: Any, old: list[str]) -> None:
    """Members are stored by value, so an inserted one must not renumber the others."""
    before, now = (dict(member.split("=", 1) for member in members) for members in (old, layout(cls)))
    for name, value in before.items():
        if now.get(name, value) != value:
            raise UnpicklingError(f"{cls.__qualname__}.{name} is stored as {value}, but is {now[name]}: keep its value")


def _check_layout(cls: Any, old: list[str]) -> None:
    """Refuse what the code that libraries generate would load without an error, but wrongly."""
    new = layout(cls)
    loader = getattr(getattr(cls, "__setstate__", None), "__module__", None)
    by_position = loader == "dataclasses" or issubclass(cls, tuple)
    if by_position and (moved := [name for name in old if name in new and old.index(name) != new.index(name)]):
        raise UnpicklingError(
            f"{cls.__qualname__} is stored by position, and {moved[0]} has moved: add fields at the end"
        )
    if (by_position or loader == "attr._make") and (lost := [name for name in old if name not in new]):
        raise UnpicklingError(
            f"this version would drop {cls.__qualname__}.{lost[0]}: declare that field, or migrate it in __setstate__"
        )


def _complete(record: object, old: list[str] | None, choose: Chooser) -> bool:
    """Set the fields that a record lacks, and report whether there are any."""
    cls: Any = type(record)
    declared, present = layout(cls), attributes(record)
    new = [name for name in declared if name not in present and name not in (old or ())]
    check_rename(cls, [name for name in old or () if name in present and name not in declared], new)
    for name in new if _fields(cls) else ():
        if default := _fields(cls)[name]:
            object.__setattr__(record, name, choose(cls, name, functools.partial(default, record)))
        elif old is not None and not hasattr(record, name):
            raise UnpicklingError(
                f"stored records lack {cls.__qualname__}.{name}: give it a default, or set it in __setstate__"
            )
    return bool(new)


def check_rename(cls: type, vanished: Collection[str], appeared: Collection[str]) -> None:
    """Refuse what may be a renamed attribute, which would start empty."""
    if vanished and appeared:
        raise UnpicklingError(
            f"the stored {cls.__qualname__} has {', '.join(vanished)}, and this version has {', '.join(appeared)} "
            "instead: move the data to its new name in __setstate__, or delete it there"
        )
