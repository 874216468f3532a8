"""Pyro's protocol on one connection, which carries one call at a time."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any

from Pyro5 import errors, protocol, serializers

from .. import _contract
from .._codec import _codes, _remote_exceptions, _values
from .._codec._encoding import PACKED, ClientCodec
from .._codec._values import Serializer
from .._codec._wire import HEADER_SIZE, MAX_HANDSHAKE_BYTES, Message, encode
from .._io._runtime import RemoteStopIteration, Stream, is_deadline
from .._settings import _token

# A firewall may forget a connection and tell nobody. After these seconds without a reply, ping before the next call.
_TRUST_IDLE = 30.0
_TRUST_ONEWAY = 1.0


class Refused(errors.CommunicationError):  # type: ignore[misc]
    """The server rejected the handshake."""


class Metadata:
    """What an object offers, according to the handshake."""

    def __init__(self, meta: Mapping[str, Any], annotations: Mapping[str, bytes]) -> None:
        self.methods = frozenset[str](meta["methods"])
        self.oneway = frozenset[str](meta["oneway"])
        self.attributes = frozenset[str](meta["attrs"])
        self.contracts, self.time_limits = _contract.parse(bytes(annotations.get("PCCT", b"")))
        self.sessionless = "PCNS" in annotations
        """Whether the server says that it keeps no instance per connection."""
        self.max_request = int.from_bytes(annotations.get("PCMX", b""), "big")
        """The size of the largest request that the server takes. Only servers in Go have one."""
        self.heeds_deadlines = bool(self.max_request) or "PCDL" in annotations
        self.takes_call_ids = "PCCI" in annotations


class Connection:
    """A connection to one object. After an exception, other than a timeout of receive(), it must be closed."""

    metadata: Metadata
    codec: ClientCodec

    def __init__(self, stream: Stream, serializer: Serializer, owner: Callable[[], object]) -> None:
        self.stream = stream
        self.serializer = serializer
        self.owner = owner
        """A weak reference to the member that made it."""
        self.ips: list[str] = []
        """The addresses that the server's host had when it was made."""
        self.pinned = False
        """Whether it belongs to a session, and not to the pool."""
        self.trusted_until = 0.0
        self.idle_since = 0.0
        self.backlog_until = 0.0
        """Until when one-way calls can explain a late reply."""
        self._sequence = 0
        self._sending = False
        self._chunks: list[bytes] = []  # of a reply that is incomplete; the first has the header

    async def handshake(self, object_id: str, value: object, deadline: float, token: bytes = b"") -> None:
        payload = self.serializer.dumps({"handshake": value, "object": object_id})
        # PCAB asks for the annotations of core/DESIGN.md, on a plain connection.
        annotations = {"PCAB": b"\0", "PCNS": b"", PACKED: b""}
        if token:
            annotations[_token.ANNOTATION] = token
        try:
            await self.stream.send(self._encode(protocol.MSG_CONNECT, 0, payload, annotations, None), deadline)
            reply = await self._read(deadline)
        except ConnectionError as error:
            if len(payload) <= MAX_HANDSHAKE_BYTES:
                raise
            # Its refusal is lost if it hangs up while the rest is on the way.
            raise Refused(f"the server hung up on a handshake of {len(payload):,} bytes: is that too large?") from error
        try:
            answer = serializers.serializers_by_id[reply.serializer_id].loads(reply.data)
            if reply.type == protocol.MSG_CONNECTOK:
                self.metadata = Metadata(answer["meta"], reply.annotations)
                replicated = "pc_set_state" in self.metadata.methods and self.metadata.max_request > 0
                self.codec = ClientCodec(self.serializer, PACKED in reply.annotations, replicated)
                return
        except Exception as error:
            raise errors.ProtocolError(f"invalid reply to the handshake: {error!r}") from error
        refused = Refused(str(answer))
        setattr(refused, _codes.ATTRIBUTE, bytes(reply.annotations.get("PCER", b"")).decode(errors="replace"))
        raise refused

    async def send_ping(self, deadline: float) -> None:
        await self.stream.send(self._encode(protocol.MSG_PING, 0, b"ping", None, None), deadline)

    def request(
        self,
        payload: bytes,
        oneway: bool = False,
        annotations: Mapping[str, bytes] | None = None,
        correlation_id: uuid.UUID | None = None,
    ) -> bytes:
        """Return the message for the next call. An exception leaves the connection usable."""
        if limit := self.metadata.max_request:
            size = len(payload) + sum(8 + len(value) for value in (annotations or {}).values())
            if size > limit:
                raise errors.MessageTooLargeError(f"the request has {size} bytes, and the server takes {limit}")
        if oneway:
            now = time.monotonic()
            self.trusted_until, self.backlog_until = min(self.trusted_until, now + _TRUST_ONEWAY), now + _TRUST_IDLE
        flags = protocol.FLAGS_ONEWAY if oneway else 0
        return self._encode(protocol.MSG_INVOKE, flags, payload, annotations, correlation_id)

    def _encode(
        self,
        kind: int,
        flags: int,
        payload: bytes,
        annotations: Mapping[str, bytes] | None,
        correlation_id: uuid.UUID | None,
    ) -> bytes:
        self._sequence = self._sequence % 0xFFFE + 1  # 0xFFFF is reserved for the server
        correlation = correlation_id.bytes if correlation_id else b""
        return encode(kind, flags, self._sequence, self.serializer.serializer_id, payload, annotations, correlation)

    async def begin(self, request: bytes) -> None:
        """Send as much of a request as needs no waiting. receive() sends the rest."""
        try:
            await self.stream.send(request, 0.0)
        except TimeoutError as error:
            if not is_deadline(error):
                raise
            self._sending = True

    async def receive(self, deadline: float, kind: int = protocol.MSG_RESULT) -> Message:
        """Return the reply to the last request."""
        if self._sending:
            await self.stream.send(b"", deadline)
            self._sending = False
        reply = await self._read(deadline)
        if reply.type != kind or reply.seq != self._sequence:
            raise errors.ProtocolError(
                f"the reply has type {reply.type} and sequence number {reply.seq}, want {kind} and {self._sequence}"
            )
        return reply

    async def _read(self, deadline: float) -> Message:
        chunks = self._chunks
        if not chunks:
            chunks.append(await self.stream.receive(deadline))
        while len(chunks[0]) < HEADER_SIZE:
            chunks[0] += await self.stream.receive(deadline)
        message = Message(received := chunks[0])
        if message.size != len(received):
            missing = message.size - sum(map(len, chunks))
            while missing > 0:
                chunks.append(await self.stream.receive(deadline))
                missing -= len(chunks[-1])
            if missing:
                raise errors.ProtocolError("the server has sent more than the reply")
            received = b"".join(chunks)
        chunks.clear()
        message.complete(received)
        self.trusted_until = time.monotonic() + _TRUST_IDLE
        return message

    def decode(self, reply: Message, typed: bool = False) -> Any:
        """Return the value or the exception in a reply."""
        if reply.serializer_id != self.serializer.serializer_id:
            raise errors.SerializeError(f"invalid serializer in response: {reply.serializer_id}")
        if not reply.flags & protocol.FLAGS_EXCEPTION:
            return self.codec.load_result(reply, typed)
        exception = _remote_exceptions.load(self.serializer, bytes(reply.data))
        self.codec.check_unpacked(exception)
        if isinstance(exception, (errors.CommunicationError, errors.SecurityError)):
            self.close()  # the server closes its end after these
        if isinstance(exception, StopIteration):
            return RemoteStopIteration(exception)
        return _values.explain(exception, "the server cannot read a value")

    def close(self) -> None:
        self.stream.close()
