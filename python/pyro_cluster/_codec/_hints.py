"""Converts between the values that a type hint describes and the plain data of one serializer."""

from __future__ import annotations

import functools
import json
from typing import Any

import msgspec

from .._errors import SerializeError
from . import _pydantic, _values
from ._notes import Noted, Notes
from ._packed import Packed, expand
from ._shapes import _http, _plain
from ._shapes._leaves import Leaf, is_duration
from ._shapes._one_pass import OnePass
from ._shapes._records import Record
from ._shapes._resolve import shape_of
from ._shapes._shape import Mismatch, Reading, Shape, Writing, unwrapped
from ._values import JSON, SERPENT

SCALARS = _plain.SCALARS


class Hint:
    """A supported type hint. ``name`` begins the path in its errors, all of which are TypeErrors."""

    def __init__(self, hint: Any, name: str) -> None:
        self._name = name
        try:
            self._shape = shape = shape_of(hint)
        except TypeError as error:
            raise TypeError(f"{name} has an unsupported type hint: {error}") from None
        self.scalar = shape.scalar if isinstance(shape, Leaf) else None
        """The type of the values that need no conversion, if there is one."""
        self.sends_scalars_as_they_are = not shape.has_serializers and not shape.needs_rehearsal
        self._has_durations = any(map(is_duration, shape.reachable))
        self._one_pass = OnePass.of(hint, shape)

    @staticmethod
    def of(hint: Any, name: str) -> Hint:
        try:
            hash(hint)
        except TypeError:
            return Hint(hint, name)
        return _cached(hint, name)

    def pack(self, value: object, is_result: bool = False) -> Packed | None:
        """Return a value as a part of a packed message, if that can be done in one pass."""
        return self._one_pass.pack(value, is_result) if self._one_pass else None

    def dump(self, value: object, serializer_id: int, is_result: bool = False, is_argument: bool = False) -> Any:
        """Return the plain data of a result, of an argument, or else of an event."""
        if type(value) in SCALARS and self.sends_scalars_as_they_are:
            return value
        try:
            data = self._one_pass.dump(value, is_result) if self._one_pass else None
            if data is None:
                data = self._shape.dump(value, Writing(for_json=serializer_id == JSON, cuts=is_result))
            data = self._for_serializer(data, serializer_id)
            if self._shape.needs_rehearsal:
                self._rehearse(value, data, serializer_id, is_argument)
        except Mismatch as error:
            raise self._explain(error) from None
        except RecursionError:
            raise TypeError(f"{self._name}: the value contains itself, or is nested too deeply") from None
        return data

    def _for_serializer(self, data: Any, serializer_id: int) -> Any:
        if serializer_id == SERPENT and not self._has_durations:  # it writes seconds for those within Any
            return data
        try:
            data = _plain.in_lists_and_seconds(data)
            return _plain.in_json_forms(data) if serializer_id == JSON else data
        except ValueError as error:
            raise Mismatch(str(error)) from None

    def _rehearse(self, value: object, data: Any, serializer_id: int, is_argument: bool) -> None:
        """Load the data as the receiver will, which is the only way to know what pydantic makes of a union."""
        reading = Reading(is_argument=is_argument, is_rehearsal=True)
        if serializer_id == JSON:
            data = _values.load_plain(JSON, json.dumps(data).encode())
        if is_argument and (unset := self.unset_fields(value)):
            _pydantic.note_unset(self._shape, data, unset, reading.notes.add_unset)
        try:
            arrived = self._shape.load(data, reading)
        except Exception:  # noqa: BLE001 - the receiver says what is wrong, and a validator may work only there
            return
        _pydantic.check_arrival(self._shape, value, arrived)

    def load(self, data: object, notes: Notes | None = None, is_argument: bool = True, unset: Any = None) -> Any:
        """``unset`` is what unset_fields() has returned at the sender."""
        if type(data) is self.scalar:
            return data
        if type(data) is Packed:
            value = self._one_pass.unpack(data) if self._one_pass else msgspec.NODEFAULT
            if value is not msgspec.NODEFAULT:
                return value
            data = expand(data)
        reading = Reading(notes or Notes(), is_argument)
        try:
            if reading.notes.has_digits:
                data = _http.with_digits(self._shape, data, reading.notes)
            value = self._one_pass.load(data) if self._one_pass else msgspec.NODEFAULT
            return self._load(data, reading, unset) if value is msgspec.NODEFAULT else value
        except Mismatch as error:
            raise self._explain(error) from None
        except RecursionError:
            raise TypeError(f"{self._name}: the value is nested too deeply") from None

    def _load(self, data: object, reading: Reading, unset: Any) -> Any:
        rest = unset and _pydantic.note_unset(self._shape, data, unset, reading.notes.add_unset)
        value = self._shape.load(data, reading)
        if rest:
            _pydantic.mark_unset(self._shape, value, rest)
        return value

    def read(self, received: object, context: str) -> Any:
        """Like load, for a result or an event."""
        data, notes = received if type(received) is Noted else (received, None)
        try:
            return self.load(data, notes, is_argument=False)
        except Exception as error:  # also those of __post_init__
            raise SerializeError(f"{context}: {error}") from error

    def from_parameter(self, given: object, notes: Notes) -> Any:
        """Return the plain data that a parameter of a URL or a form stands for."""
        return _http.from_parameter(self._shape, given, notes)

    def unset_fields(self, value: object) -> Any:
        try:
            return _pydantic.unset_fields(self._shape, value)
        except Mismatch as error:
            raise self._explain(error) from None

    def wants_a_record(self) -> bool:
        return unwrapped(self._shape).is_record

    def describes(self, value: object) -> bool:
        """Report whether the hint says something about a value, and would not cut it down."""
        return type(self._shape) is not Shape and self._shape.holds(value) and not _is_cut(self._shape, value)

    def is_foreign(self, value: object) -> bool:
        """Report whether the value is a record, and of none of the hint's classes."""
        is_for_records = any(shape.is_record and shape.wire == (dict,) for shape in self._shape.reachable)
        return is_for_records and _plain.is_record_class(type(value)) and not self._shape.holds(value)

    def _explain(self, error: Mismatch) -> TypeError:
        return TypeError(f"{self._name}{error.path}: {error.reason}")


def _is_cut(shape: Shape, value: object) -> bool:
    if isinstance(shape, Record) and type(value) not in (shape.cls, shape.origin, dict):
        return True
    return any(_is_cut(part, item) for _, part, item in shape.parts(value) if part.has_records)


_cached = functools.lru_cache(maxsize=256)(Hint)
