"""The one thread that watches the sockets of all waiting calls in this process."""

from __future__ import annotations

import contextlib
import selectors
import socket
import sys
import threading
import time
from collections.abc import Iterator

from .._io._process import reset_after_fork
from .._io._runtime import log
from ._waking import pace

_MAX_SOCKETS = 500 if sys.platform == "win32" else sys.maxsize  # select() on Windows takes 512
_RETRY = 0.1  # seconds


class _Sockets:
    """A selector, with a socket pair that interrupts its wait."""

    def __init__(self) -> None:
        with contextlib.ExitStack() as stack:
            self.selector = stack.enter_context(selectors.DefaultSelector())
            self.nudges, self._nudger = map(stack.enter_context, socket.socketpair())
            self._nudger.setblocking(False)
            self.selector.register(self.nudges, selectors.EVENT_READ)
            self.close = stack.pop_all().close
        self.events: dict[int, threading.Event] = {}  # The keys are file descriptors.

    def add(self, fd: int, readable: threading.Event) -> None:
        self.selector.register(fd, selectors.EVENT_READ)
        self.events[fd] = readable

    def remove(self, fd: int) -> threading.Event:
        self.selector.unregister(fd)
        return self.events.pop(fd)

    def nudge(self) -> None:
        """Make the thread look again, since select() and poll() do not notice a change of the sockets."""
        with contextlib.suppress(BlockingIOError):
            self._nudger.send(b"\0")


class Watcher:
    """Sets an event when a socket becomes readable. It has a thread and descriptors only while it watches a socket.

    The reactor does not do this, because the cost of its steps grows with the number of sockets.
    """

    def __init__(self) -> None:
        self._sockets: _Sockets | None = None
        self.after_fork()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._lock = threading.Lock()  # The lock may predate gevent's patching, so never block while holding it.
        self._retire()  # Nothing is unregistered, because the parent shares the epoll instance.

    @contextlib.contextmanager
    def watch(self, fd: int, readable: threading.Event) -> Iterator[bool]:
        """Set the event, at most once, if the socket is readable during the block. Yield whether it is watched.

        The socket must stay open until the block ends, because another one could get its descriptor.
        """
        try:
            is_watched = self._add(fd, readable)
        except OSError, ValueError, RuntimeError:  # the process is out of files or threads
            is_watched = False
        try:
            yield is_watched
        finally:
            self._remove(fd, readable)

    def _add(self, fd: int, readable: threading.Event) -> bool:
        with self._lock:
            needs_thread = self._sockets is None
            sockets = self._sockets = self._sockets or _Sockets()
            is_taken = fd in sockets.events  # a method has closed the socket of its own call, which still waits
            if is_taken or len(sockets.events) >= _MAX_SOCKETS:
                return False
            try:
                sockets.add(fd, readable)
            except OSError, ValueError:
                if needs_thread:
                    self._retire()
                raise
            sockets.nudge()
        if needs_thread:
            self._start_thread(sockets)
        return True

    def _start_thread(self, sockets: _Sockets) -> None:
        try:
            threading.Thread(target=self._run, args=[sockets], name="pyro-cluster watcher", daemon=True).start()
        except RuntimeError:
            with self._lock:
                self._retire()
            for readable in sockets.events.values():  # other calls may have come to rely on this thread
                readable.set()
            raise

    def _remove(self, fd: int, readable: threading.Event) -> None:
        with self._lock:
            if self._sockets is not None and self._sockets.events.get(fd) is readable:
                self._sockets.remove(fd)
                self._sockets.nudge()

    def _retire(self) -> None:
        sockets, self._sockets = self._sockets, None
        if sockets is not None:
            sockets.close()

    def _run(self, sockets: _Sockets) -> None:
        while sockets is self._sockets:  # a greenlet survives a fork
            try:
                self._step(sockets)
            except Exception as error:  # noqa: BLE001 - usually select() has met a socket that was closed meanwhile
                log.debug("cannot watch the sockets of waiting calls: %s", error)
                time.sleep(_RETRY)

    def _step(self, sockets: _Sockets) -> None:
        with self._lock:
            if not sockets.events:
                self._retire()
                return
        for woken, (key, _) in enumerate(sockets.selector.select()):
            if key.fileobj is sockets.nudges:
                sockets.nudges.recv(4096)
                continue
            with self._lock:
                # If another socket has reused the descriptor, its call wakes spuriously, and waits again.
                readable = sockets.remove(key.fd) if key.fd in sockets.events else None
            if readable is not None:
                readable.set()
                pace(woken, len(sockets.events))


WATCHER = Watcher()
