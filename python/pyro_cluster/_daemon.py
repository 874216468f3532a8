"""A Pyro daemon that shuts down gracefully.

Pyro5 handles the handshakes and requests. This subclass owns the connections, because Pyro5's thread
pool takes its size, TLS and TCP_NODELAY from process-wide settings, and cannot drain.
"""

from __future__ import annotations

import contextlib
import logging
import socket
import ssl
import threading
import time
from collections.abc import Callable
from typing import Any

import Pyro5.errors
import Pyro5.protocol
import Pyro5.serializers
import Pyro5.server
import Pyro5.socketutil
from Pyro5.callcontext import current_context

from ._runtime import reset_after_fork

log = logging.getLogger("pyro_cluster.serve")

_HEADER_SIZE = 40
_HANDSHAKE_TIMEOUT = 10.0
_POLL_INTERVAL = 0.05  # while draining
_QUIET = 0.3  # seconds without a request, after which no more are taken to be on their way
_GRACE = 1.0  # the longest that clients get to notice that the server has left


class Connection(Pyro5.socketutil.SocketConnection):  # type: ignore[misc]
    """A client's connection, on which the daemon can look at a request before Pyro5 reads it."""

    def __init__(self, sock: socket.socket) -> None:
        super().__init__(sock)
        self.credentials: object = None  # what the validator made of the handshake
        self._unread = b""

    def wait_for_request(self) -> Any:
        """Return the header of the next message, and leave the message to be read."""
        self._unread = bytes(super().recv(_HEADER_SIZE))
        return Pyro5.protocol.ReceivingMessage(self._unread)

    def recv(self, size: int) -> Any:
        data, self._unread = self._unread[:size], self._unread[size:]
        return data if len(data) == size else data + super().recv(size - len(data))

    def hang_up(self) -> None:
        """End the connection from any thread."""
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self.sock, socket.SHUT_RDWR)  # SSLSocket's own would switch off encryption


class Activity:
    """A context manager that counts the calls in progress."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running = 0
        self._ended = 0.0

    def __enter__(self) -> None:
        with self._lock:
            self._running += 1

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._running -= 1
            self._ended = time.monotonic()

    def is_quiet(self, since: float) -> bool:
        with self._lock:
            return not self._running and time.monotonic() - max(since, self._ended) >= _QUIET


class Daemon(Pyro5.server.Daemon):  # type: ignore[misc]
    """Serves each connection in a thread of its own, from ``start`` until ``close``."""

    def __init__(
        self,
        host: str,
        port: int,
        *,
        activity: Activity,
        contracts: bytes,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
        validate: Callable[[Any], object] = lambda _: None,
    ) -> None:
        super().__init__(host, port)
        self._listener: socket.socket = self.sock
        self.port: int = self._listener.getsockname()[1]
        self._activity = activity
        self._contracts = contracts
        self._tls = tls
        self._validate = validate
        self._connections: set[Connection] = set()
        self._draining = False
        self._acceptor = threading.Thread(target=self._accept, name="pyro-cluster accept", daemon=True)
        reset_after_fork(self)

    def after_fork(self) -> None:
        """Close the child's copies of the sockets, or clients would not notice the death of the parent."""
        self._listener.close()
        for connection in self._connections:
            connection.sock.close()  # no shutdown: the parent goes on using it

    def start(self) -> None:
        self._listener.settimeout(1.0)  # closing a listener does not wake accept on every system
        self._listener.listen(socket.SOMAXCONN)
        self._acceptor.start()

    def drain(self, deadline: float) -> bool:
        """Refuse new calls, and report whether all calls and iterators ended before the deadline."""
        self._wait_until_quiet(min(deadline, time.monotonic() + _GRACE))
        self._stop_accepting()
        return self._wait_until_quiet(deadline)

    def close(self) -> None:
        self._stop_accepting()
        for connection in self._connections.copy():
            connection.hang_up()
        super().close()

    def validateHandshake(self, conn: Connection, data: Any) -> str:
        conn.credentials = self._validate(data)
        current_context.response_annotations = {"PCCT": self._contracts, "PCNS": b""}
        return "hello"

    def _stop_accepting(self) -> None:
        self._draining = True
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _wait_until_quiet(self, deadline: float) -> bool:
        began = time.monotonic()
        while self._streaming() or not self._activity.is_quiet(began):
            if time.monotonic() >= deadline:
                return False
            time.sleep(_POLL_INTERVAL)
        return True

    def _streaming(self) -> set[Connection]:
        """Return the connections whose clients are in the middle of an iterator."""
        return {connection for connection, *_ in self.streaming_responses.copy().values() if connection}

    def _accept(self) -> None:
        while not self._draining:
            try:
                sock, peer = socket.socket.accept(self._listener)  # without the TLS of PYRO_SSL
                threading.Thread(
                    target=self._serve, args=[sock, peer], name=f"pyro-cluster client {peer[0]}", daemon=True
                ).start()
            except TimeoutError:
                pass
            except (OSError, RuntimeError) as error:  # out of files or threads, for now
                if not self._draining:
                    log.warning("cannot accept a connection: %s", error)
                    time.sleep(0.1)

    def _serve(self, sock: socket.socket, peer: object) -> None:
        try:
            with sock, self._open(sock) as connection:
                self._connections.add(connection)
                try:
                    self._converse(connection)
                finally:
                    self._connections.discard(connection)
                    self._clientDisconnect(connection)
        except ssl.SSLError as error:
            log.warning("TLS with %s: %s", peer, error)
        except (OSError, Pyro5.errors.CommunicationError) as error:
            log.debug("connection from %s ended: %s", peer, error)

    def _open(self, sock: socket.socket) -> Connection:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)  # nodes send several requests at once
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, True)
        sock.settimeout(_HANDSHAKE_TIMEOUT)
        if context := self._tls():
            sock = context.wrap_socket(sock, server_side=True)
        return Connection(sock)

    def _converse(self, connection: Connection) -> None:
        if not self._handshake(connection):
            return
        current_context.response_annotations = {}
        connection.settimeout(None)
        while True:
            header = connection.wait_for_request()
            with self._activity:
                if self._draining and self._can_refuse(connection, header):
                    return _refuse(connection)
                # Pyro5 has answered these, and would hang up although the connection is in order.
                with contextlib.suppress(Pyro5.errors.SerializeError, Pyro5.errors.SecurityError):
                    self.handleRequest(connection)

    def _can_refuse(self, connection: Connection, header: Any) -> bool:
        answered = header.type == Pyro5.protocol.MSG_INVOKE and not header.flags & Pyro5.protocol.FLAGS_ONEWAY
        return bool(answered) and connection not in self._streaming()


def _refuse(connection: Connection) -> None:
    """Answer the next request with ``PCNX``: it did not run, and may be sent to another server."""
    request = Pyro5.protocol.recv_stub(connection)
    error = Pyro5.errors.ConnectionClosedError("the server is shutting down, and did not run the call")
    payload = Pyro5.serializers.serializers_by_id[request.serializer_id].dumps(error)
    reply = Pyro5.protocol.SendingMessage(
        Pyro5.protocol.MSG_RESULT,
        Pyro5.protocol.FLAGS_EXCEPTION,
        request.seq,
        request.serializer_id,
        payload,
        {"PCNX": b""},
    )
    connection.send(reply.data)
