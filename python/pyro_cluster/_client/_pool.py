"""Idle connections. At a Python server each holds a thread, and perhaps a session instance."""

from __future__ import annotations

import time

from .._io._periodic import Periodic
from .._io._runtime import Runtime, reset_after_fork
from ._connection import Connection

_IDLE_TIMEOUT = 15.0
_SWEEP_INTERVAL = 3.0
_GO_FACTOR = 4  # a Go server needs no thread for a connection, and a node serves many objects


class Idle(list[Connection]):
    """Idle connections, oldest first. Threads need no lock: a connection belongs to the one that removes it."""

    def take(self, owner: object, sessionless: bool = False) -> Connection | None:
        """Return the owner's newest connection, unless the server has closed them all."""
        for connection in self[::-1]:  # so that a surplus expires
            if connection.owner is owner and (not sessionless or connection.metadata.sessionless):
                try:
                    self.remove(connection)
                except ValueError:
                    continue
                if connection.stream.is_quiet():
                    return connection
                connection.close()
        return None

    def close(self, connections: list[Connection]) -> None:
        """Close those of the connections that are still idle."""
        for connection in connections:
            try:
                self.remove(connection)
            except ValueError:
                continue
            connection.close()


class Pool:
    """The shared connections of a client. Each server has a bounded number, of which all but the newest expire."""

    def __init__(self, runtime: Runtime, limit: int) -> None:
        self.servers: dict[str, Idle] = {}  # by location
        self.expiry = Periodic(runtime, "idle connections", _SWEEP_INTERVAL, self._sweep)
        self._limit = limit
        reset_after_fork(self)

    def after_fork(self) -> None:
        self.servers.clear()

    def put(self, location: str, connection: Connection) -> None:
        idle = self.servers.get(location)
        if idle is None:
            idle = self.servers.setdefault(location, Idle())
        connection.idle_since = time.monotonic()
        idle.append(connection)
        if self.servers.get(location) is not idle:  # a sweep came between
            idle.close(idle[:])
        elif len(idle) > self._limit:
            idle.close(idle[: -self._limit * (_GO_FACTOR if connection.metadata.max_request else 1)])

    async def _sweep(self) -> bool:
        expired = time.monotonic() - _IDLE_TIMEOUT
        for location, idle in self.servers.copy().items():
            if idle:
                idle.close([each for each in idle[:-1] if each.idle_since < expired])
                idle.close([each for each in idle[:] if each.owner() is None])
            else:
                del self.servers[location]
                idle.close(idle[:])
        return True
