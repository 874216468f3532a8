"""Pyro's protocol on one connection, which carries one call at a time."""

from __future__ import annotations

import math
import time
import uuid
from collections.abc import Callable, Mapping
from typing import Any

from Pyro5 import errors, protocol, serializers

from .. import _contract
from .._codec import _annotations, _codes, _fast_messages, _remote_exceptions, _values
from .._codec._encoding import ClientCodec
from .._codec._large import MessageBuffer, Pieces
from .._codec._typing import Typing
from .._codec._values import Serializer
from .._codec._wire import HEADER_SIZE, MAX_HANDSHAKE_BYTES, Message, encode, encode_annotations, encode_large
from .._io._runtime import RemoteStopIteration, Stream, check_deadline

# A firewall may forget a connection and tell nobody. After these seconds without a reply, ping before the next call.
TRUST_IDLE = 30.0
_TRUST_ONEWAY = 1.0

# A connection that carried a reply within these seconds is reused without a check, which saves a system call. A server
# of this package never closes such a connection, and a check could miss so recent a crash anyway.
JUST_USED = 0.0001

_NOT_A_RESULT = protocol.FLAGS_EXCEPTION | protocol.FLAGS_ITEMSTREAMRESULT


class Refused(errors.CommunicationError):  # type: ignore[misc]
    """The server rejected the handshake."""


class NotSent(ConnectionResetError):
    """A multiplexed connection has ended before any byte of the request was written."""

    def __init__(self, message: str = "the connection was closed") -> None:
        super().__init__(message)


class Metadata:
    """What an object offers, according to the handshake."""

    def __init__(self, meta: Mapping[str, Any], annotations: Mapping[str, bytes]) -> None:
        self.methods = frozenset[str](meta["methods"])
        self.oneway = frozenset[str](meta["oneway"])
        self.attributes = frozenset[str](meta["attrs"])
        announced = bytes(annotations.get(_annotations.CONTRACTS, b""))
        self.contracts, self.time_limits = _contract.parse(announced)
        self.hedged = _contract.parse_hedged(announced) if b" hedged" in announced else frozenset[str]()
        self.sessionless = _annotations.NO_SESSION in annotations
        """Whether the server says that it keeps no instance per connection."""
        self.max_request = int.from_bytes(annotations.get(_annotations.MAX_BYTES, b""), "big")
        """The size of the largest request that the server takes. Only servers in Go have one."""
        self.heeds_deadlines = bool(self.max_request) or _annotations.DEADLINE in annotations
        self.takes_call_ids = _annotations.CALL_ID in annotations
        self.offers_pushback = _annotations.PUSHBACK in annotations
        self.is_own_server = self.sessionless
        """Whether it is a server of this project, or a replicated object. A router may lead to a stock server."""
        self.is_package = self.sessionless and not self.max_request
        self.is_replicated = "pc_set_state" in self.methods and self.max_request > 0
        """Whether a node answers for a replicated object."""
        self.has_shared_state = self.is_replicated or _contract.Contract.NUMBERED in self.contracts.values()
        """Whether it is a replicated object, in Python or in Go."""
        self.is_forwarded = self.is_replicated or _annotations.FORWARDED in annotations
        listed = b"" if self.is_forwarded else bytes(annotations.get(_annotations.THREADLESS, b""))
        self.threadless = frozenset(listed.decode(errors="replace").splitlines())
        """The methods whose calls on a multiplexed connection need no thread of the server."""
        self.derived: dict[Any, Any] = {}
        """A cache of values derived from this metadata, such as the route of each method."""


class Holder:
    """Stands for one proxy. It lives as long as that proxy, or a method or a call of it."""

    __slots__ = ("__weakref__",)


