"""Describes a request in Pyro's ``current_context``, and for ``current_call()``."""

from __future__ import annotations

import math
import time
import uuid
from typing import Any

from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_CORR_ID, FLAGS_ONEWAY

from .._codec import _annotations
from .._codec._received import Received
from .._codec._wire import Message
from .._io._ids import as_uuid, fresh_uuid
from ._connection import Connection
from ._context import CallInfo, Identity


def begin(
    connection: Connection,
    sequence: int,
    flags: int,
    serializer_id: int,
    correlation_id: uuid.UUID,
    annotations: dict[str, bytes],
    timeout: float,
    call_id: bytes,
    may_push_back: bool,
) -> CallInfo:
    """Fill this thread's ``current_context`` from the parts of a request, and return its call. Both paths do so here."""
    values: dict[str, Any] = current_context.__dict__  # each access of an attribute would look it up again
    values["correlation_id"] = correlation_id
    values["client"] = connection
    values["client_sock_addr"] = connection.peer
    values["seq"] = sequence
    values["msg_flags"] = flags
    values["serializer_id"] = serializer_id
    values["response_annotations"] = {}

    identity = connection.identity if connection.credentials is None else _client_of_leader(annotations)
    values["annotations"] = Received(annotations) if annotations else annotations
    now = time.monotonic()
    call = CallInfo(identity, now, now + timeout, call_id)
    call._may_push_back = may_push_back
    return call


def enter(connection: Connection, request: Message) -> CallInfo:
    """Begin the call of any request.

    Hop-by-hop annotations are removed, so that a method which passes all annotations on does not forward them.
    """
    annotations, flags = request.annotations, request.flags
    timeout = math.inf
    milliseconds = annotations.pop(_annotations.DEADLINE, b"")
    if len(milliseconds) == 4 and not flags & FLAGS_ONEWAY:
        timeout = int.from_bytes(milliseconds, "big") / 1000

    own_id, correlation_id = fresh_uuid()
    if flags & FLAGS_CORR_ID:
        correlation_id = as_uuid(request.corr_id)
    else:
        request.corr_id = own_id

    sent_id, may_push_back = _take_annotations(annotations, connection.is_ours) if annotations else (b"", False)
    call_id = bytes(sent_id) if len(sent_id) == 16 else own_id
    serializer_id = request.serializer_id
    call = begin(
        connection, request.seq, flags, serializer_id, correlation_id, annotations, timeout, call_id, may_push_back
    )
    if annotations:  # The codec will remove its own annotations, and the method must not see them.
        request.annotations = current_context.annotations
    return call


def part_of(request: CallInfo, suffix: str) -> CallInfo:
    """Return a call that shares its request's context but has no reply: one of a batch, or a one-way call."""
    call = CallInfo(request._identity, time.monotonic(), request._deadline, request._id, suffix)
    call._notes = request._notes
    return call


def _client_of_leader(annotations: dict[str, bytes]) -> Identity:
    """Return the client on whose behalf the leader calls a replica."""
    who = bytes(annotations.pop(_annotations.CALLER, b""))
    return Identity(who[1:].decode(errors="replace") or None, who[:1] == b"L", token=True, certificate=True)


def _take_annotations(annotations: dict[str, bytes], is_ours: bool) -> tuple[bytes, bool]:
    """Remove the hop-by-hop annotations. Return the call id, if there is one, and whether pushback is allowed.

    A stock proxy's annotations are ignored, since it may merely be forwarding those of its own caller.
    """
    call_id = annotations.pop(_annotations.CALL_ID, b"")
    may_push_back = annotations.pop(_annotations.PUSHBACK, None) is not None
    annotations.pop(_annotations.IDEMPOTENCY_KEY, None)
    annotations.pop(_annotations.REPLY_CACHE_ID, None)
    if is_ours:
        return call_id, may_push_back
    annotations.pop(_annotations.SHOWN_RESULT, None)
    return b"", False
