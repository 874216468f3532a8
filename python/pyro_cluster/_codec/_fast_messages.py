"""The fast-path request and reply, which both ends write and read in one step each.

They are no format of their own, but the commonest of the messages that _wire.py and _encoding.py make. Such a message
is packed and small, has arrived in one piece, and has no flag but that for a correlation id. The annotations of a
fast-path request are its deadline, and then perhaps CALL_ID and PUSHBACK, in that order.
A server also reads a request in which end-to-end annotations, such as those of a trace, precede them.
The fingerprints of typed records may precede them too, and are the one annotation that a reply may have.

A call of a replicated object is *relayed*. Its request has the packed call in an annotation, and gets to the server with its
caller and its id, but no deadline. The leader adds IS_LEADER to its reply. It ends a batch of such calls
with a request for the delta, in marshal.

Each function returns None for any other message, and for one that is wrong. The slow path then deals with it.
"""

from __future__ import annotations

import functools
import math
import struct
import uuid
from collections.abc import Mapping
from typing import Any

from Pyro5 import config
from Pyro5.protocol import FLAGS_CORR_ID, MSG_INVOKE, MSG_RESULT

from . import _annotations, _marshal, _packed
from ._encoding import is_envelope, open_envelope
from ._values import MARSHAL, SERPENT
from ._wire import HEADER_SIZE, MAGIC, MIN_COMPRESSED, PREFIX, Message

type _Call = tuple[str, str, tuple[Any, ...], dict[str, Any]]
type Request = tuple[int, bytes, float, bytes, bool, dict[str, Any], _Call]
"""The sequence number, the correlation id, the milliseconds, the call id, whether it may get pushback, the end-to-end
annotations, and the call.

Either id may be empty.
"""

GET_STATE = "pc_get_state"
"""The method by which the leader gets the state of a replica, or a delta."""

_LARGEST = 1 << 14  # the size of the largest fast-path payload, in bytes

_ANNOTATION = struct.Struct("!4sI")
_DEADLINE = _ANNOTATION.pack(_annotations.DEADLINE.encode(), 4)
_DEADLINE_SIZE = len(_DEADLINE) + 4
CALL_ID = _ANNOTATION.pack(_annotations.CALL_ID.encode(), 16)
"""The header of the call id's annotation. The id follows it."""
_CALL_ID_SIZE = len(CALL_ID) + 16
PUSHBACK = _ANNOTATION.pack(_annotations.PUSHBACK.encode(), 0)

# The fields that never differ are joined, so that each run of them is written and compared at once. A message begins
# with the prefix, its kind, the serializer and the flags. Then come the sequence number, the sizes of the payload and
# of the annotations, the correlation id, and the magic number. In a request, the deadline follows.
_REQUEST = struct.Struct("!10sHII16s12sI")
_REPLY = struct.Struct("!10sHII16sI")
_REPLY_WITHOUT_ID = struct.Struct("!10sHII16xIB")  # This includes the first byte of the payload.
_REQUEST_START = PREFIX + struct.pack("!BBH", MSG_INVOKE, SERPENT, 0)
_CORRELATED_REQUEST_START = PREFIX + struct.pack("!BBH", MSG_INVOKE, SERPENT, FLAGS_CORR_ID)
REQUEST_STARTS = _REQUEST_START, _CORRELATED_REQUEST_START
DELTA_REQUEST_START = PREFIX + struct.pack("!BBH", MSG_INVOKE, MARSHAL, 0)
_REPLY_START = PREFIX + struct.pack("!BBH", MSG_RESULT, SERPENT, FLAGS_CORR_ID)
_MAGIC = struct.pack("!I", MAGIC)
_BEFORE_MILLISECONDS = _MAGIC + _DEADLINE

_SIZES = struct.Struct("!12sII")  # the start of a header, and the sizes of the payload and of the annotations
_IS_LEADER = _ANNOTATION.pack(_annotations.IS_LEADER.encode(), 0)
_SERVICE_TIME = _ANNOTATION.pack(_annotations.SERVICE_TIME.encode(), 4)
_SERVICE_TIME_SIZE = len(_SERVICE_TIME) + 4
_TIMED_HEADER = struct.Struct("!16sI20s8sI")  # a header around the size of its annotations, and then the service time

_PACKED_RESULT = 0x91  # msgpack's array of one
_RESULT_START = bytes([_PACKED_RESULT])

_are_scalars_but_not_bytes = (_packed.SCALARS_AND_BYTES - {bytes}).issuperset

_FINGERPRINT = _ANNOTATION.pack(_annotations.FINGERPRINTS.encode(), 4)
_FINGERPRINT_SIZE = len(_FINGERPRINT) + 4
_AFTER_TYPED_HEADER = struct.Struct("!8s4sB")  # _FINGERPRINT, its value, and the first byte of the payload


