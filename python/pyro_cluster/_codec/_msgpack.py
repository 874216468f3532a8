"""Pyro5's msgpack, which carries a naive datetime as the instant that it is in the sender's time zone.

Peers with this package add the UTC offset of each such instant in an annotation, so that the datetime stays the same.

Python on Windows cannot send a naive datetime before 1970 this way.
"""

from __future__ import annotations

import struct
import sys
from collections.abc import MutableMapping
from datetime import UTC, date, datetime, timedelta
from typing import Any

import msgpack
from Pyro5 import serializers

from . import _annotations
from ._subclasses import writer_for

_PYRO = writer_for(serializers.serializers["msgpack"])
_DATETIME = 0x32
_DATE = 0x33
_DATE_SIZES = (4, 8)  # Pyro5 writes a C long, which has 4 bytes on Windows, and reads only its own system's size.
_SECONDS = struct.Struct("<d")
_OFFSET = struct.Struct("<8sq")  # the data of the extension, and microseconds
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)


def dump(value: object, annotations: MutableMapping[str, bytes]) -> bytes:
    """Return the payload, and add the offsets to the annotations."""
    offsets = bytearray()

    def convert(item: object) -> object:
        converted = _PYRO.default(item)
        if isinstance(item, datetime) and getattr(converted, "code", None) == _DATETIME:
            offset = item.replace(tzinfo=UTC) - _EPOCH - _since_epoch(converted.data)
            offsets.extend(_OFFSET.pack(converted.data, offset // _MICROSECOND))
        return converted

    payload: bytes = msgpack.packb(value, default=convert)
    if offsets:
        annotations[_annotations.UTC_OFFSETS] = bytes(offsets)
    return payload


def parse(payload: bytes, offsets: bytes = b"", *, classes: bool, aware: bool = False) -> Any:
    """Return the value. An instant without an offset is in UTC if ``aware``, and otherwise in naive local time.

    A sender at UTC+1 writes the naive time 12:00 as the instant 11:00 UTC. A receiver at UTC+9 gets:

        12:00, naive    with the sender's ``offsets``
        11:00 UTC       without them, if ``aware``
        20:00, naive    otherwise, as in Pyro5

    With ``classes``, a dict that has the key ``__class__`` becomes an instance. A list as a key becomes a tuple.
    """
    pending = list(_OFFSET.iter_unpack(offsets))[::-1]

    def extension(code: int, data: bytes) -> object:
        if code == _DATE and len(data) in _DATE_SIZES:
            return date.fromordinal(int.from_bytes(data, sys.byteorder))
        if code != _DATETIME:
            return _PYRO.ext_hook(code, data)
        elapsed = _since_epoch(data)
        if pending and pending[-1][0] == data:
            return (_EPOCH + (elapsed + pending.pop()[1] * _MICROSECOND)).replace(tzinfo=None)
        if aware:
            return _utc(elapsed)
        try:
            return _PYRO.ext_hook(code, data)
        except ValueError, OverflowError, OSError:  # such as Go's zero time, which has no local time
            return _utc(elapsed).replace(tzinfo=None)

    hook = _PYRO.object_hook if classes else None
    try:
        return msgpack.unpackb(payload, strict_map_key=False, object_hook=hook, ext_hook=extension)
    except TypeError as error:
        if "unhashable" not in str(error):
            raise

    def with_tuple_keys(pairs: list[tuple[Any, Any]]) -> object:
        items = {_hashable(key): item for key, item in pairs}
        return hook(items) if hook else items

    pending[:] = list(_OFFSET.iter_unpack(offsets))[::-1]
    return msgpack.unpackb(payload, strict_map_key=False, object_pairs_hook=with_tuple_keys, ext_hook=extension)


def _hashable(key: object) -> object:
    return tuple(map(_hashable, key)) if isinstance(key, list) else key


def _since_epoch(data: bytes) -> timedelta:
    return timedelta(seconds=_SECONDS.unpack(data)[0])


def _utc(elapsed: timedelta) -> datetime:
    """Return the UTC time, clamped, since rounding and time zones can push the first and last day out of range."""
    first, last = datetime.min.replace(tzinfo=UTC), datetime.max.replace(tzinfo=UTC)
    return _EPOCH + min(max(elapsed, first - _EPOCH), last - _EPOCH)
