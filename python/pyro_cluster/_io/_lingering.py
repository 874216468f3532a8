"""Keeps discarded sockets open until a slow server has taken their bytes.

Linux gives up a closed socket whose peer reads nothing for a few minutes, which would lose the one-way calls in it.
"""

from __future__ import annotations

import atexit
import contextlib
import os
import socket
import sys

from ._open_files import max_open_files
from ._process import notice_fork, reset_after_fork
from ._runtime import log

_SHARE_OF_FILES = 0.1
_MAX_SOCKETS = 1000

if sys.platform == "linux":
    import fcntl

    _SIOCOUTQNSD = 0x894B  # asks how many bytes have not been sent yet

    def _has_unsent_bytes(descriptor: int) -> bool:
        return any(fcntl.ioctl(descriptor, _SIOCOUTQNSD, bytes(4)))

else:

    def _has_unsent_bytes(descriptor: int) -> bool:
        return False


def _still_delivers(sock: socket.socket) -> bool:
    try:
        sock.getpeername()  # This raises once the connection has ended.
        return _has_unsent_bytes(sock.fileno())
    except OSError, ValueError:  # ValueError means that another thread has closed it.
        return False


class Lingering:
    """Half-closed sockets. Threads need no lock, because a socket may be closed twice."""

    def __init__(self) -> None:
        self._sockets: set[socket.socket] = set()
        reset_after_fork(self)
        atexit.register(self._at_exit)

    def _at_exit(self) -> None:
        self.sweep()
        if self._sockets:
            log.warning("one-way calls still wait for a slow server, and are lost if it reads nothing for some minutes")
        self._close_all()

    def after_fork(self) -> None:
        self._close_all()

    def _close_all(self) -> None:
        for sock in self._sockets.copy():
            self._close(sock)

    def _close(self, sock: socket.socket) -> None:
        self._sockets.discard(sock)
        sock.close()

    def keep(self, descriptor: int) -> None:
        """Keep a duplicate of a socket that is about to be closed, if bytes still wait in it."""
        self.sweep()
        with contextlib.suppress(OSError):
            if descriptor < 0 or not _has_unsent_bytes(descriptor):
                return
            if len(self._sockets) >= min(max_open_files() * _SHARE_OF_FILES, _MAX_SOCKETS):
                log.warning("one-way calls may be lost: too many connections still wait for slow servers")
                return
            duplicate = socket.socket(fileno=os.dup(descriptor))
            self._sockets.add(duplicate)
            duplicate.shutdown(socket.SHUT_WR)

    def sweep(self) -> None:
        """Close the sockets that have nothing more to deliver."""
        notice_fork()
        for sock in self._sockets.copy():
            if not _still_delivers(sock):
                self._close(sock)


LINGERING = Lingering()