class WithPacked(tuple[Any, ...]):
    """The positional arguments of a call of which some arguments are still Packed."""


def write_request(
    call: tuple[str, str, tuple[Any, ...], Mapping[str, Any]],
    sequence: int,
    milliseconds: int,
    correlation_id: uuid.UUID | None,
    annotations: bytes,
) -> bytes | None:
    """Return the request for a call whose arguments are all scalars. ``annotations`` are those after the deadline."""
    _, _, args, kwargs = call
    if not _are_scalars_but_not_bytes(map(type, args)) and not _are_scalars_or_small_bytes(args):
        return None
    if kwargs and not _packed.are_scalar_keywords(kwargs):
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


def _are_scalars_or_small_bytes(args: tuple[Any, ...]) -> bool:
    """Large bytes are left alone, since the slow path would have to pack them again."""
    if not _packed.are_scalars(map(type, args)):
        return False
    return all(len(value) <= _LARGEST for value in args if type(value) is bytes)


def read_request(received: bytes, typed: bool = False) -> Request | None:
    """Parse a fast-path request. If the served class is ``typed``, arguments with a fingerprint stay Packed."""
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
        fingerprints = None
        at = _REQUEST.size
        if before != _BEFORE_MILLISECONDS:
            end_to_end, at = _read_before_deadline(received)
            if not at or not before.startswith(_MAGIC):
                return None
            milliseconds = int.from_bytes(received[at - 4 : at], "big")
            fingerprints = end_to_end.pop(_annotations.FINGERPRINTS, None)
        call_id, may_push_back = (b"", False) if at == end else _read_annotations(received[at:end])

        call = _unpack_typed(payload, fingerprints) if fingerprints and typed else _packed.unpack_call(payload)
        return sequence, correlation, milliseconds, call_id, may_push_back, end_to_end, call
    except Exception:  # noqa: BLE001 - the slow path reports it
        return None


def _unpack_typed(packed: bytes, fingerprints: bytes | memoryview) -> _Call:
    target, method, args, kwargs = _packed.unpack_typed_call(packed, bytes(fingerprints))
    return target, method, WithPacked(args), kwargs


def split_first(received: bytes) -> tuple[bytes, bytes]:
    """Return the first message, or as much of it as there is, and the bytes after it."""
    if len(received) < HEADER_SIZE:
        return received, b""
    _, size, annotated = _SIZES.unpack_from(received)
    end = HEADER_SIZE + annotated + size
    return received[:end], received[end:]


def read_relayed_request(received: bytes, typed: bool) -> Request | None:
    """Like ``read_request``, for a request of the leader. CALLER is among the annotations that it returns."""
    try:
        message = Message(received)
        if message.size != len(received) or not received.startswith(REQUEST_STARTS):
            return None
        message.complete(received)
        annotations = message.annotations
        packed = annotations.pop(_annotations.PACKED, None)
        fingerprints = annotations.pop(_annotations.FINGERPRINTS, None)
        call_id = bytes(annotations.pop(_annotations.CALL_ID, b""))
        if not packed or len(call_id) != 16 or not is_envelope(message.data):
            return None
        for key in annotations:
            if key != _annotations.CALLER and not _annotations.is_end_to_end(key):
                return None

        call = _unpack_typed(packed, fingerprints) if fingerprints and typed else _packed.unpack_call(packed)
        _, _, args, kwargs = call
        target, method = open_envelope(bytes(message.data))
        correlation = message.corr_id if message.flags & FLAGS_CORR_ID else b""
        return message.seq, correlation, math.inf, call_id, False, annotations, (target, method, args, kwargs)
    except Exception:  # noqa: BLE001 - the slow path reports it
        return None


def read_delta_request(received: bytes, target: str) -> Message | None:
    """Parse the request with which the leader ends a batch."""
    try:
        message = Message(received)
        if message.size != len(received) or not received.startswith(DELTA_REQUEST_START):
            return None
        message.complete(received)
        is_for_delta = message.annotations.keys() == {_annotations.DELTA}
        return message if is_for_delta and _gets_state(bytes(message.data), target) else None
    except Exception:  # noqa: BLE001 - the slow path reports it
        return None


@functools.lru_cache(maxsize=64)  # The payload is the same for all batches of an object.
def _gets_state(payload: bytes, target: str) -> bool:
    called, method, args, kwargs = _marshal.parse(payload)
    return called == target and method == GET_STATE and not args and not kwargs


