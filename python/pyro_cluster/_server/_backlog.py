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
_PRESUMED_GONE = 10.0  # seconds after which a full backlog gives up a client whose hang-up it could not see


class Arrival(NamedTuple):
    sock: socket.socket
    peer: Any
    arrived: float


class Backlog:
    """A LIFO queue of accepted connections. Only the reactor's thread may use it."""

    def __init__(self) -> None:
        self._waiting: list[Arrival] = []  # the oldest first
        self._swept = 0.0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, sock: socket.socket, peer: Any) -> None:
        self._waiting.append(Arrival(sock, peer, time.monotonic()))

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

    def make_room(self) -> None:
        """Drop the old connections of a full backlog, on a system that cannot tell whether their clients have left.

        Otherwise age is no reason to drop one, since a stock client waits without a timeout, and does not try again.
        """
        if _sees_hang_ups():
            return
        while self._waiting and time.monotonic() - self._waiting[0].arrived > _PRESUMED_GONE:
            _drop(self._waiting.pop(0))

    def close(self) -> None:
        while self._waiting:
            self._waiting.pop().sock.close()


def _drop_if_abandoned(arrival: Arrival) -> bool:
    is_abandoned = _has_hung_up(arrival.sock)
    if is_abandoned:
        _drop(arrival)
    return is_abandoned


def _drop(arrival: Arrival) -> None:
    arrival.sock.close()
    STATS.count_connection("failed")


def _sees_hang_ups() -> bool:
    """Detecting an EOF behind unread bytes needs Linux's POLLRDHUP, and a ``poll`` that no library has monkey-patched."""
    is_system_poll = getattr(getattr(select, "poll", None), "__module__", "") == "select"
    return is_system_poll and hasattr(select, "POLLRDHUP")


def _has_hung_up(sock: socket.socket) -> bool:
    """Report whether the peer is known to have closed the connection."""
    if sys.platform == "win32" or not _sees_hang_ups():
        return False
    poll = select.poll()
    poll.register(sock, getattr(select, "POLLRDHUP", 0))
    return bool(poll.poll(0))
