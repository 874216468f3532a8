"""One server of a group: its pool of connections, and its health."""

from __future__ import annotations

import collections
import contextlib
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass

from Pyro5.core import URI
from Pyro5.errors import CommunicationError

from ._codes import Code, code_of
from ._connection import Connection, Refused
from ._runtime import Address, Runtime, log
from ._values import Serializer

TRANSPORT_ERRORS = (OSError, CommunicationError)

CONNECT_TIMEOUT = 0.5
"""Seconds for a connection and its handshake. It doubles with each failure, since the server may only be slow."""

_PROBE_INTERVAL = 1.0


@dataclass(frozen=True)
class Dialer:
    """How to connect. The functions are called for each connection, because credentials rotate."""

    runtime: Runtime
    serializer: Serializer
    tls: Callable[[], ssl.SSLContext | None]
    handshake: Callable[[URI], object]
    max_connections: int


def is_denial(error: BaseException) -> bool:
    """Report whether a failure to connect will last until somebody changes credentials or settings."""
    if isinstance(error, Refused):
        return code_of(error) in (Code.ACCESS_DENIED, Code.TLS_REQUIRED)
    return isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL and "EOF" not in str(error)


class Member:
    """A server. Threads share it without a lock: each step is one atomic operation on a deque or a set."""

    def __init__(self, uri: URI, dialer: Dialer) -> None:
        self.uri = uri
        self.object_id: str = uri.object
        self.location: str = uri.location
        self.weight = 1
        self.alive = True  # as the name server sees it
        self.ejected = False  # as this client sees it
        self.calls: set[object] = set()  # in flight
        self._dialer = dialer
        self._idle: collections.deque[Connection] = collections.deque()
        self._max_idle = dialer.max_connections
        self._failed_probes = 0
        self._next_probe = 0.0

    def after_fork(self) -> None:
        self._idle.clear()
        self.calls.clear()
        self._next_probe = 0.0

    def take(self) -> Connection | None:
        """Return the idle connection that was used last, unless the server has closed them all."""
        while True:
            try:
                connection = self._idle.pop()
            except IndexError:
                return None
            if connection.stream.is_quiet():
                return connection
            connection.close()

    async def verify(self, connection: Connection | None, deadline: float) -> Connection:
        """Return this connection after a ping, or a new one if there is none."""
        dialer = self._dialer
        is_new = connection is None
        if connection is None:
            address: Address = self.uri.sockname or (self.uri.host, self.uri.port)
            connection = Connection(await dialer.runtime.open(address, dialer.tls(), deadline), dialer.serializer)
        try:
            if is_new:
                await connection.handshake(self.object_id, dialer.handshake(self.uri), deadline)
            else:
                await connection.ping(deadline)
        except BaseException:
            connection.close()
            if not is_new:
                self.trim(0)  # the others have been idle for even longer
            raise
        return connection

    def release(self, connection: Connection) -> None:
        """Take back a connection that has no call in flight."""
        self._idle.append(connection)
        if len(self._idle) > self._max_idle:
            self.trim(self._max_idle)

    def trim(self, keep: int) -> None:
        """Close the oldest idle connections. Each holds a thread of a Python server."""
        with contextlib.suppress(IndexError):
            while len(self._idle) > keep:
                self._idle.popleft().close()

    def retire(self) -> None:
        """Close idle connections now, and the others when their calls end."""
        self._max_idle = 0
        self.trim(0)

    def eject(self, error: BaseException) -> None:
        """Prefer other members until this one answers a call or a probe."""
        if not self.ejected and not self._dialer.runtime.closed:
            self.ejected = True
            log.info("%s is ejected: %s", self.uri, error)

    def readmit(self) -> None:
        self._failed_probes = 0
        if self.ejected:
            self.ejected = False
            log.info("%s is back", self.uri)

    def probe(self) -> None:
        """Check in the background that the server accepts a connection, unless that was just done."""
        now = time.monotonic()
        if now >= self._next_probe:
            deadline = now + CONNECT_TIMEOUT * 2 ** min(self._failed_probes, 3)
            self._next_probe = deadline + _PROBE_INTERVAL
            with contextlib.suppress(RuntimeError):  # no thread can start, as in an atexit handler
                self._dialer.runtime.spawn(self._probe(deadline), f"probe of {self.uri}")

    async def _probe(self, deadline: float) -> None:
        try:
            (await self.verify(None, deadline)).close()  # not pooled, so that a caller stays in its session
        except TRANSPORT_ERRORS as error:
            self._failed_probes += 1
            self.eject(error)
        else:
            self.readmit()
        self._next_probe = time.monotonic() + _PROBE_INTERVAL