def with_service_time(reply: bytes, seconds: float) -> bytes:
    """Return a reply with SERVICE_TIME as its first annotation."""
    _, _, annotated = _SIZES.unpack_from(reply)
    after_sizes, microseconds = reply[_SIZES.size : HEADER_SIZE], int(seconds * 1e6)
    head = _TIMED_HEADER.pack(reply, annotated + _SERVICE_TIME_SIZE, after_sizes, _SERVICE_TIME, microseconds)
    return head + reply[HEADER_SIZE:]


def _read_before_deadline(received: bytes) -> tuple[dict[str, memoryview], int]:
    """Return the annotations before the deadline, and the offset after the deadline.

    The offset is 0 if an annotation needs the slow path.
    """
    annotations: dict[str, memoryview] = {}
    at = HEADER_SIZE
    while not received.startswith(_DEADLINE, at):
        name, size = _ANNOTATION.unpack_from(received, at)
        key = name.decode("ascii")
        if key != _annotations.FINGERPRINTS and not _annotations.is_end_to_end(key):
            return {}, 0
        at += _ANNOTATION.size + size
        annotations[key] = memoryview(received)[at - size : at]
    return annotations, at + _DEADLINE_SIZE


def _read_annotations(rest: bytes) -> tuple[bytes, bool]:
    """Read the annotations after the deadline: the call id, and whether pushback is allowed. Raises ValueError."""
    if rest == PUSHBACK:
        return b"", True
    call_id, after_id = rest[len(CALL_ID) : _CALL_ID_SIZE], rest[_CALL_ID_SIZE:]
    has_call_id = len(rest) >= _CALL_ID_SIZE and rest.startswith(CALL_ID)
    if not has_call_id or after_id not in (b"", PUSHBACK):
        raise ValueError("the annotations are unusual")
    return call_id, bool(after_id)


def write_reply(sequence: int, correlation: bytes, result: object) -> bytes | None:
    """Return the reply for a result that is a scalar, or Packed."""
    if type(result) not in _packed.SCALARS_AND_BYTES:
        return _write_typed_reply(sequence, correlation, result) if type(result) is _packed.Packed else None
    if type(result) is bytes and len(result) > _LARGEST:  # The slow path would have to pack them again.
        return None
    try:
        payload = _packed.pack_simple((result,))
    except _packed.TOO_MUCH:
        return None
    size = len(payload)
    if size >= MIN_COMPRESSED and _needs_more(size):
        return None
    return _REPLY.pack(_REPLY_START, sequence, size, 0, correlation, MAGIC) + payload


def _write_typed_reply(sequence: int, correlation: bytes, result: _packed.Packed) -> bytes | None:
    size = 1 + len(result.data)
    if _needs_more(size):
        return None
    if result.fingerprint == _packed.NO_FINGERPRINT:
        return _REPLY.pack(_REPLY_START, sequence, size, 0, correlation, MAGIC) + _RESULT_START + result.data
    head = _REPLY.pack(_REPLY_START, sequence, size, _FINGERPRINT_SIZE, correlation, MAGIC)
    return head + _AFTER_TYPED_HEADER.pack(_FINGERPRINT, result.fingerprint, _PACKED_RESULT) + result.data


def without_leader_mark(received: bytes) -> bytes | None:
    """Return a relayed reply as the server has written it, if it ends its annotations with IS_LEADER."""
    if not HEADER_SIZE <= len(received) <= _LARGEST:
        return None
    start, size, annotated = _SIZES.unpack_from(received)
    others = annotated - len(_IS_LEADER)
    mark = HEADER_SIZE + others
    if others < 0 or not received.startswith(_IS_LEADER, mark):
        return None
    return _SIZES.pack(start, size, others) + received[_SIZES.size : mark] + received[HEADER_SIZE + annotated :]


def read_typed_reply(received: bytes, sequence: int) -> list[Any] | None:
    """Return a list with the Packed result of a typed call."""
    data = memoryview(received)[HEADER_SIZE + _AFTER_TYPED_HEADER.size :]
    if not data or len(received) > config.MAX_MESSAGE_SIZE:
        return None
    header = _REPLY_WITHOUT_ID.unpack_from(received)[:-1]
    if header != (_REPLY_START, sequence, 1 + len(data), _FINGERPRINT_SIZE, MAGIC):
        return None
    annotation, fingerprint, first_byte = _AFTER_TYPED_HEADER.unpack_from(received, HEADER_SIZE)
    if annotation != _FINGERPRINT or first_byte != _PACKED_RESULT:
        return None
    return [_packed.Packed(data, fingerprint)]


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
    except Exception:  # noqa: BLE001 - the slow path reports it
        return None
    return results if size <= config.MAX_MESSAGE_SIZE else None
