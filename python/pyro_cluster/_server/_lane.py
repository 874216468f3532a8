"""One call on a multiplexed connection, or one iterator. The dispatcher takes it for a connection."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from typing import Any

from Pyro5 import protocol

from .._codec._large import Pieces
from ._caller import wait_until
from ._connection import Connection


class Lane(Connection):
    """Has a whole request to read, and keeps the reply for the multiplexer. It never touches the socket.

    Each call gets a new lane, so that nothing of an earlier call with the same number can reach it. A method sees its
    lane as ``current_context.client``, and must not use or close the socket, which other calls share.
    """

    is_lane = True
    reply: bytes | None = None
    method: str | None = None
    """The method that has begun in this thread, at ``began`` and with ``cpu_before`` seconds of the thread's CPU time."""
    began = cpu_before = 0.0
    steps: queue.SimpleQueue[bytes | None] | None = None
    """Further requests, for the thread that serves an iterator. None ends the iterator."""
    awaits_step = False
    is_given_up = False
    """Whether the client has said that it will drop the reply."""
    _is_cancelled = False
    _woken: threading.Event | None = None

    def __init__(
        self, connection: Connection, number: int, flags: int, request: bytes, make_way: Callable[[Lane, str], bool]
    ) -> None:
        self.__dict__.update(connection.__dict__)  # The lane has the client's address, identity and abilities.
        self.keep_open = True
        self.number = number
        self.iterators = set()
        self._flags, self.unread = flags, request
        self._make_way = make_way

    def __del__(self) -> None:
        """The base class would close the connection."""

    @property
    def may_leave_thread(self) -> bool:
        """Whether its call may end on the event loop. A batch must go on, and an iterator keeps its thread."""
        return not self._flags & protocol.FLAGS_BATCH and self.steps is None

    def make_way(self, member: str) -> bool:
        """Keep a method that is about to run from holding up other calls. Report whether it runs on the event loop."""
        return self._make_way(self, member)

    def getpeercert(self) -> dict[str, Any] | None:
        return self.certificate

    def send(self, reply: bytes) -> None:
        self.reply = reply

    def send_reply(self, reply: bytes | Pieces) -> None:
        self.reply = bytes(reply) if isinstance(reply, Pieces) else reply

    def cancel(self) -> None:
        """Note that the client has given up. That has the effect of a hang-up on a plain connection."""
        self._is_cancelled = True
        if woken := self._woken:
            woken.set()
        if self.steps is not None:
            self.steps.put(None)

    def is_lost(self) -> bool:
        return self._is_cancelled

    def wait(self, woken: threading.Event, deadline: float) -> None:
        self._woken = woken  # ``cancel`` sets its flag before it reads this, so one of the two sees the other.
        if not self._is_cancelled:
            wait_until(woken, deadline)
        woken.clear()

    def hang_up(self, how: int = 0) -> None:
        self.cancel()
