"""Random ids for calls."""

from __future__ import annotations

import os

from ._process import PerProcess

_BATCH = 64  # os.urandom releases the GIL, which is costly among busy threads
_VERSION_4 = bytes(byte & 0x0F | 0x40 for byte in range(256))
_RFC_VARIANT = bytes(byte & 0x3F | 0x80 for byte in range(256))


class _Ids:
    _unused = PerProcess[list[bytes]](lambda _: [])

    def take(self) -> bytes:
        """Return the 16 bytes of a random UUID."""
        try:
            return self._unused.pop()
        except IndexError:
            batch = bytearray(os.urandom(16 * _BATCH))
            batch[6::16] = batch[6::16].translate(_VERSION_4)
            batch[8::16] = batch[8::16].translate(_RFC_VARIANT)
            own, *others = (bytes(batch[at : at + 16]) for at in range(0, len(batch), 16))
            self._unused.extend(others)
            return own


fresh_id = _Ids().take
