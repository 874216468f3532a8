"""The server's end of a connection: reads messages within a size limit, and writes replies."""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from Pyro5 import config, errors, protocol, socketutil
from Pyro5.callcontext import current_context

from .._codec import _annotations
from .._codec._large import MessageBuffer, Pieces
from .._codec._wire import HEADER_SIZE, PREFIX, SERVER_SEQUENCE, Message, encode, encode_annotations, encode_large
from .._io._runtime import poller
from ._caller import wait_until
from ._context import Identity
from ._held_replies import HeldReplies
from ._watcher import WATCHER

FIRST_READ = 1 << 14  # an idle connection has this much allocated
_PAUSE_MS = 250  # A busy iterator asks for its next item sooner.
_CHUNK = 1 << 20
_MAX_READ_AHEAD = 1 << 20
# Seconds that a wait lasts before its socket is watched, so that a short call does not pay for the watcher.
_UNWATCHED = 0.05


class KeptToken(NamedTuple):
    """The token of a handshake, which the guard may have to verify later."""

    token: str
    audience: str
    peer: Identity  # what the connection shows without the token
    connection: Callable[[], Connection | None]  # a weak reference


class Connection(socketutil.SocketConnection):  # type: ignore[misc]
    """A client's connection. Methods see it as ``current_context.client``."""

    is_lane = False
    is_multiplexed = False  # whether the handshake has agreed on that
    is_for_extra_calls = False  # whether its client multiplexes only calls that could wait
    held: HeldReplies | None = None  # None unless the peer is a leader that has asked for held replies
    latest_iterator = ""  # the id of the one that it has opened or read last

    def __init__(self, sock: socket.socket, peer: Any) -> None:
        super().__init__(sock)
        self.peer = peer
        self.is_ours = False  # False for a stock proxy, which may forward annotations that it does not know
        self.may_resume = True  # whether the client may go on with its iterators on another connection
        self.iterators: set[str] = set()  # the ids of those that it reads
        self.unread = b""  # received bytes that are not parsed yet
        self.credentials: object = None  # the result of validating the handshake
        self.snapshot: Iterator[bytes] = iter(())  # the frames that a leader has yet to fetch from a replica
        self.packs = False  # whether the handshake has allowed packed messages
        self.idle_since: float | None = time.monotonic()  # None during a request
        self.drain_pauses = 0.0  # total idle seconds between one-way calls since the drain began
        self.owes_reply = False  # True from the reading of a request until send_reply
        self.drain_notice = b""  # empty unless the client has asked for notices
        self._unsent_notice = b""  # the rest of a notice, which must precede any other message
        # While a reply is owed, the thread of a drain uses the socket too, and TLS allows only one user at a time.
        # Nobody blocks while holding this lock.
        self._sharing = threading.Lock()
        self._is_shared = False  # whether a drain has come to this connection
        self.certificate: dict[str, Any] | None = self.getpeercert()
        subject = (self.certificate or {}).get("subject", ())
        self.kept_token: KeptToken | None = None
        self.identity = Identity(dict(pair for part in subject for pair in part).get("commonName"))

    def read_header(self, *types: int) -> Message:
        if not self.unread:
            self.unread = self.receive(FIRST_READ)
        while len(self.unread) < HEADER_SIZE:
            if not PREFIX.startswith(self.unread[: len(PREFIX)]):
                raise errors.ProtocolError("invalid message or protocol version")
            self.unread += self.receive(FIRST_READ)
        message = Message(self.unread, any_size=True)  # read_body refuses one that is too large
        if message.type not in types:
            raise errors.ProtocolError(f"unexpected message of type {message.type}")
        return message

    def read_body(self, message: Message, limit: int | None) -> None:
        """Complete the message. After MessageTooLargeError the connection is still usable."""
        received, size = self.unread, message.size - HEADER_SIZE
        self.unread = received[message.size :]
        largest = config.MAX_MESSAGE_SIZE
        if limit is not None and limit < largest:
            largest = limit
        fits = size <= largest
        missing = message.size - len(received)
        if missing > 0:
            buffer = MessageBuffer(message.size)
            if fits:
                buffer.add(received)
            # An oversized message is read too, because a client reads no reply before it has sent everything.
            while missing:
                chunk = self.receive(min(missing, _CHUNK))
                missing -= len(chunk)
                if fits:
                    buffer.add(chunk)
            received = buffer.received()
        if not fits:
            raise errors.MessageTooLargeError(f"the message has {size} bytes, and the server takes {largest}")
        message.complete(received, largest)

    def receive(self, size: int) -> bytes:
        held = self.held
        if held:
            held.release()  # The leader may send nothing more until it has the replies.
        data: bytes = self.sock.recv(size)
        if not data:
            raise errors.ConnectionClosedError("the client has closed the connection")
        if held and self.idle_since is not None:
            held.note_request()
        return data

    def send_reply(self, reply: bytes | Pieces) -> None:
        """Send the reply to the current request. No drain notice interrupts or follows it."""
        # A drain sets _is_shared before it reads owes_reply, and this does the reverse. So one of the two sees the
        # other, and a call needs no lock unless the server drains.
        self.owes_reply = False
        if self._is_shared:
            self._finish_notice()
        held = self.held
        if held and (timed := held.hold(reply, has_next_request=bool(self.unread))):
            reply, held = timed, None  # A later reply releases this one.

        if isinstance(reply, Pieces):
            for piece in reply.pieces:
                self.sock.sendall(piece)
        else:
            sent = self.sock.send(reply)  # With TLS, sendall() is a slow loop in Python.
            if sent < len(reply):
                self.sock.sendall(memoryview(reply)[sent:])
        if held:
            held.release()

    def _finish_notice(self) -> None:
        with self._sharing:
            rest, self._unsent_notice = self._unsent_notice, b""
        if rest:
            self.sock.sendall(rest)

    def allow_drain_notices(self, serializer_id: int) -> None:
        chunks = encode_annotations({_annotations.DRAINING: b""})
        self.drain_notice = encode(protocol.MSG_RESULT, 0, SERVER_SEQUENCE, serializer_id, b"", chunks)

    def end_drain_notices(self) -> None:
        """Call this before the socket is closed, since another one may then get its descriptor."""
        with self._sharing:
            self.drain_notice = b""

    def send_drain_notice(self) -> None:
        """Tell a client that waits for a reply that this server drains. Any thread may call this, and it never blocks."""
        self._is_shared = True
        with self._sharing:
            if not (self.owes_reply and self.drain_notice):
                return
            # After a write that would have blocked, TLS requires the next one to have the same bytes.
            self._unsent_notice = self._unsent_notice or self.drain_notice
            with contextlib.suppress(OSError, ValueError), self._without_blocking():
                sent = self.sock.send(self._unsent_notice)
                self._unsent_notice = self._unsent_notice[sent:]

    def await_request_in_turn(self) -> None:
        """Wait until there is something to read. After a pause, let the watcher end the wait, which paces its threads."""
        is_decrypted = isinstance(self.sock, ssl.SSLSocket) and self.sock.pending()
        if self.unread or is_decrypted or poller(self.sock.fileno())(_PAUSE_MS):
            return
        readable = threading.Event()
        with WATCHER.watch(self.sock.fileno(), readable) as is_watched:
            if is_watched:
                readable.wait()

    def is_lost(self) -> bool:
        """Report whether the client is known to have hung up. Only the connection's own thread may ask."""
        try:
            if poller(self.sock.fileno())(0):
                self._read_ahead()
        except OSError, ValueError, errors.ConnectionClosedError:
            return True
        return False

    def wait(self, woken: threading.Event, deadline: float) -> None:
        """Wait until the event is set, the deadline passes, or the client may have hung up. Then clear the event."""
        watched_from = time.monotonic() + _UNWATCHED
        if not wait_until(woken, min(watched_from, deadline)) and watched_from < deadline:
            self._wait_watched(woken, deadline)
        woken.clear()

    def _wait_watched(self, woken: threading.Event, deadline: float) -> None:
        if len(self.unread) >= _MAX_READ_AHEAD:
            # The socket may stay readable, and is_lost() would read no further.
            wait_until(woken, deadline)
            return
        with WATCHER.watch(self.sock.fileno(), woken) as is_watched:
            if is_watched:  # otherwise the loop around wait() polls
                wait_until(woken, deadline)

    def _read_ahead(self) -> None:
        """Buffer what has arrived, without waiting.

        Peeking at the socket would miss an end that is behind other bytes: further requests, or TLS's close_notify.
        """
        with self._sharing, self._without_blocking():
            while len(self.unread) < _MAX_READ_AHEAD:
                self.unread += self.receive(FIRST_READ)

    @contextlib.contextmanager
    def _without_blocking(self) -> Iterator[None]:
        """End the block at the first use of the socket that would have to wait."""
        timeout = self.sock.gettimeout()
        self.sock.settimeout(0)
        try:
            with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                yield
        finally:
            self.sock.settimeout(timeout)

    def hidden_address(self) -> str | None:
        """Return this server's address if it is a primary, whose callers see only the nodes."""
        if self.credentials is None or not self.packs:
            return None
        host, port = self.sock.getsockname()[:2]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    def hang_up(self, how: int = socket.SHUT_RDWR) -> None:
        """End the connection from any thread."""
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self.sock, how)  # SSLSocket.shutdown would switch off encryption.


def reply_to(
    request: Message,
    payload: bytes,
    annotations: Mapping[str, bytes] | None = None,
    flags: int = 0,
    kind: int = protocol.MSG_RESULT,
) -> bytes:
    chunks = encode_annotations(annotations) if annotations else b""
    return encode(kind, flags, request.seq, request.serializer_id, payload, chunks, _correlation_id())


def large_reply_to(
    request: Message, payload: bytes | Pieces, annotations: Mapping[str, bytes], flags: int
) -> bytes | Pieces:
    chunks = encode_annotations(annotations)
    return encode_large(
        protocol.MSG_RESULT, flags, request.seq, request.serializer_id, payload, chunks, _correlation_id()
    )


def _correlation_id() -> bytes:
    correlation_id = current_context.correlation_id
    return correlation_id.int.to_bytes(16, "big") if correlation_id else b""