class Connection:
    """A connection to one object. After an exception, other than a timeout of receive(), it must be closed."""

    metadata: Metadata
    codec: ClientCodec
    is_lane = False
    """Whether it shares its socket with other calls."""
    is_multiplexed = False
    """Whether the handshake has agreed on multiplexing, so that _lanes.py must take the connection over."""
    holder: Callable[[], Holder | None] | None = None
    """A weak reference to the only proxy that may use it, if its server may keep a session instance for it."""

    def __init__(self, stream: Stream, serializer: Serializer, owner: Callable[[], object]) -> None:
        self.stream = stream
        self.serializer = serializer
        self._serializer_id: int = serializer.serializer_id
        self.owner = owner
        """A weak reference to the member that made it."""
        self.ips: list[str] = []
        """The addresses that the server's host had when it was made."""
        self.pinned = False
        """Whether it belongs to a session, and not to the pool."""
        self.is_expendable = False
        """Whether the pool may close it to save a file: it cannot have a session instance, and leads to no node."""
        self.is_closed = False
        self.trusted_until = 0.0
        self.idle_since = 0.0
        self.backlog_until = 0.0
        """The time until which a backlog of one-way calls can explain a late reply."""
        self.drain_notice_at = -math.inf
        """When the server last said that it is stopping, and still works on the request."""
        self.piece_at = -math.inf
        """When the latest piece of a reply has arrived that came in several."""
        self.was_broken_before = False
        """Whether the connection has failed at the first bytes of a request."""
        self.is_at_leader = False
        """Whether the latest fast-path reply has come from the leader, for a replicated object."""
        self._sequence = 0
        self._is_sent = True  # whether the last request has been sent completely
        self._unsent_pieces: list[bytes] = []  # the part of a large request that the stream has not got yet
        self._unread = b""  # the start of a message
        self._incomplete: tuple[Message, MessageBuffer] | None = None  # a message whose header has been read

    def is_for(self, holder: Holder | None) -> bool:
        """Report whether a proxy may use the connection. None stands for a caller that takes only shared ones."""
        return self.holder is None or (holder is not None and self.holder() is holder)

    def is_orphan(self) -> bool:
        """Report whether the only proxy that may use it has been collected."""
        return self.holder is not None and self.holder() is None

    async def handshake(
        self, object_id: str, value: object, deadline: float, token: bytes = b"", flags: int = 0
    ) -> None:
        payload = self.serializer.dumps({"handshake": value, "object": object_id})
        # ABILITIES asks for the annotations of core/PROTOCOL.md.
        abilities = bytes([_annotations.TAKES_DRAIN_NOTICES | flags])
        annotations = {_annotations.ABILITIES: abilities, _annotations.NO_SESSION: b"", _annotations.PACKED: b""}
        if token:
            annotations[_annotations.SERVER_TOKEN] = token
        try:
            await self.stream.send(
                self._encode(protocol.MSG_CONNECT, payload, encode_annotations(annotations)), deadline
            )
            reply = await self._read(deadline)
        except ConnectionError as error:
            if len(payload) <= MAX_HANDSHAKE_BYTES:
                raise
            # The server's refusal is lost if it hangs up while the handshake is still being sent.
            raise Refused(f"the server hung up on a handshake of {len(payload):,} bytes: is that too large?") from error
        try:
            answer = _values.loads(serializers.serializers_by_id[reply.serializer_id], reply.data)
            if reply.type == protocol.MSG_CONNECTOK:
                self.trusted_until = time.monotonic() + TRUST_IDLE
                self.metadata = Metadata(answer["meta"], reply.annotations)
                replicated = self.metadata.is_replicated
                self.codec = ClientCodec(self.serializer, _annotations.PACKED in reply.annotations, replicated)
                agreed = reply.annotations.get(_annotations.ABILITIES) or b"\0"
                self.is_multiplexed = bool(agreed[0] & abilities[0] & _annotations.MULTIPLEXED)
                return
        except Exception as error:
            raise errors.ProtocolError(f"invalid reply to the handshake: {error!r}") from error
        refused = Refused(str(answer))
        code = bytes(reply.annotations.get(_annotations.ERROR_CODE, b""))
        setattr(refused, _codes.ATTRIBUTE, code.decode(errors="replace"))
        raise refused

    async def send_ping(self, deadline: float) -> None:
        await self.stream.send(self._encode(protocol.MSG_PING, b"ping"), deadline)

    def _encode(self, kind: int, payload: bytes, annotations: bytes = b"") -> bytes:
        return encode(kind, 0, self.next_sequence(), self._serializer_id, payload, annotations)

    def next_sequence(self) -> int:
        sequence = self._sequence = self._sequence % 0xFFFE + 1  # 0xFFFF is reserved for the server
        return sequence

    @property
    def has_fast_path(self) -> bool:
        """Whether both ends write and read the messages of _fast_messages.py."""
        metadata = self.metadata
        if metadata.is_replicated:
            return self._serializer_id == _values.SERPENT
        takes_annotations = metadata.heeds_deadlines and metadata.takes_call_ids
        return metadata.is_package and takes_annotations and self.codec.packs_directly

    def request(
        self, payload: bytes, oneway: bool = False, annotations: bytes = b"", correlation_id: uuid.UUID | None = None
    ) -> bytes:
        """Return the message for the next call. An exception leaves the connection usable."""
        self._check_size(len(payload) + len(annotations))
        flags = 0
        if oneway:
            now = time.monotonic()
            flags = protocol.FLAGS_ONEWAY
            self.trusted_until = min(self.trusted_until, now + _TRUST_ONEWAY)
            self.backlog_until = now + TRUST_IDLE
            self.stream.linger_on_close()
        sequence = self.next_sequence()
        correlation = correlation_id.bytes if correlation_id else b""
        return encode(protocol.MSG_INVOKE, flags, sequence, self._serializer_id, payload, annotations, correlation)

    def large_request(
        self, payload: bytes | Pieces, annotations: bytes, correlation_id: uuid.UUID | None
    ) -> bytes | Pieces:
        """Like ``request``, but do not copy the payload. The call must expect a reply."""
        self._check_size(len(payload) + len(annotations))
        sequence = self.next_sequence()
        correlation = correlation_id.bytes if correlation_id else b""
        return encode_large(protocol.MSG_INVOKE, 0, sequence, self._serializer_id, payload, annotations, correlation)

    def _check_size(self, size: int) -> None:
        limit = self.metadata.max_request
        if limit and size > limit:
            raise errors.MessageTooLargeError(f"the request has {size} bytes, and the server takes {limit}")

    def begin(self, request: bytes | Pieces) -> bool:
        """Begin to send a request without waiting, and report whether that was all of it. receive() sends the rest."""
        try:
            is_sent = self._begin_pieces(request) if isinstance(request, Pieces) else self.stream.begin(request)
        except OSError:
            self.was_broken_before = True
            raise
        self._is_sent = is_sent
        return is_sent

    def _begin_pieces(self, request: Pieces) -> bool:
        """Send only the first piece. If a later one fails, the request itself may have crashed the server."""
        first, *self._unsent_pieces = request.pieces
        return self.stream.begin(first) and not self._unsent_pieces

    async def _send_rest(self, deadline: float) -> None:
        await self.stream.send(b"", deadline)
        while self._unsent_pieces:
            await self.stream.send(self._unsent_pieces.pop(0), deadline)
            if self._unsent_pieces:
                check_deadline(deadline)
        self._is_sent = True

    async def receive(self, deadline: float, kind: int = protocol.MSG_RESULT) -> Message:
        """Return the reply to the last request, and skip the drain notices that precede it."""
        if not self._is_sent:
            await self._send_rest(deadline)

        received = b"" if self._unread or self._incomplete else await self.stream.receive(deadline)
        if len(received) >= HEADER_SIZE and (reply := Message(received)).size == len(received):
            reply.complete(received)
        else:
            self._unread += received
            reply = await self._read(deadline)
        while _annotations.DRAINING in reply.annotations:
            self.drain_notice_at = time.monotonic()
            if not self._unread:
                check_deadline(deadline)
            reply = await self._read(deadline)
        self.trusted_until = time.monotonic() + TRUST_IDLE

        if reply.type != kind or reply.seq != self._sequence:
            raise errors.ProtocolError(
                f"the reply has type {reply.type} and sequence number {reply.seq}, want {kind} and {self._sequence}"
            )
        return reply

    def take_fast_reply(self, received: bytes, now: float, typed: Typing) -> list[Any] | None:
        """Return a list with the result, if the first bytes after a request are a fast-path reply.

        Otherwise keep them, so that receive() goes on with them.
        """
        reply = self._as_from_member(received) if self.metadata.is_replicated else received
        results = _fast_messages.read_reply(reply, self._sequence)
        if results is None and typed:
            results = _fast_messages.read_typed_reply(reply, self._sequence)
        if results is None:
            self._unread = received
        else:
            self.trusted_until = now + TRUST_IDLE
        return results

    def _as_from_member(self, received: bytes) -> bytes:
        """Return a node's reply as the replica has written it, or nothing if the slow path has to read it."""
        if not self.codec.member_packs:
            return b""  # The codec must see the first packed reply.
        unmarked = _fast_messages.without_leader_mark(received)
        self.is_at_leader = unmarked is not None
        return unmarked or received

    async def _read(self, deadline: float) -> Message:
        """Read a message that may come in pieces. After a timeout, the next call goes on with it."""
        if self._incomplete is None:
            while len(self._unread) < HEADER_SIZE:
                self._unread += await self.stream.receive(deadline)
            received, self._unread = self._unread, b""
            message = Message(received)
            if len(received) < message.size:
                buffer = MessageBuffer(message.size)
                buffer.add(received)
                self._incomplete = message, buffer
        if self._incomplete is not None:
            message, buffer = self._incomplete
            while buffer.missing > 0:
                buffer.add(await self.stream.receive(deadline))
                self.piece_at = time.monotonic()
                if buffer.missing > 0:
                    check_deadline(deadline)
            received, self._incomplete = buffer.received(), None

        message.complete(received)
        if len(received) > message.size:
            if _annotations.DRAINING not in message.annotations:
                raise errors.ProtocolError("the server has sent more than the reply")
            self._unread = received[message.size :]
        return message

    def decode(self, reply: Message, typed: Typing = Typing.OFF, is_item: bool = False) -> Any:
        """Return the value or the exception in a reply."""
        if reply.serializer_id != self._serializer_id:
            raise errors.SerializeError(f"invalid serializer in response: {reply.serializer_id}")
        if not reply.flags & _NOT_A_RESULT:
            return self.codec.load_result(reply, typed)
        if reply.flags & protocol.FLAGS_ITEMSTREAMRESULT:
            return None  # its exception is only a notice for clients that know no iterators
        exception = _remote_exceptions.load(self.serializer, bytes(reply.data))
        self.codec.check_unpacked(exception)
        # A server of this project goes on after an item that it cannot send, and must be told to close the stream.
        is_ours = self.metadata.is_own_server or self.metadata.max_request > 0
        is_unsent_item = is_item and is_ours and isinstance(exception, errors.ProtocolError)
        if isinstance(exception, (errors.CommunicationError, errors.SecurityError)) and not is_unsent_item:
            self.close()  # the server closes its end after these
        if isinstance(exception, StopIteration):
            return RemoteStopIteration(exception)
        return _values.explain(exception, "the server cannot read a value")

    def close(self) -> None:
        self.is_closed = True
        self.stream.close()
