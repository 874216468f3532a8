"""How the calls of one method go over one connection. The first call computes the route, and caches it."""

from __future__ import annotations

import math
import struct
import time

from .._codec import _annotations
from .._codec._fast_messages import CALL_ID, PUSHBACK
from .._codec._large import SPLIT_FROM, Pieces
from .._codec._typing import Typing
from .._codec._wire import encode_annotations
from .._contract import Contract
from .._io._ids import fresh_id
from ._call import DESCRIBE, GET_ATTRIBUTE, SET_ATTRIBUTE, Call, Method
from ._connection import Connection, Metadata
from ._keys import Keys

_DEADLINE = struct.Struct("!4sII")  # the annotation, with its name and its length
_DEADLINE_NAME = _annotations.DEADLINE.encode()
_MAX_MILLISECONDS = 0xFFFFFFFF


def is_offered(method: Method, metadata: Metadata) -> bool:
    if method.request in (GET_ATTRIBUTE, SET_ATTRIBUTE):
        return method.name in metadata.attributes
    return method.name in metadata.methods or (method.request == DESCRIBE and method.name in metadata.attributes)


def contract_for(method: Method, metadata: Metadata, server_decides: bool) -> Contract:
    """Return the contract of a call. A stock server need not announce one, so the caller's contract counts there."""
    if method.request == GET_ATTRIBUTE:
        return Contract.READ_ONLY
    announced = metadata.contracts.get(method.name, Contract.PLAIN)
    if method.request == SET_ATTRIBUTE and announced is Contract.READ_ONLY:
        return Contract.PLAIN  # READ_ONLY applies only to reading the property.
    return announced if server_decides else max(announced, method.declared)


class Route:
    """A method at one server."""

    __slots__ = (
        "_heeds_deadlines",
        "_object_id",
        "_takes_ids",
        "allows_fast_path",
        "contract",
        "is_numbered",
        "may_be_hedged",
        "offers_pushback",
        "oneway",
        "repeatable",
        "time_limit",
    )

    def __init__(self, method: Method, connection: Connection, object_id: str, contract: Contract) -> None:
        metadata = connection.metadata
        self.contract = contract
        self.oneway = method.request in metadata.oneway
        self.is_numbered = contract is Contract.NUMBERED and not self.oneway
        """Whether a call gets an idempotency key."""
        self.repeatable = self.is_numbered or contract in (Contract.IDEMPOTENT, Contract.READ_ONLY)
        is_declared_hedged = contract is Contract.IDEMPOTENT and method.name in metadata.hedged
        self.may_be_hedged = contract is Contract.READ_ONLY or is_declared_hedged
        """Whether ``hedge_after`` applies. The loser of an idempotent call could undo the caller's next write."""
        self.offers_pushback = metadata.offers_pushback and not self.oneway and not self.is_numbered
        self.time_limit = metadata.time_limits.get(method.name)
        needs_more = self.oneway or self.time_limit is not None or method.request == DESCRIBE
        self.allows_fast_path = connection.has_fast_path and not needs_more
        """Whether a first attempt can take the fast path."""
        self._object_id = object_id
        self._heeds_deadlines = metadata.heeds_deadlines and not self.oneway
        self._takes_ids = metadata.takes_call_ids

    def identify(self, call: Call, keys: Keys) -> None:
        """Give a repeatable call an idempotency key or a call id, by which the servers recognize a retry."""
        if call.key is not None:
            return
        if self.is_numbered:
            call.key = keys.next()
            call.annotations[_annotations.IDEMPOTENCY_KEY] = call.key.annotation
        elif not call.id:
            call.id = fresh_id()

    def request(self, call: Call, connection: Connection, limit: float, may_push_back: bool = False) -> bytes | Pieces:
        """Return the message for one attempt, which ends at ``limit``. An exception leaves the connection usable."""
        codec, encoded = connection.codec, call.encoded
        if encoded is None or encoded[:2] != (codec.kind, self._object_id):
            payload, added = codec.dump_call(
                self._object_id,
                call.method.request,
                call.args,
                call.kwargs,
                call.may_pack and not self.oneway,
                call.has_dumped_arguments,
                call.kinds,
                call.typed is Typing.STRICT,
            )
            call.encoded = codec.kind, self._object_id, payload, added
        else:
            _, _, payload, added = encoded

        annotations = encode_annotations({**call.annotations, **added}) if call.annotations or added else b""
        if self._heeds_deadlines and limit != math.inf:
            milliseconds = int(1000 * (limit - time.monotonic())) + 1
            if not 0 < milliseconds <= _MAX_MILLISECONDS:
                milliseconds = min(max(milliseconds, 1), _MAX_MILLISECONDS)
            annotations += _DEADLINE.pack(_DEADLINE_NAME, 4, milliseconds)
        if call.id and self._takes_ids:
            annotations += CALL_ID + call.id
        if may_push_back:
            annotations += PUSHBACK
        if len(payload) >= SPLIT_FROM and not self.oneway:
            return connection.large_request(payload, annotations, call.correlation_id)
        return connection.request(bytes(payload), self.oneway, annotations, call.correlation_id)
