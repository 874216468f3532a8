"""Sends and receives large messages without copying them more often than necessary.

Each copy of a large message needs fresh memory, and its page faults cost more than the copying itself.
"""

from __future__ import annotations

import io
import itertools
from collections.abc import Iterable
from typing import Any

SPLIT_FROM = 256 << 10  # the size in bytes from which another write is cheaper than a copy
# A buffer gets its full size only once this share of the message has arrived. So a peer cannot reserve a lot of memory
# by sending only a header.
_PROVEN_SHARE = 1 / 8


class Pieces:
    """A payload or a message that is written piece by piece, instead of being joined. Only small pieces are joined."""

    __slots__ = ("pieces",)

    def __init__(self, buffers: Iterable[Any]) -> None:
        self.pieces: list[Any] = []
        """Each is bytes, or a memoryview of bytes."""
        for is_large, run in itertools.groupby(buffers, key=lambda buffer: len(buffer) >= SPLIT_FROM):
            neighbours = list(run)
            self.pieces += map(memoryview, neighbours) if is_large else [b"".join(neighbours)]

    def __len__(self) -> int:
        return sum(map(len, self.pieces))

    def __bytes__(self) -> bytes:
        return b"".join(self.pieces)


class MessageBuffer:
    """Collects a message that arrives in pieces. Each piece is copied at once, so that the next can reuse its memory."""

    def __init__(self, size: int) -> None:
        self._size = size
        self._buffer = io.BytesIO()
        self._has_full_size = False

    @property
    def missing(self) -> int:
        return self._size - self._buffer.tell()

    def add(self, piece: bytes) -> None:
        arrived = self._buffer.tell() + len(piece)
        if not self._has_full_size and arrived >= self._size * _PROVEN_SHARE:
            self._grow_to_full_size()
        self._buffer.write(piece)

    def _grow_to_full_size(self) -> None:
        start = self._buffer.getvalue()
        self._buffer = io.BytesIO(bytes(self._size))
        self._buffer.write(start)
        self._has_full_size = True

    def received(self) -> bytes:
        """Return all that was added, once nothing is missing. BytesIO hands its bytes over without a copy."""
        return self._buffer.getvalue()
