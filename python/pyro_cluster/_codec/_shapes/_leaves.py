"""The shapes of values that have no parts.

The UTC offset of a time arrives in whole minutes.
"""

from __future__ import annotations

import contextlib
import datetime
import decimal
import enum
import sys
import typing
from collections.abc import Collection, Iterable
from pathlib import PurePath, PureWindowsPath
from typing import Any

import msgspec

from ._plain import ARRAY_KINDS, BYTES, SCALARS, is_subclass
from ._shape import Fits, Mismatch, Reading, Role, Shape, Writing, unexpected

_EXACT, _CONVERTED, _TOLERATED = 3, 2, 1  # how well data fits a leaf
_REFUSALS = (msgspec.ValidationError, ArithmeticError, TypeError, ValueError)
_NO_MEMBER = "Invalid enum value"
_NON_FINITE = frozenset({"NaN", "Infinity", "-Infinity"})


class Leaf(Shape):
    """A class that msgspec checks and converts. ``hint`` is the class, perhaps with constraints."""

    def __init__(self, cls: type, hint: Any = None) -> None:
        self.cls = cls
        self.hint = cls if hint is None else hint
        self.wire = _wire_types(cls)
        self.scalar = cls if cls in SCALARS and hint is None else None
        """The type of the data that needs neither a check nor a conversion, if there is one."""

    def load(self, data: Any, reading: Reading) -> Any:
        if type(data) is self.scalar or (self.scalar and reading.lets_pass(data)):
            return data
        try:
            return self._convert(data)
        except _REFUSALS as error:
            message = str(error)
            # msgspec names the value only for an enum. The constructors of other classes may do so anywhere.
            has_no_value = isinstance(error, msgspec.ValidationError) and not message.startswith(_NO_MEMBER)
            refusal = Mismatch(message if has_no_value else f"Invalid {self.cls.__name__}", message=message)
        if reading.role is Role.RESULT and reading.coerce and type(self) is Leaf:
            with contextlib.suppress(*_REFUSALS):
                is_bit = self.cls is bool and data in (0, 1)  # Databases store booleans as 0 and 1.
                return self._convert(bool(data) if is_bit else reading.coerce(self.cls, data))
        raise refusal

    def _convert(self, data: Any) -> Any:
        if self.cls is datetime.timedelta and type(data) in (int, float):
            data = datetime.timedelta(seconds=data)
        elif self.cls is int and type(data) is float and data.is_integer():
            data = int(data)
        elif self.cls is float and spells_a_float(data):
            data = float(data)
        return msgspec.convert(data, self.hint)

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) in SCALARS or self.holds(value):
            return super().dump(value, writing)
        if writing.converts_numbers and type(value) is decimal.Decimal and self.cls in (int, float):
            if self.cls is int and not (value.is_finite() and value == value.to_integral_value()):
                raise unexpected("int", value)
            return self.cls(value)
        if writing.is_serialized and isinstance(value, dict) and dict not in self.wire:  # The dict was a record.
            raise unexpected(self.cls.__name__, value)
        return self._dump_other_type(value, writing)

    def dump_all(self, values: Collection[Any], writing: Writing) -> list[Any]:
        if SCALARS.issuperset(map(type, values)):
            return list(values)
        return super().dump_all(values, writing)

    def load_all(self, items: Collection[Any], reading: Reading) -> list[Any]:
        if {self.scalar}.issuperset(map(type, items)):
            return list(items)
        return super().load_all(items, reading)

    def holds(self, value: object) -> bool:
        return isinstance(value, self.cls)

    def fit(self, data: Any, known: Fits | None = None) -> int | None:
        try:
            self.load(data, Reading())
        except Mismatch:
            return None
        if type(data) is self.cls:
            return _EXACT
        return _CONVERTED if type(data) in self.wire else _TOLERATED


def spells_a_float(data: object) -> bool:
    """Report whether data is the text that stands for a float for which JSON has no number."""
    return type(data) is str and data in _NON_FINITE


