"""Reads what a pickle says about its records, without importing their classes or running any of their code."""

from __future__ import annotations

import functools
import io
import pickle
from typing import Any, ClassVar, NamedTuple

from ._pickling import Name


class Form(NamedTuple):
    """How the values of a record are stored, apart from those that go to its constructor."""

    style: str
    """One of "attributes", "slots", "pydantic", "list", "tuple" and "unknown"."""
    groups: tuple[tuple[str, ...], ...] = ()
    """The names in each of the dicts that the style has."""
    length: int = 0
    """The number of values, if they are stored by position."""

    @property
    def is_by_position(self) -> bool:
        return self.style in ("list", "tuple")

    @property
    def names(self) -> list[str]:
        return [name for group in self.groups for name in group]

    def state_of(self, values: dict[str, object]) -> object:
        """Return the state that a record with these values would have."""
        dicts = [{name: values[name] for name in group} for group in self.groups]
        match self.style:
            case "attributes":
                return dicts[0]
            case "slots":
                return dicts[0] or None, dicts[1]
            case "pydantic":
                return dict(zip(_PYDANTIC_DICTS, dicts, strict=True)) | {_PYDANTIC_FIELDS_SET: set()}
        return list(values.values()) if self.style == "list" else tuple(values.values())


_PYDANTIC_DICTS = "__dict__", "__pydantic_extra__", "__pydantic_private__"
_PYDANTIC_FIELDS_SET = "__pydantic_fields_set__"
_STRUCT_BY_KEYWORDS = "msgspec._utils", "rebuild"


class StoredRecord:
    """Takes the place of an object. A subclass takes the place of each class and function."""

    name: ClassVar[Name]
    arguments: tuple[Any, ...]
    is_called = False  # pickle has called the class, in place of only its __new__
    has_items = False
    state: Any = None

    def __new__(cls, *arguments: Any, **keywords: Any) -> Any:
        record = super().__new__(cls)
        record.arguments = (*arguments, *keywords.values())
        return record

    def __init__(self, *arguments: Any) -> None:
        self.is_called = True

    def __call__(self, *arguments: Any) -> StoredRecord:
        return self  # a pickle may call what it has got from getattr

    def __setstate__(self, state: Any) -> None:
        self.state = state

    def __setitem__(self, key: object, value: object) -> None:
        self.has_items = True

    def extend(self, items: object) -> None:
        self.has_items = True

    append = extend

    @property
    def class_name(self) -> Name:
        return self.arguments[0].name if self.name == _STRUCT_BY_KEYWORDS else self.name

    @property
    def keywords(self) -> list[str] | None:
        """The names of the fields of a Struct that has keyword-only fields."""
        return list(self.arguments[1]) if self.name == _STRUCT_BY_KEYWORDS else None

    def form(self) -> Form:
        state = {} if self.state is None else self.state
        if _has_names(state):
            if _PYDANTIC_FIELDS_SET in state:
                return Form("pydantic", tuple(tuple(state.get(name) or ()) for name in _PYDANTIC_DICTS))
            return Form("attributes", (tuple(state),))
        if type(state) is tuple and len(state) == 2:
            attributes, slots = state[0] or {}, state[1]
            if _has_names(attributes) and _has_names(slots) and slots:
                return Form("slots", (tuple(attributes), tuple(slots)))
        if type(state) in (list, tuple):
            return Form(type(state).__name__, length=len(state))
        return Form("unknown")


def _has_names(state: Any) -> bool:
    return type(state) is dict and all(type(key) is str for key in state)


@functools.cache
def _stand_in(module: str, name: str) -> type[StoredRecord]:
    return type(name, (StoredRecord,), {"name": (module, name)})


class _InertUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        return _stand_in(module, name)


def _memo(pickled: bytes) -> dict[int, Any]:
    unpickler = _InertUnpickler(io.BytesIO(pickled))
    unpickler.load()
    memo: dict[int, Any] = unpickler.memo.copy()
    return memo


def stored_records(pickled: bytes) -> dict[int, StoredRecord]:
    """Return the objects by their position in the memo, where a real load of the same bytes has them too."""
    return {position: part for position, part in _memo(pickled).items() if isinstance(part, StoredRecord)}


def stored_names(pickled: bytes) -> list[Name]:
    """Return the classes and functions that a pickle refers to."""
    parts = _memo(pickled).values()
    return [part.name for part in parts if isinstance(part, type) and issubclass(part, StoredRecord)]
