"""Describes a request in Pyro's ``current_context``, and for ``current_call()``."""

from __future__ import annotations

import math
import time
import uuid
from typing import Any

from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_CORR_ID, FLAGS_ONEWAY

from .._codec import _annotations
from .._codec._wire import Message
from .._io._ids import as_uuid, fresh_uuid
from ._connection import Connection
from ._context import CallInfo, Identity


def enter(connection: Connection, request: Message) -> CallInfo:
    """Fill ``current_context`` for a request, and return its call.

    Hop-by-hop annotations are removed, since stock proxies would forward them with nested calls.
    """
    now, deadline = time.monotonic(), math.inf
    annotations, flags = request.annotations, request.flags
    milliseconds = annotations.pop(_annotations.DEADLINE, b"")
    if len(milliseconds) == 4 and not flags & FLAGS_ONEWAY:
        deadline = now + int.from_bytes(milliseconds, "big") / 1000

    identity = connection.identity if connection.credentials is None else client_of_leader(annotations)
    own_id, correlation_id = fresh_uuid()
    call = CallInfo(identity, now, deadline, own_id)
    if flags & FLAGS_CORR_ID:
        correlation_id = as_uuid(request.corr_id)
    else:
        request.corr_id = own_id
    if annotations:
        _take_annotations(call, annotations, connection.is_ours)
    describe(connection, request.seq, flags, request.serializer_id, correlation_id, annotations)
    return call


def describe(
    connection: Connection,
    sequence: int,
    flags: int,
    serializer_id: int,
    correlation_id: uuid.UUID,
    annotations: dict[str, bytes],
) -> dict[str, Any]:
    """Fill this thread's ``current_context``, and return the dict that holds its attributes."""
    values: dict[str, Any] = current_context.__dict__  # each access of an attribute would look it up again
    values["correlation_id"] = correlation_id
    values["client"] = connection
    values["client_sock_addr"] = connection.peer
    values["seq"] = sequence
    values["msg_flags"] = flags
    values["serializer_id"] = serializer_id
    values["annotations"] = annotations
    values["response_annotations"] = {}
    return values


def client_of_leader(annotations: dict[str, bytes]) -> Identity:
    """Return the client on whose behalf the leader calls a replica. Leaders of earlier releases name no client."""
    who = bytes(annotations.pop(_annotations.CALLER, b""))
    return Identity(who[1:].decode(errors="replace") or None, who[:1] == b"L", token=True, certificate=True)


def _take_annotations(call: CallInfo, annotations: dict[str, bytes], is_ours: bool) -> None:
    """Move the hop-by-hop annotations into the call.

    A stock proxy's annotations are dropped, since it may merely be forwarding those of its own caller.
    """
    call_id = annotations.pop(_annotations.CALL_ID, b"")
    may_push_back = annotations.pop(_annotations.PUSHBACK, None) is not None
    annotations.pop(_annotations.IDEMPOTENCY_KEY, None)
    annotations.pop(_annotations.REPLY_CACHE_ID, None)
    if is_ours:
        call._may_push_back = may_push_back
        if len(call_id) == 16:
            call._id = bytes(call_id)
    else:
        annotations.pop(_annotations.SHOWN_RESULT, None)
