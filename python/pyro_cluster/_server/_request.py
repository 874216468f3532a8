"""Describes a request in Pyro's ``current_context``, and for ``current_call()``."""

from __future__ import annotations

import math
import time
import uuid

from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_CORR_ID, FLAGS_ONEWAY

from .._codec import _annotations
from .._codec._wire import Message
from .._io._ids import fresh_id
from ._connection import Connection
from ._context import CallInfo, Identity

_UNKNOWN_SAFETY = uuid.SafeUUID.unknown
_set_attribute = object.__setattr__


def enter(connection: Connection, request: Message) -> CallInfo:
    """Remove the annotations that are about this hop, since stock proxies would send them on with nested calls."""
    now, deadline = time.monotonic(), math.inf
    annotations, flags = request.annotations, request.flags
    milliseconds = annotations.pop(_annotations.DEADLINE, b"")
    if len(milliseconds) == 4 and not flags & FLAGS_ONEWAY:
        deadline = now + int.from_bytes(milliseconds, "big") / 1000

    identity = connection.identity if connection.credentials is None else _client_of_leader(annotations)
    call = CallInfo(identity, now, deadline, fresh_id())
    if not flags & FLAGS_CORR_ID:
        request.corr_id = call._id
    if annotations:
        _take_annotations(call, annotations, connection.is_ours)

    # UUID's constructor checks its many forms of arguments, which would be a tenth of the work for a small call.
    correlation_id = object.__new__(uuid.UUID)
    _set_attribute(correlation_id, "int", int.from_bytes(request.corr_id, "big"))
    _set_attribute(correlation_id, "is_safe", _UNKNOWN_SAFETY)

    values = current_context.__dict__  # this thread's; each access of an attribute would look it up again
    values["correlation_id"] = correlation_id
    values["client"] = connection
    values["client_sock_addr"] = connection.peer
    values["seq"] = request.seq
    values["msg_flags"] = flags
    values["serializer_id"] = request.serializer_id
    values["annotations"] = annotations
    values["response_annotations"] = {}
    return call


def _client_of_leader(annotations: dict[str, bytes]) -> Identity:
    """The leader names the client for which it calls a replica. That of an earlier release does not."""
    who = bytes(annotations.pop(_annotations.CALLER, b""))
    return Identity(who[1:].decode(errors="replace") or None, who[:1] == b"L", token=True, certificate=True)


def _take_annotations(call: CallInfo, annotations: dict[str, bytes], is_ours: bool) -> None:
    """A stock proxy may only be sending on what its own caller has sent, so its annotations are ignored."""
    call_id = annotations.pop(_annotations.CALL_ID, b"")
    may_hand_back = annotations.pop(_annotations.HAND_BACK, None) is not None
    annotations.pop(_annotations.IDEMPOTENCY_KEY, None)
    annotations.pop(_annotations.REPLY_CACHE_ID, None)
    if is_ours:
        call._may_hand_back = may_hand_back
        if len(call_id) == 16:
            call._id = bytes(call_id)
    else:
        annotations.pop(_annotations.SHOWN_RESULT, None)
