"""Converts between the values that a type hint describes and the plain data of one serializer."""

from __future__ import annotations

import contextlib
import functools
import json
from typing import Any

import msgspec

from .._errors import InvalidArgument, SerializeError
from . import _pydantic, _values
from ._notes import Noted, Notes
from ._packed import Packed, expand
from ._shapes import _http, _plain
from ._shapes._containers import Row
from ._shapes._large_arrays import pack_array, unpack_array
from ._shapes._leaves import Array, Leaf, is_duration, is_leaf_of
from ._shapes._markers import Marked
from ._shapes._one_pass import OnePass
from ._shapes._paths import WindowsPaths
from ._shapes._plain import SCALARS
from ._shapes._records import Record
from ._shapes._resolve import shape_of
from ._shapes._shape import MAX_FAULTS, Mismatch, Reading, Role, Shape, Writing, unwrapped
from ._shapes._unions import leaves_of_union
from ._values import JSON, SERPENT


class Hint:
    """A supported type hint. ``name`` begins the path in its errors, all of which are InvalidArguments.

    ``default`` is the parameter's marker, if any. A hint ``for_http`` writes the results that the gateway shows.
    One that ``is_lenient`` takes None, a number or a bool for any built-in scalar.
    """

    travels_by_pyros_rules = False
    """Whether a result is to be decoded as if there were no hint, before read() gets it."""
    reads_all_as_it_is = False
    """Whether read() changes no result, unless that came in JSON."""

    def __init__(
        self, hint: Any, name: str, default: object = None, for_http: bool = False, is_lenient: bool = False
    ) -> None:
        self._name, self._for_http, self._is_lenient = name, for_http, is_lenient
        try:
            shape, self.is_left_to_pydantic = shape_of(hint, _pydantic, for_http)
            if not for_http:
                _pydantic.check_validators(shape)
        except TypeError as error:
            raise TypeError(f"{name} has an unsupported type hint: {error}") from error.__cause__
        _pydantic.choose_result_validators(shape)
        self.marked = None if default is None else Marked(shape, default, _pydantic.with_constraints)
        self._shape = shape = self.marked.inner if self.marked else shape
        self.scalar = shape.scalar if isinstance(shape, Leaf) else None
        """The type of the values that need no conversion, if there is one."""
        self.passing = frozenset[type]([self.scalar] if self.scalar else [])
        """The types of the received data that load() returns as it is."""
        self.sends_scalars_as_they_are = shape.keeps_scalars and not shape.needs_trial_validation
        self.returns_scalars_as_they_are = self.sends_scalars_as_they_are and not shape.has_result_validators
        self._has_durations = any(map(is_duration, shape.reachable))
        self._takes_aliases = _pydantic.takes_aliases(shape)
        self._one_pass = OnePass.of(hint, shape)
        self._is_array = type(shape) is Array
        self.reads_back = shape.may_change and not for_http  # An HTTP caller makes no classes, and gets masks.

    @staticmethod
    def of(hint: Any, name: str) -> Hint:
        try:
            hash(hint)
        except TypeError:
            return Hint(hint, name)
        return _cached(hint, name)

    def pack(self, value: object, is_result: bool = False) -> Packed | None:
        """Return a value as a part of a packed message, if that can be done in one pass."""
        if self._is_array:
            return pack_array(value)
        if not self._one_pass:
            return None
        packed = self._one_pass.pack(value, is_result)
        needs_a_closer_look = packed and self.reads_back and not self._one_pass.survives(packed)
        return None if needs_a_closer_look else packed

    def dump(self, value: object, serializer_id: int, role: Role = Role.EVENT, subject: str = "") -> Any:
        """Return the plain data of a value. ``subject`` begins the error for a value that would change."""
        keeps_scalars = self.returns_scalars_as_they_are if role is Role.RESULT else self.sends_scalars_as_they_are
        if keeps_scalars and type(value) in SCALARS:
            return value
        writing = self._writing(serializer_id, role is Role.RESULT)
        paths = WindowsPaths() if self._shape.has_paths else None
        try:
            data = self._dump(value, serializer_id, writing, paths)
            if self.reads_back or self._may_arrive_as_another_class(data, serializer_id):
                reading = Reading(role=role, coerce=_pydantic.converted, is_trial=True, is_lenient=self._is_lenient)
                if changed := self._read_back(value, data, serializer_id, writing, reading):
                    faults = [{"path": self._name + path, "reason": _pydantic.CHANGED} for path in changed[:MAX_FAULTS]]
                    raise InvalidArgument(f"{subject}{faults[0]['path']}: {_pydantic.CHANGED}", faults)
            if paths:  # The trial comes first, since it would take the slashes for a change of the value.
                data = paths.with_slashes(self._shape, data)
        except Mismatch as error:
            raise self._explain(error) from None
        except RecursionError:
            raise self._explain(Mismatch("the value contains itself, or is nested too deeply")) from None
        return data

    def _writing(self, serializer_id: int, is_result: bool) -> Writing:
        return Writing(
            _pydantic.DUMPER,
            for_json=serializer_id == JSON,
            drops_unhinted_fields=is_result,
            is_result=is_result,
            # A validator may expect the text of a Decimal, which it has always got.
            converts_numbers=is_result and not self._shape.has_code,
            collected={},
            converted={},
        )

    def _dump(self, value: object, serializer_id: int, writing: Writing, paths: WindowsPaths | None = None) -> Any:
        data = self._one_pass.dump(value, writing.is_result, _pydantic.DUMPER) if self._one_pass else None
        if data is None:
            token = _plain.FOR_HTTP.set(self._for_http)
            try:
                data = paths.dump(self._shape, value, writing) if paths else self._shape.dump(value, writing)
            finally:
                _plain.FOR_HTTP.reset(token)
            if self._takes_aliases and writing.is_result:
                data = _pydantic.with_given_keys(self._shape, value, data, writing)
        return self._for_serializer(data, serializer_id)

    def _may_arrive_as_another_class(self, data: object, serializer_id: int) -> bool:
        if self._for_http or not self._shape.needs_trial_validation:  # an HTTP caller makes no classes
            return False
        # JSON will still turn the keys into strings, so the data is not what will arrive.
        return serializer_id == JSON or _pydantic.may_arrive_as_another_class(self._shape, data)

    def _for_serializer(self, data: Any, serializer_id: int) -> Any:
        # serpent itself writes a duration under an Any hint as seconds.
        if serializer_id == SERPENT and not self._has_durations:
            return data
        try:
            data = _plain.in_lists_and_seconds(data)
            return _plain.in_json_forms(data) if serializer_id == JSON else data
        except ValueError as error:
            raise Mismatch(str(error)) from None

    def _read_back(self, value: object, data: Any, serializer_id: int, writing: Writing, reading: Reading) -> list[str]:
        """Load the data as the receiver will, and return the paths at which application code changes the value.

        Raise Mismatch if the value of a union arrives as another class of record, or loses data.
        """
        unset = self.unset_fields(value) if reading.role is Role.ARGUMENT else None
        try:
            is_json = serializer_id == JSON
            copy = _values.load_plain(JSON, json.dumps(data).encode()) if is_json else _pydantic.detached(data)
            arrived = self._load(copy, reading, unset)
        except Exception:  # noqa: BLE001 - the receiver says what is wrong, and a validator may work only there
            return []
        _pydantic.check_arrival(self._shape, value, arrived)
        if not self.reads_back:
            return []
        with contextlib.suppress(Exception):  # It only saves the comparison of each field, which takes much longer.
            if not self._shape.has_custom_dumps and self._dump(arrived, serializer_id, writing) == data:
                return []
        try:
            return _pydantic.changed_paths(self._shape, value, arrived, writing, reading)
        except Exception:  # noqa: BLE001 - comparing runs the application's properties
            return []

    def load(self, data: object, notes: Notes | None = None, role: Role = Role.ARGUMENT, unset: Any = None) -> Any:
        """Convert received data to the hinted type. ``unset`` is the sender's result of unset_fields()."""
        if type(data) is self.scalar:
            return data
        if type(data) is Packed:
            value = self._one_pass.unpack(data) if self._one_pass else msgspec.NODEFAULT
            if value is not msgspec.NODEFAULT:
                return value
            data = unpack_array(data) if self._is_array else expand(data)
        reading = Reading(notes or Notes(), role, _pydantic.converted, is_lenient=self._is_lenient)
        try:
            if reading.notes.has_digits:
                data = _http.with_digits(self._shape, data, reading.notes)
            value = self._one_pass.load(data) if self._one_pass else msgspec.NODEFAULT
            return self._load(data, reading, unset) if value is msgspec.NODEFAULT else value
        except Mismatch as error:
            raise self._explain(error) from None
        except RecursionError:
            raise self._explain(Mismatch("the value is nested too deeply")) from None

    def _load(self, data: object, reading: Reading, unset: Any) -> Any:
        rest = unset and _pydantic.note_unset(self._shape, data, unset, reading.notes.add_unset)
        value = self._shape.load(data, reading)
        if rest:
            _pydantic.mark_unset(self._shape, value, rest)
        return value

    def read(self, received: object, context: str, role: Role = Role.EVENT) -> Any:
        """Like load, for a result or an event."""
        data, notes = received if type(received) is Noted else (received, None)
        try:
            return self.load(data, notes, role)
        except Exception as error:  # This includes the errors of __post_init__.
            raise SerializeError(f"{context}: {error}") from error

    def default(self) -> Any:
        """Return the default that the marker of a parameter has."""
        assert self.marked
        try:
            return self.marked.default()
        except Mismatch as error:
            raise self._explain(error) from None

    def from_parameter(self, given: object, notes: Notes) -> Any:
        """Return the plain data that a parameter of a URL or a form stands for."""
        return _http.from_parameter(self._shape, given, notes)

    def unset_fields(self, value: object) -> Any:
        try:
            return _pydantic.unset_fields(self._shape, value)
        except Mismatch as error:
            raise self._explain(error) from None

    @property
    def makes_classes(self) -> bool:
        """Whether some value arrives as another class than its data has, as a Decimal does."""
        leaves = [each for each in self._shape.reachable if isinstance(each, Leaf)]
        return self._shape.has_records or any(each.cls not in (*each.wire, object) for each in leaves)

    def takes_empty_text(self) -> bool:
        """Report whether the hint is ``str``, without a constraint that would refuse the empty field of a form."""
        with contextlib.suppress(InvalidArgument):
            if any(is_leaf_of(each, str) for each in leaves_of_union(self._shape)):
                self.load("")
                return True
        return False

    def wants_a_record(self) -> bool:
        return unwrapped(self._shape).is_record

    def is_for(self, *classes: type) -> bool:
        """Report whether all values of the hint, other than None, are containers of these classes."""
        found = [
            tuple if isinstance(each, Row) else getattr(each, "cls", None) for each in leaves_of_union(self._shape)
        ]
        return all(cls in classes for cls in found)

    def describes(self, value: object) -> bool:
        """Report whether the hint says something about a value, and would not cut it down."""
        return type(self._shape) is not Shape and self._shape.holds(value) and not _is_cut(self._shape, value)

    def is_foreign(self, value: object) -> bool:
        """Report whether the value is a record, and of none of the hint's classes."""
        is_for_records = any(shape.is_record and shape.wire == (dict,) for shape in self._shape.reachable)
        return is_for_records and _plain.is_record_class(type(value)) and not self._shape.holds(value)

    def _explain(self, error: Mismatch) -> InvalidArgument:
        faults = [{"path": self._name + each.path, "reason": each.reason} for each in (error, *error.others)]
        return InvalidArgument(f"{self._name}{error.path}: {error}", faults[:MAX_FAULTS])


def _is_cut(shape: Shape, value: object) -> bool:
    if isinstance(shape, Record) and type(value) not in (shape.cls, shape.origin, dict):
        return True
    return any(_is_cut(part, item) for _, part, item in shape.parts(value) if part.has_records)


_cached = functools.lru_cache(maxsize=256)(Hint)
