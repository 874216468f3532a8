"""Holds back the replies to a leader's batch, so that they leave in one packet and wake the leader once.

The kernel holds them (TCP_CORK), and not this process. The leader takes the oldest unanswered request for the one that
runs, so the replies must get out when a later call hangs, even with the GIL. Linux sends them after about 200 ms.
No caller waits longer because of this, since the leader answers only after the whole batch anyway.
"""

from __future__ import annotations

import socket
import time

from .._codec._fast_messages import with_service_time
from .._codec._large import Pieces

_CORK: int = getattr(socket, "TCP_CORK", 0)
CAN_HOLD = bool(_CORK)

_MAX_BYTES = 1 << 14  # A larger reply fills packets by itself, and adding its service time would copy it.
# Seconds of work after which the replies are sent. Calls that take longer gain nothing from a shared packet.
_MAX_WORK = 0.005


class HeldReplies:
    """The replies that wait in one socket. Only the connection's own thread uses this."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._began = time.monotonic()  # when the work on the current request began
        self._held_since: float | None = None  # the same for the oldest held reply

    def note_request(self) -> None:
        """Note that a request has ended a wait for input, which is no service time."""
        self._began = time.monotonic()

    def hold(self, reply: bytes | Pieces, has_next_request: bool) -> bytes | None:
        """Return the reply with its service time if it is to be held. Otherwise, ``release`` must follow its write."""
        began, now = self._began, time.monotonic()
        self._began = now
        since = began if self._held_since is None else self._held_since
        if not has_next_request or now - since > _MAX_WORK or isinstance(reply, Pieces) or len(reply) > _MAX_BYTES:
            return None
        if self._held_since is None:
            self._sock.setsockopt(socket.IPPROTO_TCP, _CORK, True)
            self._held_since = began
        return with_service_time(reply, now - began)

    def release(self) -> None:
        if self._held_since is not None:
            self._held_since = None
            self._sock.setsockopt(socket.IPPROTO_TCP, _CORK, False)
