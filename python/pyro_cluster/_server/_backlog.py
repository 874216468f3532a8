"""The connections that wait for their handshake, so that a server recovers when all its clients come at once.

Clients give a slow handshake up and begin another. The kernel hands out the oldest connection first, so an overloaded
server would serve only clients that have left, or are about to. Here the newest goes first, and those that have left
get neither a thread nor a handshake.
"""

from __future__ import annotations

import select
import socket
import sys
import time
from typing import Any, NamedTuple

from ._stats import STATS

_SWEEP_INTERVAL = 0.25  # seconds between two searches for clients that have left


class Arrival(NamedTuple):
    sock: socket.socket
    peer: Any
    deadline: float


class Backlog:
    """A LIFO queue of accepted connections. Only the reactor's thread may use it."""

    def __init__(self, timeout: float) -> None:
        self._timeout = timeout
        self._waiting: list[Arrival] = []  # the oldest first
        self._swept = 0.0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, sock: socket.socket, peer: Any) -> None:
        self._waiting.append(Arrival(sock, peer, time.monotonic() + self._timeout))

    def take(self) -> Arrival | None:
        """Return the newest connection whose client still waits."""
        if time.monotonic() - self._swept > _SWEEP_INTERVAL:
            # The oldest ones may never get a turn, and would use up the open files.
            self._waiting = [arrival for arrival in self._waiting if not _drop_if_abandoned(arrival)]
            self._swept = time.monotonic()
        while self._waiting:
            arrival = self._waiting.pop()
            if not _drop_if_abandoned(arrival):
                return arrival
        return None

    def close(self) -> None:
        while self._waiting:
            self._waiting.pop().sock.close()


def _drop_if_abandoned(arrival: Arrival) -> bool:
    is_abandoned = time.monotonic() > arrival.deadline or _has_hung_up(arrival.sock)
    if is_abandoned:
        arrival.sock.close()
        STATS.count_connection("failed")
    return is_abandoned


def _has_hung_up(sock: socket.socket) -> bool:
    """Report whether the peer is known to have closed the connection.

    Detecting an EOF behind unread bytes needs Linux's POLLRDHUP, and a ``poll`` that no library has monkey-patched.
    """
    hang_up = getattr(select, "POLLRDHUP", 0)
    is_system_poll = getattr(getattr(select, "poll", None), "__module__", "") == "select"
    if sys.platform == "win32" or not hang_up or not is_system_poll:
        return False
    poll = select.poll()
    poll.register(sock, hang_up)
    return bool(poll.poll(0))
