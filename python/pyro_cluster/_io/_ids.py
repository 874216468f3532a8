"""Random ids for calls."""

from __future__ import annotations

import os
import uuid

from ._process import PerProcess

_BATCH = 64  # os.urandom releases the GIL, which is costly among busy threads
_VERSION_4 = bytes(byte & 0x0F | 0x40 for byte in range(256))
_RFC_VARIANT = bytes(byte & 0x3F | 0x80 for byte in range(256))
_UNKNOWN_SAFETY = uuid.SafeUUID.unknown


def as_uuid(data: bytes) -> uuid.UUID:
    """Make a UUID without its constructor, whose argument checks would be a tenth of a small call's work."""
    made = object.__new__(uuid.UUID)
    object.__setattr__(made, "int", int.from_bytes(data, "big"))
    object.__setattr__(made, "is_safe", _UNKNOWN_SAFETY)
    return made


def _batch() -> list[bytes]:
    random = bytearray(os.urandom(16 * _BATCH))
    random[6::16] = random[6::16].translate(_VERSION_4)
    random[8::16] = random[8::16].translate(_RFC_VARIANT)
    data = bytes(random)
    return [data[at : at + 16] for at in range(0, len(data), 16)]


class _Ids:
    _ids = PerProcess[list[bytes]](lambda _: [])
    _uuids = PerProcess[list[tuple[bytes, uuid.UUID]]](lambda _: [])

    def take(self) -> bytes:
        """Return the 16 bytes of a random UUID."""
        try:
            return self._ids.pop()
        except IndexError:
            own, *others = _batch()
            self._ids.extend(others)
            return own

    def take_uuid(self) -> tuple[bytes, uuid.UUID]:
        """Return a random UUID, as bytes and as an object."""
        try:
            return self._uuids.pop()
        except IndexError:
            own, *others = [(each, as_uuid(each)) for each in _batch()]
            self._uuids.extend(others)
            return own


_source = _Ids()
fresh_id, fresh_uuid = _source.take, _source.take_uuid
