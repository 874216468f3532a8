"""Idle connections. At a Python server each holds a thread, and perhaps a session instance."""

from __future__ import annotations

import functools
import math
import time
import weakref

from .._io._lingering import LINGERING
from .._io._open_files import max_open_files
from .._io._periodic import Periodic
from .._io._process import PerProcess, notice_fork
from .._io._runtime import Runtime, log
from ._connection import JUST_USED, Connection, Holder

_IDLE_TIMEOUT = 15.0
_SWEEP_INTERVAL = 3.0
_SHARE_OF_FILES = 0.25  # Calls in flight may take half of the files, and the program needs the rest.
# The limit of idle connections is this many times higher at this project's servers. They have no thread pool to fill,
# and a node serves many objects.
_OWN_FACTOR = 4


class Idle(list[Connection]):
    """Idle connections, oldest first. Threads need no lock: a connection belongs to the thread that removes it."""

    def take(self, owner: object, now: float, holder: Holder | None) -> Connection | None:
        """Return the newest connection of a member and a proxy, so that a surplus expires. Skip the closed ones."""
        while connection := self._remove_newest(owner, holder):
            was_just_used = connection.metadata.is_package and now - connection.idle_since < JUST_USED
            if was_just_used or connection.stream.is_quiet():
                return connection
            connection.close()
        return None

    def _remove_newest(self, owner: object, holder: Holder | None) -> Connection | None:
        try:
            newest = self.pop()
        except IndexError:
            return None
        if newest.owner is owner and newest.is_for(holder):
            return newest
        self.append(newest)

        for connection in self[::-1]:
            if connection.owner is owner and connection.is_for(holder):
                try:
                    self.remove(connection)
                except ValueError:
                    continue
                return connection
        return None

    def close(self, connections: list[Connection]) -> None:
        """Close those of the connections that are still idle."""
        for connection in connections:
            try:
                self.remove(connection)
            except ValueError:
                continue
            connection.close()

    def close_orphans(self) -> None:
        self.close([connection for connection in self[:] if connection.is_orphan()])


class Pool:
    """The idle connections of a client. Each server has a bounded number, of which all but the newest expire."""

    servers = PerProcess[dict[str, Idle]](lambda _: {})  # the idle connections, by the server's location

    def __init__(self, runtime: Runtime, limit: int) -> None:
        self.expiry = Periodic(runtime, "idle connections", _SWEEP_INTERVAL, self._sweep)
        self._runtime = runtime
        self._limit = limit
        self._has_warned = False

    def take_ready(self, location: str, owner: object, ips: list[str], now: float) -> Connection | None:
        """Return the newest connection to a server, if it is the owner's, is shared, and needs no check."""
        try:
            idle = self.servers[location]
            newest = idle.pop()
        except LookupError:
            return None
        is_trusted = newest.owner is owner and newest.ips == ips and now <= newest.trusted_until
        was_just_used = newest.metadata.is_package and now - newest.idle_since < JUST_USED
        if is_trusted and newest.holder is None and (was_just_used or newest.stream.is_quiet()):
            return newest
        idle.append(newest)
        return None

    def reserve(self, location: str, connection: Connection, holder: Holder) -> None:
        """Let only one proxy reuse a new connection, and close the connection when that proxy is collected."""
        connection.holder = weakref.ref(holder, functools.partial(self._note_collection, location))

    def _note_collection(self, location: str, _: object) -> None:
        notice_fork()
        if idle := self.servers.get(location):
            self._runtime.call_soon(idle.close_orphans)

    def put(self, location: str, connection: Connection) -> None:
        if connection.is_closed:
            return
        idle = self.servers.get(location)
        if idle is None:
            idle = self.servers.setdefault(location, Idle())
        connection.idle_since = time.monotonic()
        idle.append(connection)
        if self.servers.get(location) is not idle:  # A concurrent sweep has dropped this list.
            idle.close(idle[:])
        elif connection.holder and connection.is_orphan():  # An iterator has outlived its proxy.
            idle.close([connection])
        elif len(idle) > self._limit:
            is_own = connection.metadata.max_request or connection.metadata.is_own_server
            limit = self._limit * _OWN_FACTOR if is_own else self._limit
            if len(idle) > limit:
                idle.close(idle[:-limit])

    def keep_multiplexed(self, location: str, connection: Connection) -> None:
        """Let a multiplexed connection expire and be trimmed like an idle one. No call takes it from the pool."""
        self.put(f"{location}, multiplexed", connection)

    def trim(self, idle_before: float = math.inf) -> None:
        """Close the expendable connections beyond the pool's share of the open files, the longest idle first.

        Only a new connection takes another file. So this runs before each dial, and costs other calls nothing.
        """
        limit = int(max_open_files() * _SHARE_OF_FILES)
        servers = self.servers.copy().values()
        if sum(map(len, servers)) <= limit:
            return
        expendable = [(connection, idle) for idle in servers for connection in idle[:] if connection.is_expendable]
        expendable.sort(key=lambda pair: pair[0].idle_since, reverse=True)
        for connection, idle in expendable[limit:]:
            if connection.idle_since < idle_before:
                idle.close([connection])
                self._warn_if_needed_again(connection, limit)

    def _warn_if_needed_again(self, closed: Connection, limit: int) -> None:
        was_in_use = time.monotonic() - closed.idle_since < _IDLE_TIMEOUT
        if was_in_use and not self._has_warned:
            self._has_warned = True
            log.warning(
                "this client keeps only %d idle connections, a quarter of its open files, so some calls have to "
                "connect again: raise the limit of open files (ulimit -n, LimitNOFILE)",
                limit,
            )

    async def _sweep(self) -> bool:
        expired = time.monotonic() - _IDLE_TIMEOUT
        for location, idle in self.servers.copy().items():
            if idle:
                idle.close([each for each in idle[:-1] if each.idle_since < expired])
                idle.close([each for each in idle[:] if each.is_closed or each.is_orphan() or each.owner() is None])
            else:
                del self.servers[location]
                idle.close(idle[:])
        self.trim(idle_before=expired)
        LINGERING.sweep()
        return True
