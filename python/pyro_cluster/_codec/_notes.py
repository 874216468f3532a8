"""What a message says about its plain data, beyond the data itself."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, NamedTuple

from . import _annotations

NAMELESS = "?"
"""The class name of a model whose serializer has written its state without that name."""

_ABOUT_VALUES = (
    _annotations.UNSET_FIELDS,
    _annotations.TEXT_ARGUMENTS,
    _annotations.EMPTY_ARGUMENTS,
    _annotations.DIGITS,
    _annotations.SHOWN_RESULT,
)


def take_annotations(annotations: dict[str, bytes]) -> dict[str, bytes]:
    """Remove and return the annotations that describe a request's values.

    Otherwise an interceptor could clear them, or a stock proxy could forward them.
    """
    return {key: bytes(annotations.pop(key)) for key in _ABOUT_VALUES if key in annotations}


class Notes:
    """Facts about dicts and floats within parsed data. They stand beside the data, so that it stays plain.

    Each fact is keyed by the id() of its object, and keeps the object alive so that the id is not reused.
    """

    __slots__ = (
        "_class_names",
        "_digits",
        "_unset",
        "annotations",
        "has_texts",
        "is_as_parsed",
        "is_from_package",
        "is_json",
        "lacks_tuples",
        "may_have_instances",
    )

    def __init__(self, annotations: dict[str, bytes] | None = None) -> None:
        self.annotations = annotations or {}
        self._class_names: dict[int, tuple[object, str]] = {}
        self._unset: dict[int, tuple[object, frozenset[str]]] = {}
        self._digits: dict[int, tuple[object, str]] = {}

        # Only a class without a decorator needs the rest.
        self.is_from_package = True
        """Whether the sender is a client of this package, which also reads the result."""
        self.has_texts = False
        """Whether the sender may have written bytes or floats as text."""
        self.is_json = False
        """Whether the keys of all dicts have become text."""
        self.lacks_tuples = False
        """Whether a list may stand for a tuple or a set, as in JSON or from Go."""
        self.is_as_parsed = False
        """Whether the data still has the serializer's own forms, such as a dict for bytes."""
        self.may_have_instances = False
        """Whether some dict may have the key ``__class__``."""

    @property
    def has_records(self) -> bool:
        return bool(self._class_names or self._unset)

    @property
    def has_unset_fields(self) -> bool:
        return bool(self._unset)

    @property
    def has_class_names(self) -> bool:
        return bool(self._class_names)

    @property
    def has_digits(self) -> bool:
        return bool(self._digits)

    def is_from_gateway_for(self, member: str) -> bool:
        """The name counts, since a stock server copies the gateway's annotations to the calls that it makes."""
        return self.annotations.get(_annotations.SHOWN_RESULT) == member.encode()

    def empty_arguments(self, member: str) -> list[str]:
        names = self.annotations.get(_annotations.EMPTY_ARGUMENTS)
        return json.loads(names) if names and self.is_from_gateway_for(member) else []

    def add_class_name(self, data: object, name: str) -> None:
        self._class_names[id(data)] = data, name

    def class_name(self, data: object) -> str:
        """Return the name of the class whose instance a sender without hints has written as this dict, or ""."""
        return self._class_names.get(id(data), (data, ""))[1]

    def add_unset(self, data: object, names: Iterable[str]) -> None:
        """Record which fields a sender calls unset. For the gateway's callers, each field that they send is set."""
        is_from_gateway = _annotations.SHOWN_RESULT in self.annotations
        if not is_from_gateway:
            self._unset[id(data)] = data, frozenset(names)

    def unset(self, data: object) -> frozenset[str] | None:
        """Return the fields that were unset in the model that this dict stands for, if the sender has said so."""
        return self._unset.get(id(data), (data, None))[1]

    def parse_float(self, text: str) -> float:
        """Read a number of JSON, and keep its text for a Decimal unless the float has the same digits."""
        number = float(text)
        if repr(number) != text:
            self.add_digits(number, text)
        return number

    def add_digits(self, number: float, text: str) -> None:
        self._digits[id(number)] = number, text

    def digits(self, data: object) -> str:
        return self._digits.get(id(data), (data, ""))[1]


class Noted(NamedTuple):
    """A result or an event for a receiver with hints."""

    data: Any
    notes: Notes
