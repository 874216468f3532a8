"""Lets msgspec convert directly between records and bytes, for hints where the shapes would give the same result.

The sender does so if every record has exactly its hinted class, or is a dict with exactly its keys, so that nothing is to
be cut. It adds a fingerprint of the fields. A receiver with the same fingerprint knows that no field is missing or
unknown, and need not look for one.
"""

from __future__ import annotations

import datetime
import decimal
import enum
import uuid
import zlib
from collections import abc
from typing import Any

import msgspec

from .._packed import Packed
from ._columns import exactness_check, have_exact_keys
from ._containers import Entries, Items
from ._leaves import Choice, Leaf, is_leaf_of
from ._plain import BYTES, SCALARS, plain
from ._record_kinds import Dataclass, Struct
from ._shape import ModelDumper, Shape
from ._unions import Union

_LEAVES: tuple[type, ...] = (
    *SCALARS,
    bytes,
    decimal.Decimal,
    uuid.UUID,
    datetime.date,
    datetime.time,
    datetime.datetime,
    enum.Enum,
)

_encode = msgspec.msgpack.Encoder().encode


class _Unsuitable(Exception):
    pass


class OnePass:
    def __init__(self, hint: Any, shape: Shape) -> None:
        self._hint, self._shape = hint, shape
        self._fingerprint = (zlib.crc32(_fields_text(shape, above=()).encode()) | 1).to_bytes(4, "big")
        self._decode = msgspec.msgpack.Decoder(hint).decode
        self._has_datetimes = any(is_leaf_of(each, datetime.datetime) for each in shape.reachable)
        # Only results need their leaves checked. The server refuses an argument that has a record in place of a string,
        # but such a result must never leave the server.
        self._are_exact_arguments = exactness_check(shape, with_leaves=False)
        self._are_exact_results = exactness_check(shape, with_leaves=True)

    @classmethod
    def of(cls, hint: Any, shape: Shape) -> OnePass | None:
        try:
            return cls(hint, shape) if shape.has_records else None
        except _Unsuitable, TypeError, NameError:  # the last two say that this version of msgspec lacks the hint
            return None

    def pack(self, value: object, is_result: bool) -> Packed | None:
        """Pack a value, or return None if the shapes have to dump it or report its error."""
        try:
            if not self._is_exact(value, is_result):
                return None
            if self._has_datetimes:  # msgspec would write an instant, without its offset
                value = msgspec.to_builtins(value, builtin_types=BYTES)
            return Packed(_encode(value), self._fingerprint)
        except AttributeError, BufferError, OverflowError, TypeError, ValueError:
            return None

    def unpack(self, packed: Packed) -> Any:
        """Unpack a value, or return NODEFAULT if the shapes have to load it or report its error."""
        if packed.fingerprint != self._fingerprint:
            return msgspec.NODEFAULT
        try:
            return self._decode(packed.data)
        except msgspec.ValidationError:
            return msgspec.NODEFAULT

    def survives(self, packed: Packed) -> bool:
        """Report whether a packed value is unpacked to one that has the same bytes."""
        try:
            again = self.pack(self._decode(packed.data), is_result=False)
        except Exception:  # noqa: BLE001 - __post_init__ raises all kinds
            return False
        return again is not None and again.data == packed.data

    def dump(self, value: object, is_result: bool, models: ModelDumper) -> Any:
        """Like pack, for the other encodings. It returns plain data.

        With load(), it takes about an eighth of the time of the shapes for a list of small dataclasses.
        """
        try:
            return plain(value, models.convert) if self._is_exact(value, is_result) else None
        except AttributeError, TypeError, ValueError:
            return None

    def _is_exact(self, value: object, is_result: bool) -> bool:
        are_exact = self._are_exact_results if is_result else self._are_exact_arguments
        return are_exact((value,))

    def load(self, data: object) -> Any:
        """Like unpack, for plain data, whose keys take the place of the fingerprint."""
        try:
            return msgspec.convert(data, self._hint) if have_exact_keys(self._shape, (data,)) else msgspec.NODEFAULT
        except msgspec.ValidationError, UnicodeEncodeError:
            return msgspec.NODEFAULT


def _fields_text(shape: Shape, above: tuple[Shape, ...]) -> str:
    """Return the names of all fields below a shape, and raise _Unsuitable if msgspec would treat it differently."""
    if shape in above or not _is_suitable(shape):  # a recursive hint may have a value with a cycle
        raise _Unsuitable
    keys = [field.key for field in getattr(shape, "fields", ())]
    below = [_fields_text(child, (*above, shape)) for child in shape.children]
    if isinstance(shape, Union) and len(shape.alternatives) > 1:
        keys = [getattr(each, "tag", None) for each in shape.alternatives]
    return f"{keys}({','.join(below)})"


def _is_suitable(shape: Any) -> bool:
    kind = type(shape)
    if kind is Leaf:
        return issubclass(shape.cls, _LEAVES)
    if kind is Items:
        return shape.make is list and shape.cls is not abc.Iterable  # msgspec leaves the items of an Iterable alone.
    if kind is Entries:
        return shape.make is dict and is_leaf_of(shape.key, str, int)
    if kind is Union:
        are_plain = (is_leaf_of(each, *SCALARS) or (type(each) is Struct and each.tag) for each in shape.alternatives)
        return len(shape.alternatives) == 1 or all(are_plain)
    if kind is Dataclass:
        return not shape.assigned_names and not any(field.is_excluded for field in shape.fields)
    return kind is Struct or kind is Choice
