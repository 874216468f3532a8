"""Lets a waiting call notice that its caller has hung up."""

from __future__ import annotations

import threading
from typing import Protocol

from .._io._runtime import time_left


class Caller(Protocol):
    """The client of a call. Only the thread of its connection may use it."""

    is_lane: bool
    """Whether the call shares its connection, and must therefore call ``Lane.make_way`` before its method runs."""

    def is_lost(self) -> bool:
        """Report whether the client is known to have hung up."""

    def wait(self, woken: threading.Event, deadline: float) -> None:
        """Wait until the event is set, the deadline passes, or the client may have hung up. Then clear the event.

        This can also return early, so call it in a loop that checks what it waits for.
        """


class _OnewayCaller:
    """The caller of a one-way call. It waits for no reply, so its hang-up does not abandon the call."""

    is_lane = False

    def is_lost(self) -> bool:
        return False

    def wait(self, woken: threading.Event, deadline: float) -> None:
        wait_until(woken, deadline)
        woken.clear()


ONEWAY_CALLER = _OnewayCaller()


def wait_until(event: threading.Event, deadline: float) -> bool:
    timeout = time_left(deadline)
    return event.wait(None if timeout is None else min(timeout, threading.TIMEOUT_MAX))
