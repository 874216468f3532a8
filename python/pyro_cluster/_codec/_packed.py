"""Packed messages: msgpack that decodes to exactly the values that serpent would deliver.

msgspec reads them, because it is faster. It also writes those that have only scalars, lists and dicts. msgpack's own
library writes the others, because it can tell tuples from lists.

A message goes by serpent instead if it has an enum, another subclass or instance, an integer above 64 bits, a key other
than str, int or bool, or about 32 levels of nesting. So do exceptions, events, routed calls and calls in active mode.
Under ``@pc.typed``, the large integer is the only such value. A replicated object also gets its one-way calls, and the
first request of each connection, by serpent.
"""

from __future__ import annotations

import datetime
import decimal
import uuid
from collections.abc import Callable, Collection, Mapping, Sequence
from itertools import chain
from typing import Any

import msgpack
import msgspec
import serpent

from ._large import SPLIT_FROM, Pieces

_TUPLE, _SET = 1, 2  # extension types, whose data is an array
_MAX_DEPTH = 32  # Deeper data is left to serpent, which decides whether it is too deep or circular.
_MANY = 256
NO_FINGERPRINT = bytes(4)
# The errors for values that msgpack cannot carry, such as an integer above 64 bits or a lone surrogate.
TOO_MUCH = (KeyError, ValueError, OverflowError)

type Kinds = set[type]


class EmptySet(set[Any]):
    """An empty set that is to arrive as one. Serpent writes any other as an empty tuple."""


_CONVERSIONS: dict[type, Callable[[Any], object]] = {
    decimal.Decimal: str,
    uuid.UUID: str,
    datetime.datetime: datetime.datetime.isoformat,
    datetime.date: datetime.date.isoformat,
    datetime.time: str,
    datetime.timedelta: datetime.timedelta.total_seconds,
    EmptySet: lambda _: msgpack.ExtType(_SET, msgpack.packb([])),
}
_TEXT = frozenset[type]({str})
_KEYS = _TEXT | {int, bool}
SCALARS_AND_BYTES: frozenset[type] = _KEYS | {float, bytes, bytearray, type(None)}
_CONTAINERS = frozenset({dict, list, tuple, set, frozenset})
BUILTIN = SCALARS_AND_BYTES | _CONTAINERS
SIMPLE = SCALARS_AND_BYTES | {dict, list}

are_scalars = SCALARS_AND_BYTES.issuperset
pack_simple: Callable[[object], bytes] = msgspec.msgpack.Encoder().encode
_split_call = msgspec.msgpack.Decoder(tuple[str, str, list[msgspec.Raw], dict[str, msgspec.Raw]]).decode


class Packed:
    """A typed argument or result in its packed form. It stands for its plain data, which expand() returns."""

    __slots__ = ("data", "fingerprint")

    def __init__(self, data: bytes | memoryview | msgspec.Raw, fingerprint: bytes) -> None:
        self.data = data
        self.fingerprint = fingerprint
        """Four bytes that stand for the fields of the sender's records, or NO_FINGERPRINT."""


def expand(value: Any) -> Any:
    return unpack(value.data) if type(value) is Packed else value


def expand_arguments(args: Sequence[Any], kwargs: Mapping[str, Any]) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
    return tuple(map(expand, args)), kwargs and {name: expand(value) for name, value in kwargs.items()}


def pack_typed_call(
    target: str, method: str, args: Sequence[Any], kwargs: Mapping[str, Any]
) -> tuple[bytes | Pieces, bytes]:
    """Pack a call that has Packed arguments.

    Return the message and the fingerprints of all arguments. Both are empty if the call needs serpent.
    """
    try:
        positional = list(map(_as_part, args))
        named = {name: _as_part(value) for name, value in kwargs.items()}
        largest = max(map(len, chain(positional, named.values())))
        call = target, method, positional, named
        message = _in_pieces(*call) if largest >= SPLIT_FROM else pack_simple(call)
    except TOO_MUCH:
        return b"", b""
    return message, b"".join([getattr(value, "fingerprint", NO_FINGERPRINT) for value in (*args, *kwargs.values())])