def _wire_types(cls: type) -> tuple[type, ...]:
    if cls in SCALARS:
        return (cls,)
    if cls in BYTES:
        return (bytes, str)  # JSON has them as text
    if cls is datetime.timedelta:
        return (float,)
    if issubclass(cls, enum.Enum):
        return tuple({type(member.value) for member in cls})
    return (str,)


class Text(Leaf):
    """A class whose constructor takes the text that travels."""

    def __init__(self, cls: type) -> None:
        super().__init__(cls)
        self.is_path = issubclass(cls, PurePath) and not issubclass(cls, PureWindowsPath)

    def _convert(self, data: Any) -> Any:
        is_number = self.cls is complex and type(data) in (int, float, complex)
        if type(data) is not str and not is_number:
            raise unexpected("str", data)
        return self.cls(data)


class Choice(Leaf):
    """A ``Literal``. msgspec does not support enum members in a Literal, nor mixed types in its older versions."""

    def __init__(self, values: Iterable[Any]) -> None:
        self.values = list(values)
        self.cls, self.hint, self.scalar = object, self.values, None
        self._by_data = {tag_of(value): value for value in self.values}
        self.wire = tuple({kind for kind, _ in self._by_data})

    def _convert(self, data: Any) -> Any:
        if type(data) not in self.wire or _typed(data) not in self._by_data:
            raise Mismatch(_NO_MEMBER, message=f"{_NO_MEMBER} {data!r:.80}")
        return self._by_data[_typed(data)]

    def holds(self, value: object) -> bool:
        return any(type(value) is type(each) and value == each for each in self.values)


def tag_of(value: object) -> tuple[type, object]:
    """Return a key that is the same for a literal and for its data."""
    return _typed(value.value if isinstance(value, enum.Enum) else value)


def _typed(data: object) -> tuple[type, object]:
    return type(data), data  # True and 1 are equal, but are different literals.


class _RawArray(msgspec.Struct):
    dtype: str
    shape: list[int]
    data: bytes


class ArrayInMessage(msgspec.Struct):
    """The plain data of an array whose bytes are still a part of the received message."""

    dtype: str
    shape: list[int]
    data: memoryview


class Array(Leaf):
    """An array of numpy."""

    def __init__(self, hint: Any) -> None:
        self.cls, self.hint, self.scalar = sys.modules["numpy"].ndarray, hint, None
        self.wire = (dict, list)
        self._item_type = next((item for dtype in typing.get_args(hint)[1:] for item in typing.get_args(dtype)), None)

    def _convert(self, data: Any) -> Any:
        numpy, wanted = sys.modules["numpy"], self._item_type
        is_listed = isinstance(data, list | tuple)  # A caller without numpy sends a list.
        if is_listed:
            array = numpy.array(data)
        else:
            raw = data if type(data) is ArrayInMessage else msgspec.convert(data, _RawArray)
            array = numpy.frombuffer(raw.data, raw.dtype).reshape(raw.shape).copy()  # writable and aligned
        if array.dtype.kind not in ARRAY_KINDS:
            raise TypeError(f"an array of {array.dtype} cannot be received")

        takes_any_type = not is_subclass(wanted, "numpy", "generic")
        if takes_any_type or numpy.issubdtype(array.dtype, typing.get_origin(wanted) or wanted):
            return array
        if is_listed and (
            array.dtype.kind in "iu" or not array.size or numpy.can_cast(array.dtype, wanted, "same_kind")
        ):
            return numpy.array(data, wanted)
        return array.astype(wanted, casting="safe")


def is_leaf_of(shape: Shape, *classes: type) -> bool:
    return isinstance(shape, Leaf) and shape.cls in classes


def is_decimal(shape: Shape) -> bool:
    return is_leaf_of(shape, decimal.Decimal)


def is_duration(shape: Shape) -> bool:
    return is_leaf_of(shape, datetime.timedelta)
