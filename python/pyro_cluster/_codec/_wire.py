"""Pyro's messages. Pyro5's own classes read the thread's context, and are slower."""

from __future__ import annotations

import functools
import struct
import zlib
from collections.abc import Iterator, Mapping

from Pyro5 import config
from Pyro5.errors import MessageTooLargeError, ProtocolError
from Pyro5.protocol import FLAGS_COMPRESSED, FLAGS_CORR_ID, PROTOCOL_VERSION, ReceivingMessage

from ._large import Pieces

_HEADER = struct.Struct("!6sBBHHII16sxxH")
_FRAME = struct.Struct("!6sBxHHII18xH")
_ANNOTATION = struct.Struct("!4sI")
MIN_COMPRESSED = 101
_LARGE = 128 << 10
_INFLATE_STEP = 1 << 10  # These compressed bytes inflate to about 1 MiB at most.
_INFLATED_ONCE = 8 << 20

PREFIX = b"PYRO" + PROTOCOL_VERSION.to_bytes(2, "big")
MAGIC = 0x4DC5
HEADER_SIZE = _HEADER.size
MAX_HANDSHAKE_BYTES = 64 << 10  # the default limit of a Python server
MAX_MULTIPLEXED_REQUEST = 64 << 10  # bytes, with the header; a larger request would hold up those behind it
SERVER_SEQUENCE = 0xFFFF  # the sequence number of the messages that a server sends unasked


def encode_annotations(annotations: Mapping[str, bytes]) -> bytes:
    """Return annotations as a message has them, or raise ProtocolError."""
    chunks = b""
    for key, value in annotations.items():
        if len(key) != 4 or not key.isascii():
            raise ProtocolError(f"the annotation {key!r} needs a name of 4 ASCII characters")
        if not isinstance(value, (bytes, bytearray, memoryview)):
            raise ProtocolError(f"the annotation {key} is {type(value).__name__}: want bytes")
        chunks += _ANNOTATION.pack(key.encode(), len(value)) + value
    return chunks


def encode(
    kind: int,
    flags: int,
    seq: int,
    serializer_id: int,
    payload: bytes,
    chunks: bytes = b"",
    correlation_id: bytes = b"",
) -> bytes:
    """Return a message, or raise ProtocolError. ``chunks`` are its encoded annotations."""
    if config.COMPRESSION and len(payload) >= MIN_COMPRESSED:
        payload = zlib.compress(payload, 4)
        flags |= FLAGS_COMPRESSED
    size, annotated = len(payload), len(chunks)
    if size + annotated > config.MAX_MESSAGE_SIZE:
        raise _too_large(size + annotated)
    if size > _LARGE:
        _keep_heap()
    if correlation_id:
        flags |= FLAGS_CORR_ID
    return (
        _HEADER.pack(PREFIX, kind, serializer_id, flags, seq, size, annotated, correlation_id, MAGIC) + chunks + payload
    )


def encode_large(
    kind: int, flags: int, seq: int, serializer_id: int, payload: bytes | Pieces, chunks: bytes, correlation_id: bytes
) -> bytes | Pieces:
    """Like ``encode``, but do not copy the payload."""
    size, annotated = len(payload), len(chunks)
    if config.COMPRESSION or size + annotated > config.MAX_MESSAGE_SIZE:
        return encode(kind, flags, seq, serializer_id, bytes(payload), chunks, correlation_id)
    _keep_heap()
    if correlation_id:
        flags |= FLAGS_CORR_ID
    header = _HEADER.pack(PREFIX, kind, serializer_id, flags, seq, size, annotated, correlation_id, MAGIC)
    pieces = payload.pieces if isinstance(payload, Pieces) else [payload]
    return Pieces([header, chunks, *pieces])


def read_frame(received: bytes, at: int) -> tuple[int, int, int, int]:
    """Return the kind, flags, sequence number and whole size of the message at an offset. Raises ProtocolError."""
    prefix, kind, flags, sequence, size, annotated, magic = _FRAME.unpack_from(received, at)
    if prefix != PREFIX or magic != MAGIC:
        raise ProtocolError("invalid message or protocol version")
    return kind, flags, sequence, HEADER_SIZE + annotated + size


class Message(ReceivingMessage):  # type: ignore[misc]
    """A received message. It has the base class only because Pyro5's blobs require it. Raises ProtocolError."""

    annotations: dict[str, bytes]
    data: bytes
    """Like the values of the annotations, this is usually a memoryview, as in Pyro5."""

    def __init__(self, received: bytes, any_size: bool = False) -> None:
        """Parse the header at the start of the bytes. With ``any_size``, the caller applies MAX_MESSAGE_SIZE."""
        prefix, self.type, self.serializer_id, self.flags, self.seq, size, annotated, self.corr_id, magic = (
            _HEADER.unpack_from(received)
        )
        if prefix != PREFIX or magic != MAGIC:
            raise ProtocolError("invalid message or protocol version")
        if size + annotated > config.MAX_MESSAGE_SIZE and not any_size:
            raise _too_large(size + annotated)
        if size > _LARGE:
            _keep_heap()
        self.annotations_size: int = annotated
        self.size: int = HEADER_SIZE + annotated + size

    def complete(self, received: bytes, limit: int | None = None) -> None:
        """Parse the body, given at least ``size`` bytes. It may inflate to ``limit`` bytes, or MAX_MESSAGE_SIZE."""
        view: bytes = memoryview(received)  # type: ignore[assignment]
        at, end = HEADER_SIZE, HEADER_SIZE + self.annotations_size
        self.annotations = annotations = {}
        try:
            while at < end:
                key, size = _ANNOTATION.unpack_from(received, at)
                at += 8 + size
                annotations[key.decode("ascii")] = view[at - size : at]
            if at != end:
                raise ValueError("an annotation exceeds their total size")
            self.data = view[end : self.size]
            if self.flags & FLAGS_COMPRESSED:
                self._inflate(config.MAX_MESSAGE_SIZE if limit is None else limit)
        except (struct.error, zlib.error, ValueError) as error:
            raise ProtocolError(f"invalid message: {error}") from error

    def _inflate(self, limit: int) -> None:
        """Inflate the data. Large data is measured first, so that its refusal takes little memory."""
        size, kept = 0, []
        for piece in _inflated_pieces(self.data):
            size += len(piece)
            if size + self.annotations_size > limit:
                raise MessageTooLargeError(f"the message inflates to more than {limit} bytes")
            if size <= _INFLATED_ONCE:
                kept.append(piece)
        self.data = b"".join(kept) if size <= _INFLATED_ONCE else zlib.decompress(self.data, bufsize=size)
        self.flags &= ~FLAGS_COMPRESSED


def _inflated_pieces(compressed: bytes) -> Iterator[bytes]:
    inflater = zlib.decompressobj()
    for start in range(0, len(compressed), _INFLATE_STEP):
        yield inflater.decompress(compressed[start : start + _INFLATE_STEP])
        if inflater.eof:
            return
    raise ValueError("the compressed data is truncated")


@functools.cache
def _keep_heap() -> None:
    """Let glibc keep 8 MiB of free heap: twice the largest block freed so far (mallopt(3), M_MMAP_THRESHOLD).

    Otherwise it returns the buffers of each large call to the kernel, and page faults take most of the next one's time.
    """
    bytes(4 << 20)


def _too_large(size: int) -> Exception:
    error: Exception = ProtocolError(f"message too large ({size}, max={config.MAX_MESSAGE_SIZE})")
    return error
