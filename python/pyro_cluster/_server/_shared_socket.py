"""The socket of a multiplexed connection, which one thread reads while others write.

It stays an SSLSocket under TLS, because the guard reads the client's certificate from it.
"""

from __future__ import annotations

import collections
import contextlib
import ssl
import threading
from collections.abc import Callable

from Pyro5 import errors

from .._io._runtime import poller
from ._connection import Connection

_READ_SIZE = 1 << 16
_QUICK_WRITES = 8  # A flush leaves the rest to the writer after this many, since it may run on the event loop.
_MAX_UNSENT = 4 << 20  # While more bytes than this wait for the client, no further request is read.
_WOULD_BLOCK = BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError


class SharedSocket:
    """Uses a socket without blocking, and under one lock, because TLS allows only one user at a time.

    Nobody waits while holding the lock. If the socket is full, ``start_writer`` runs a function in another thread.
    """

    def __init__(self, connection: Connection, start_writer: Callable[[Callable[[], None]], None]) -> None:
        self._connection, self._sock = connection, connection.sock
        self._sock.settimeout(0)
        self._is_tls = isinstance(self._sock, ssl.SSLSocket)
        self._wait_until_readable = poller(self._sock.fileno())
        self._start_writer = start_writer
        self._lock = threading.Lock()
        self.messages = collections.deque[bytes]()
        """Any thread may append a message, and then has to see to a ``flush``."""
        self._rest: bytes | memoryview = b""  # After a write that would have blocked, TLS wants the same bytes again.
        self._has_writer = self._is_writing = False
        self._is_closed = False

    @property
    def has_unsent(self) -> bool:
        return bool(self._rest or self.messages)

    def receive(self, timeout: float | None) -> bytes:
        """Return some bytes, or none after a timeout. Only one thread at a time may call this."""
        while self._has_writer and self._count_unsent() > _MAX_UNSENT:
            self._wait_and_write()

        data = self._read() if self._is_tls else b""  # TLS may have buffered bytes that no poll would show.
        while not data and self._wait_until_readable(timeout and 1000 * timeout):
            data = self._read()
        return data

    def _count_unsent(self) -> int:
        return len(self._rest) + sum(map(len, self.messages.copy()))

    def _read(self) -> bytes:
        try:
            with self._lock:
                data: bytes = self._sock.recv(_READ_SIZE)
        except _WOULD_BLOCK:
            return b""
        if not data:
            raise errors.ConnectionClosedError("the client has closed the connection")
        return data

    def flush(self) -> None:
        """Write the messages, or have them written. This neither blocks nor raises."""
        writes = 0
        while self.messages or self._rest:
            writes += 1
            if writes > _QUICK_WRITES or not self._write():
                self._leave_to_writer()
                return

    def _leave_to_writer(self) -> None:
        with self._lock:
            had_writer, self._has_writer = self._has_writer, True
        if not had_writer:
            try:
                self._start_writer(self._write_all)
            except RuntimeError:  # out of threads
                self.close()

    def _write(self) -> bool:
        """Write what the socket takes at once, and report whether it has taken anything."""
        try:
            with self._lock:
                if self._is_writing:  # An exception has cut the last write short, so its bytes might be sent twice.
                    self._close()
                self._is_writing = True
                data = self._rest = self._rest or self._take_messages()
                try:
                    sent = len(data) if self._is_closed or not data else self._sock.send(data)
                except _WOULD_BLOCK:
                    sent = 0
                self._rest = memoryview(data)[sent:] if sent < len(data) else b""
                self._is_writing = False
        except OSError, ValueError:
            self.close()
            return True
        return sent > 0 or not data  # With gevent, a full SSLSocket returns 0 in place of raising.

    def _take_messages(self) -> bytes:
        messages = self.messages
        if len(messages) == 1:
            return messages.popleft()
        return b"".join([messages.popleft() for _ in range(len(messages))])

    def _write_all(self) -> None:
        while True:
            self._wait_and_write()
            with self._lock:
                if not self.has_unsent:
                    self._has_writer = False
                    return

    def _wait_and_write(self) -> None:
        if not self._write():
            with contextlib.suppress(OSError, ValueError):  # The socket is closed, which the next write notices.
                poller(self._sock.fileno(), for_writing=True)(1000)

    def close(self) -> None:
        """Hang up, and drop what is unsent. Call this before the descriptor is closed and may be reused."""
        with self._lock:
            self._close()

    def _close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            self._connection.hang_up()
