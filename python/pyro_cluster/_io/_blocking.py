"""The runtime for threads. Its coroutines block, and never suspend."""

from __future__ import annotations

import contextlib
import socket
import sys
import threading
import time
from collections.abc import Callable, Coroutine
from typing import Any

from .._errors import Closed
from ._dns import HostResolver, Lookup
from ._hosts import check_thread_may_start, is_uwsgi_parent
from ._keepalive import keep_alive
from ._lingering import LINGERING
from ._process import PerProcess, notice_fork, reset_after_fork
from ._runtime import NO_UNIX_SOCKETS, Address, OnEnd, log, poller, report, run, time_left

_JOIN_TIMEOUT = 0.25  # The wait is short, because a thread that is connecting cannot be woken.
_LEASE_JOIN_TIMEOUT = 10.0  # This outlasts a renewal that gets no answer.
_MAX_POLL = 86400.0  # poll() takes its milliseconds as a C int


class BlockingRuntime:
    """Implements :class:`Runtime` with sockets and daemon threads."""

    _streams = PerProcess[set["_Stream"]](lambda _: set())
    _threads = PerProcess[set[threading.Thread]](lambda _: set())
    _to_join_before_fork = PerProcess[list[threading.Thread]](lambda _: [])
    _waiters = PerProcess[set[threading.Event]](lambda _: set())

    def __init__(self) -> None:
        self.closed = False
        self._resolver = HostResolver()
        reset_after_fork(self)

    def after_fork(self) -> None:
        for stream in self._streams:
            stream.socket.close()  # no shutdown: the parent goes on using the connection

    async def resolve(self, host: str, deadline: float) -> list[str]:
        return await self._resolver.resolve(host, deadline, self._join)

    async def _join(self, lookup: Lookup, timeout: float | None) -> None:
        lookup.join(timeout)

    async def open(self, address: Address, deadline: float) -> _Stream:
        if self.closed:
            raise Closed
        stream = _Stream(_connect(address, deadline), self._streams)
        if self.closed:
            stream.close()
            raise Closed
        return stream

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    def event(self) -> _Event:
        return _Event(self)

    def spawn(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd = None) -> None:
        try:
            check_thread_may_start(name)
        except RuntimeError:
            work.close()
            raise
        self._start_thread(work, name, on_end)

    def spawn_for_leases(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd = None) -> None:
        thread = self._start_thread(work, name, on_end)
        if not is_uwsgi_parent():
            return
        if not self._to_join_before_fork:
            log.warning(
                "a lock or a lease has threads, which could hang the workers that uWSGI forks from this process: "
                "release it before the import ends, or start uWSGI with --lazy-apps"
            )
        self._to_join_before_fork.append(thread)

    def after_last_lease(self) -> None:
        threads = self._to_join_before_fork.copy()
        self._to_join_before_fork.clear()
        for thread in threads:
            thread.join(_LEASE_JOIN_TIMEOUT)

    def _start_thread(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd) -> threading.Thread:
        def main() -> None:
            self._threads.add(thread)
            try:
                run(work)
            except Exception as error:  # noqa: BLE001 (it is logged)
                report(self, name, error)
            finally:
                self._threads.discard(thread)
                if on_end:
                    on_end()

        thread = threading.Thread(target=main, name=f"pyro_cluster: {name}", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            work.close()
            raise
        return thread

    def call_soon(self, function: Callable[[], object]) -> None:
        function()

    async def close(self) -> None:
        self.closed = True
        for waiter in self._waiters.copy():
            waiter.set()
        for stream in self._streams.copy():
            stream.close()
        deadline = time.monotonic() + _JOIN_TIMEOUT
        for thread in self._threads - {threading.current_thread()}:
            thread.join(time_left(deadline))
        self.after_last_lease()


def _connect(address: Address, deadline: float) -> socket.socket:
    with contextlib.ExitStack() as on_error:
        if isinstance(address, str):
            if sys.platform == "win32":
                raise OSError(NO_UNIX_SOCKETS)
            sock = on_error.enter_context(socket.socket(socket.AF_UNIX))
            sock.settimeout(time_left(deadline))
            sock.connect(address)
        else:
            sock = on_error.enter_context(socket.create_connection(address, time_left(deadline)))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            keep_alive(sock)
        on_error.pop_all()
    return sock


class _Stream:
    """A non-blocking socket and poll(): fewer system calls than a socket timeout for each operation."""

    def __init__(self, sock: socket.socket, registry: set[_Stream]) -> None:
        sock.setblocking(False)
        self.socket = sock
        self._poll = poller(sock.fileno())
        self._waiting = False
        self._closed = False
        self._lingers = False
        self._unsent: bytes | memoryview = b""
        self._registry = registry
        registry.add(self)

    def begin(self, data: bytes) -> bool:
        try:
            sent = self.socket.send(data)
        except BlockingIOError:
            sent = 0
        if sent == len(data):
            return True
        self._unsent = memoryview(data)[sent:]
        return False

    async def send(self, data: bytes, deadline: float) -> None:
        if data and self.begin(data):
            return
        self._waiting = True
        try:
            while self._unsent:
                self.socket.settimeout(time_left(deadline))
                self._unsent = self._unsent[self.socket.send(self._unsent) :] or b""
            self.socket.setblocking(False)
        except BlockingIOError:  # no time was left
            raise TimeoutError("timed out") from None
        finally:
            self._waiting = False
            if self._closed:
                self._release()

    def send_nowait(self, data: bytes) -> None:
        self.socket.sendall(data)

    async def receive(self, deadline: float) -> bytes:
        self._waiting = True
        try:
            while not self._closed:
                left = deadline - time.monotonic()
                seconds = left if 0 < left <= _MAX_POLL else min(max(left, 0), _MAX_POLL)
                if not self._poll(1000 * seconds):
                    if left <= _MAX_POLL:
                        raise TimeoutError("timed out")
                    continue
                try:
                    data = self.socket.recv(65536)
                except BlockingIOError:
                    continue
                if not data:
                    break
                return data
            raise ConnectionResetError("the connection was closed")
        finally:
            self._waiting = False
            if self._closed:
                self._release()

    def is_quiet(self) -> bool:
        return not self._closed and self.socket.fileno() >= 0 and not self._poll(0)

    def linger_on_close(self) -> None:
        self._lingers = True

    def close(self) -> None:
        notice_fork()  # a shutdown would end the parent's connection, too
        if self._lingers and not self._closed:
            LINGERING.keep(self.socket.fileno())
        self._closed = True
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        # A thread that waits wakes up and releases the descriptor. Until then that must not be reused.
        if not self._waiting:
            self._release()

    def _release(self) -> None:
        self._registry.discard(self)
        self.socket.close()


class _Event:
    def __init__(self, runtime: BlockingRuntime) -> None:
        self._runtime = runtime
        self._flag = False
        self._waiters: set[threading.Event] = set()

    def set(self) -> None:
        self._flag = True
        for waiter in self._waiters.copy():
            waiter.set()

    def clear(self) -> None:
        self._flag = False

    def is_set(self) -> bool:
        return self._flag

    async def wait(self, timeout: float | None = None) -> bool:
        waiter = threading.Event()  # Each wait has its own event, so that both set() and close() can end it.
        self._waiters.add(waiter)
        self._runtime._waiters.add(waiter)
        try:
            woken = self._flag or self._runtime.closed or waiter.wait(timeout and min(timeout, threading.TIMEOUT_MAX))
        finally:
            self._waiters.discard(waiter)
            self._runtime._waiters.discard(waiter)
        if self._runtime.closed:
            raise Closed
        return woken