def _in_pieces(target: str, method: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> Pieces:
    """Return the message of a call without copying its arguments, which are packed already."""
    packer = msgpack.Packer()
    pieces = [packer.pack_array_header(4), packer.pack(target), packer.pack(method)]
    pieces += packer.pack_array_header(len(args)), *args
    pieces.append(packer.pack_map_header(len(kwargs)))
    for name, value in kwargs.items():
        pieces += packer.pack(name), value
    return Pieces(pieces)


def _as_part(value: Any) -> msgspec.Raw:
    return msgspec.Raw(value.data if type(value) is Packed else _pack(value))


def unpack_typed_call(message: bytes, fingerprints: bytes) -> tuple[str, str, list[Any], dict[str, Any]]:
    """Unpack a call. Arguments with a fingerprint stay Packed, so that their hints can read them in one pass."""
    target, method, args, kwargs = _split_call(message)
    values = []
    for index, part in enumerate((*args, *kwargs.values())):
        fingerprint = fingerprints[4 * index : 4 * index + 4]
        values.append(unpack(part) if fingerprint == NO_FINGERPRINT else Packed(part, fingerprint))
    return target, method, values[: len(args)], kwargs and dict(zip(kwargs, values[len(args) :], strict=True))


def pack(message: list[Any], values: Collection[Any], typed: bool = False, kinds: Kinds | None = None) -> bytes | None:
    """Return the message, or None if only serpent can carry it.

    ``values`` are the application's parts of the message. If ``typed``, they are known to be plain data.
    ``kinds`` are the types within them, if the caller has looked already.
    """
    try:
        if are_scalars(map(type, values)):
            return pack_simple(message)
        if typed:
            return _pack(message)
        kinds = kinds or kinds_in(values)
        if kinds is None:
            return None
        return pack_simple(message) if kinds <= SIMPLE else _pack(message)
    except TOO_MUCH:
        return None


def pack_part(value: object, kinds: Kinds | None = None) -> Packed | None:
    """Pack plain data, or return None if only serpent can carry it. ``kinds`` is the result of kinds_in()."""
    try:
        return Packed(pack_simple(value) if kinds and kinds <= SIMPLE else _pack(value), NO_FINGERPRINT)
    except TOO_MUCH:
        return None


def are_scalar_keywords(kwargs: Mapping[str, Any]) -> bool:
    """Report whether the values are scalars, under names that do not make serpent take them for a class or bytes."""
    return are_scalars(map(type, kwargs.values())) and "__class__" not in kwargs and "encoding" not in kwargs


def is_plain(values: Collection[Any]) -> bool:
    return kinds_in(values) is not None


def kinds_in(level: Collection[Any], has_text_keys: bool = False) -> Kinds | None:
    """Return the types in plain data, or None for other data. They include EmptySet if it has any empty set.

    It checks the types and keys one level of nesting at a time, so that the loops over uniform data run in C.
    """
    found: set[type] = set()
    for _ in range(_MAX_DEPTH):
        kinds = set(map(type, level))
        found |= kinds
        if not (kinds <= BUILTIN or all(map(is_converted, kinds - BUILTIN))):
            return None
        below: list[Any] = []
        for kind in kinds & _CONTAINERS:
            same: Any = level if len(kinds) == 1 else [item for item in level if type(item) is kind]
            if len(same) > _MANY:  # Drop duplicates, or circular data would multiply at each level.
                same = dict(zip(map(id, same), same, strict=True)).values()
            if kind is dict:
                if not _have_plain_keys(same, _TEXT if has_text_keys else _KEYS):
                    return None
                below += chain.from_iterable(map(dict.values, same))
            elif kind is list or kind is tuple:
                below += chain.from_iterable(same)
            elif not _KEYS.issuperset(map(type, chain.from_iterable(same))):
                return None
            elif not all(same):
                found.add(EmptySet)
        if not below:
            return found
        level = below
    return None


def is_converted(kind: type) -> bool:
    registered = getattr(serpent, "_special_classes_registry", [object])
    return kind in _CONVERSIONS and not issubclass(kind, tuple(registered))


def _have_plain_keys(dicts: Collection[dict[Any, Any]], kinds: frozenset[type]) -> bool:
    keys = set().union(*dicts)
    if "__class__" in keys or not kinds.issuperset(map(type, keys)):
        return False
    return "encoding" not in keys or not any(each.keys() == {"data", "encoding"} for each in dicts)


def _pack(value: object) -> bytes:
    packed: bytes = msgpack.Packer(default=_convert, strict_types=True).pack(value)
    return packed


def _convert(value: Any) -> object:
    kind = type(value)
    if kind in _CONTAINERS:  # serpent has no empty set
        return msgpack.ExtType(_SET if value and kind is not tuple else _TUPLE, _pack(list(value)))
    return _CONVERSIONS[kind](value)


def _extension(code: int, data: memoryview) -> object:
    if code not in (_TUPLE, _SET):
        raise ValueError(f"unknown extension type {code}")
    return tuple(unpack(data)) if code == _TUPLE else set(unpack(data))


unpack: Callable[[Any], Any] = msgspec.msgpack.Decoder(ext_hook=_extension).decode
unpack_call = msgspec.msgpack.Decoder(tuple[str, str, tuple[Any, ...], dict[str, Any]], ext_hook=_extension).decode
"""Like ``unpack``, but also checks the types of the object, the method, the arguments and their names."""
