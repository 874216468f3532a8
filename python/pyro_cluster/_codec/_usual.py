"""The usual request and reply, which the short ways of both ends write and read in one step each.

They are no format of their own, but the commonest of the messages that _wire.py and _encoding.py make. A usual message
is packed and small, has arrived in one piece, and has no flag but that for a correlation id. A usual reply has no
annotations. Those of a usual request are its deadline, and then perhaps CALL_ID and HAND_BACK, in that order.
A server also reads a request in which end-to-end annotations, such as those of a trace, precede them.

Each function returns None for any other message, and for one that is wrong. The general way then deals with it.
"""

from __future__ import annotations

import struct
import uuid
from collections.abc import Mapping
from typing import Any, TypeAlias

from Pyro5 import config
from Pyro5.protocol import FLAGS_CORR_ID, MSG_INVOKE, MSG_RESULT

from . import _annotations, _packed
from ._values import SERPENT
from ._wire import HEADER_SIZE, MAGIC, MIN_COMPRESSED, PREFIX

_Call: TypeAlias = tuple[str, str, tuple[Any, ...], dict[str, Any]]
Request: TypeAlias = tuple[int, bytes, int, bytes, bool, dict[str, Any], _Call]
"""The sequence number, the correlation id, the milliseconds, the call id, whether it may be handed back, the end-to-end
annotations, and the call.

Either id may be empty.
"""

_LARGEST = 1 << 14  # bytes of a payload

_ANNOTATION = struct.Struct("!4sI")
_DEADLINE = _ANNOTATION.pack(_annotations.DEADLINE.encode(), 4)
_DEADLINE_SIZE = len(_DEADLINE) + 4
CALL_ID = _ANNOTATION.pack(_annotations.CALL_ID.encode(), 16)
"""What precedes the id itself."""
_CALL_ID_SIZE = len(CALL_ID) + 16
HAND_BACK = _ANNOTATION.pack(_annotations.HAND_BACK.encode(), 0)

# The fields that never differ are joined, so that each run of them is written and compared at once. A message begins
# with the prefix, its kind, the serializer and the flags. Then come the sequence number, the sizes of the payload and
# of the annotations, the correlation id, and the magic number. In a request, the deadline follows.
_REQUEST = struct.Struct("!10sHII16s12sI")
_REPLY = struct.Struct("!10sHII16sI")
_REPLY_WITHOUT_ID = struct.Struct("!10sHII16xIB")  # with the first byte of the payload
_REQUEST_START = PREFIX + struct.pack("!BBH", MSG_INVOKE, SERPENT, 0)
_CORRELATED_REQUEST_START = PREFIX + struct.pack("!BBH", MSG_INVOKE, SERPENT, FLAGS_CORR_ID)
_REPLY_START = PREFIX + struct.pack("!BBH", MSG_RESULT, SERPENT, FLAGS_CORR_ID)
_MAGIC = struct.pack("!I", MAGIC)
_BEFORE_MILLISECONDS = _MAGIC + _DEADLINE

_PACKED_RESULT = 0x91  # msgpack's array of one


def write_request(
    call: tuple[str, str, tuple[Any, ...], Mapping[str, Any]],
    sequence: int,
    milliseconds: int,
    correlation_id: uuid.UUID | None,
    annotations: bytes,
) -> bytes | None:
    """Return the request for a call whose arguments are all scalars. ``annotations`` are those after the deadline."""
    _, _, args, kwargs = call
    if not _packed.are_scalars(map(type, args)) or (kwargs and not _packed.are_scalar_keywords(kwargs)):
        return None
    try:
        payload = _packed.pack_simple(call)
    except _packed.TOO_MUCH:
        return None
    size = len(payload)
    if size >= MIN_COMPRESSED and _needs_more(size):
        return None
    start, correlation = (_CORRELATED_REQUEST_START, correlation_id.bytes) if correlation_id else (_REQUEST_START, b"")
    annotated = _DEADLINE_SIZE + len(annotations)
    head = _REQUEST.pack(start, sequence, size, annotated, correlation, _BEFORE_MILLISECONDS, milliseconds)
    return head + annotations + payload


def read_request(received: bytes) -> Request | None:
    try:
        start, sequence, size, annotated, correlation, before, milliseconds = _REQUEST.unpack_from(received)
        end = HEADER_SIZE + annotated
        payload = received[end:]
        if len(payload) != size or size + annotated > config.MAX_MESSAGE_SIZE:
            return None
        if start == _REQUEST_START:
            correlation = b""
        elif start != _CORRELATED_REQUEST_START:
            return None

        end_to_end: dict[str, Any] = {}
        at = _REQUEST.size
        if before != _BEFORE_MILLISECONDS:
            end_to_end, at = _read_end_to_end(received)
            if not at or not before.startswith(_MAGIC):
                return None
            milliseconds = int.from_bytes(received[at - 4 : at], "big")
        call_id, may_hand_back = (b"", False) if at == end else _read_annotations(received[at:end])
        return sequence, correlation, milliseconds, call_id, may_hand_back, end_to_end, _packed.unpack_call(payload)
    except Exception:  # noqa: BLE001 - the general way reports it
        return None


def _read_end_to_end(received: bytes) -> tuple[dict[str, memoryview], int]:
    """Return the annotations before the deadline, and the offset after it. The offset is 0 if one of them is unusual."""
    annotations: dict[str, memoryview] = {}
    at = HEADER_SIZE
    while not received.startswith(_DEADLINE, at):
        name, size = _ANNOTATION.unpack_from(received, at)
        key = name.decode("ascii")
        if not _annotations.is_end_to_end(key):
            return {}, 0
        at += _ANNOTATION.size + size
        annotations[key] = memoryview(received)[at - size : at]
    return annotations, at + _DEADLINE_SIZE


def _read_annotations(rest: bytes) -> tuple[bytes, bool]:
    """Read those that follow the deadline. Raises ValueError."""
    if rest == HAND_BACK:
        return b"", True
    call_id, after_id = rest[len(CALL_ID) : _CALL_ID_SIZE], rest[_CALL_ID_SIZE:]
    has_call_id = len(rest) >= _CALL_ID_SIZE and rest.startswith(CALL_ID)
    if not has_call_id or after_id not in (b"", HAND_BACK):
        raise ValueError("the annotations are unusual")
    return call_id, bool(after_id)


def write_reply(sequence: int, correlation: bytes, result: object) -> bytes | None:
    """Return the reply for a result that is a scalar."""
    if type(result) not in _packed.SCALARS:
        return None
    try:
        payload = _packed.pack_simple((result,))
    except _packed.TOO_MUCH:
        return None
    size = len(payload)
    if size >= MIN_COMPRESSED and _needs_more(size):
        return None
    return _REPLY.pack(_REPLY_START, sequence, size, 0, correlation, MAGIC) + payload


def _needs_more(size: int) -> bool:
    """Report whether a payload is to be compressed, or may be too large."""
    return bool(config.COMPRESSION) or not size <= _LARGEST < config.MAX_MESSAGE_SIZE // 2


def read_reply(received: bytes, sequence: int) -> list[Any] | None:
    """Return a list with the result."""
    size = len(received) - HEADER_SIZE
    try:
        if _REPLY_WITHOUT_ID.unpack_from(received) != (_REPLY_START, sequence, size, 0, MAGIC, _PACKED_RESULT):
            return None
        results: list[Any] = _packed.unpack(received[HEADER_SIZE:])
    except Exception:  # noqa: BLE001 - the general way reports it
        return None
    return results if size <= config.MAX_MESSAGE_SIZE else None
