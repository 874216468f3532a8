"""Idempotency keys, which let servers run a call once however often it is sent (Raft thesis, 6.3)."""

from __future__ import annotations

import os
import struct
import threading

_WINDOW = 512  # servers remember this many calls of a session, from its oldest unfinished one on


class _Session:
    def __init__(self) -> None:
        self.id = os.urandom(16)
        self.last = 0
        self.unfinished: dict[int, None] = {}  # an ordered set

    def floor(self) -> int:
        return next(iter(self.unfinished), self.last + 1)


class Key:
    """The key of one call."""

    def __init__(self, session: _Session, lock: threading.RLock) -> None:
        self._session, self._lock = session, lock
        self._number = session.last = session.last + 1
        session.unfinished[self._number] = None
        self.annotation = struct.pack("!16sQQ", session.id, self._number, session.floor())
        """The value of the annotation IDEMPOTENCY_KEY."""

    def finish(self) -> None:
        """Declare that the call will not be sent again, so that servers may forget its result."""
        with self._lock:
            self._session.unfinished.pop(self._number, None)


class Keys:
    """The source of keys for one process. Threads can share it."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._session = _Session()
        self._is_busy = False

    def next(self) -> Key:
        with self._lock:
            if self._is_busy:
                # A finalizer or a signal handler has interrupted this thread, while the session was half updated.
                return Key(_Session(), self._lock)
            try:
                self._is_busy = True
                if self._session.last + 1 - self._session.floor() >= _WINDOW:
                    self._session = _Session()  # one slow call must not hold up the others
                return Key(self._session, self._lock)
            finally:
                self._is_busy = False
