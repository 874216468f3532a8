"""The one thread that waits for the listeners and timers of all servers in this process."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import select
import socket
import sys
import threading
import time
from collections.abc import Callable

from .._io._process import reset_after_fork

log = logging.getLogger("pyro_cluster.serve")

_RETRY = 0.1  # seconds, when the process is out of threads
_JOB_RETRY = 1.0  # seconds before a job that has raised runs again
_MAX_WAIT = 60.0


class Reactor:
    """Waits for listeners and timers. Its thread runs only while there are any."""

    def __init__(self) -> None:
        self._waker: tuple[socket.socket, ...] = ()  # the running thread's socket pair
        self.after_fork()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._lock = threading.Lock()  # The lock may predate gevent's patching, so never block while holding it.
        self._listeners: dict[socket.socket, Callable[[], bool | None]] = {}
        self._unfinished: set[Callable[[], bool | None]] = set()  # The next step calls these again.
        self._timers: dict[Callable[[], None], float] = {}
        self._retire()

    def watch(self, listener: socket.socket, accept: Callable[[], bool | None]) -> None:
        """Call ``accept``, which must not block, whenever a connection waits, and again while it returns True."""
        listener.setblocking(False)
        self._listeners[listener] = accept
        self._wake()

    def unwatch(self, listener: socket.socket) -> None:
        """Stop listening, and close the socket."""
        watched = self._listeners.pop(listener, None)
        with contextlib.suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)  # a poll in progress would keep the port open
        listener.close()
        if watched:
            self._nudge()

    def call_later(self, delay: float, job: Callable[[], None]) -> None:
        """Run the job once, in its own thread, where it may block. A job that is scheduled already keeps its time.

        A job that raises runs again, because a periodic one has then not scheduled its next round.
        """
        if job not in self._timers:
            self._timers[job] = time.monotonic() + delay
            try:
                self._wake()
            except BaseException:
                self._timers.pop(job, None)
                raise

    def cancel(self, job: Callable[[], None]) -> None:
        if self._timers.pop(job, None):
            self._nudge()

    def _nudge(self) -> None:
        with self._lock, contextlib.suppress(IndexError, BlockingIOError):
            self._waker[1].send(b"\0")

    def _wake(self) -> None:
        with self._lock:
            starts = not self._waker
            if starts:
                self._waker = socket.socketpair()
                self._waker[1].setblocking(False)
        if not starts:
            self._nudge()
            return
        try:
            threading.Thread(target=self._run, args=[self._waker], name="pyro-cluster reactor", daemon=True).start()
        except RuntimeError:
            with self._lock:
                self._retire()
            raise

    def _retire(self) -> None:
        waker, self._waker = self._waker, ()
        for end in waker:
            end.close()

    def _run(self, waker: tuple[socket.socket, ...]) -> None:
        while waker is self._waker:  # a greenlet survives a fork
            with self._lock:
                if not self._listeners and not self._timers and not self._unfinished:
                    self._retire()
                    return
            try:
                self._step(waker[0])
            except Exception:
                log.exception("the background thread of the servers failed, and goes on")
                time.sleep(_RETRY)

    def _step(self, wakeup: socket.socket) -> None:
        now = time.monotonic()
        timeout = min([_MAX_WAIT, *(max(due - now, 0) for due in self._timers.copy().values())])
        for sock in _readable([wakeup, *self._listeners.copy()], 0 if self._unfinished else timeout):
            if sock is wakeup:
                wakeup.recv(4096)
            elif accept := self._listeners.get(sock):
                self._unfinished.add(accept)
        for accept in self._unfinished.copy():
            has_more = accept()  # If this raises, it is called again, since connections may be left in its backlog.
            if not has_more:
                self._unfinished.discard(accept)
        for job, due in self._timers.copy().items():
            if due <= time.monotonic() and self._timers.pop(job, None) is not None:
                try:
                    threading.Thread(target=self._run_job, args=[job], name="pyro-cluster timer", daemon=True).start()
                except RuntimeError:
                    self._timers[job] = time.monotonic() + _RETRY

    def _run_job(self, job: Callable[[], None]) -> None:
        try:
            job()
        except Exception, asyncio.CancelledError:
            self.call_later(_JOB_RETRY, job)
            log.exception("a background job of a server failed, and will run again")


def _readable(sockets: list[socket.socket], timeout: float) -> list[socket.socket]:
    by_fd = {fd: sock for sock in sockets if (fd := sock.fileno()) >= 0}
    if sys.platform == "win32" or not hasattr(select, "poll"):  # eventlet removes poll()
        with contextlib.suppress(OSError, ValueError):  # A socket was closed meanwhile.
            return [by_fd[fd] for fd in select.select(list(by_fd), [], [], timeout)[0]]
        return []
    poll = select.poll()
    for fd in by_fd:
        poll.register(fd, select.POLLIN)
    return [by_fd[fd] for fd, _ in poll.poll(1000 * timeout)]


REACTOR = Reactor()
