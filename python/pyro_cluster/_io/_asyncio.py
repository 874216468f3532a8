"""The runtime for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import math
import os
import socket
import sys
import time
from collections.abc import Callable, Coroutine
from typing import Any, cast

from .._errors import Closed
from ._dns import HostResolver, Lookup
from ._keepalive import keep_alive
from ._lingering import LINGERING
from ._process import notice_fork, reset_after_fork
from ._runtime import NO_UNIX_SOCKETS, Address, OnEnd, poller, report

_TIMER_SLACK = 0.005  # seconds by which a timeout may be late, so that many share one scan
_READ_SIZE = 65536
# A stream that pushes its bytes writes this at the start of its buffer once it has handed them over. If the mark is
# missing at the next read, an exception such as KeyboardInterrupt has lost bytes, perhaps within asyncio itself. The
# bytes of later messages would then complete an earlier one.
_HANDED_OVER = os.urandom(8)


class AsyncioRuntime:
    """Implements :class:`Runtime` on the event loop that uses it first."""

    def __init__(self) -> None:
        self.closed = False
        # The loop's own resolver would queue behind the application's work in the default executor.
        self._resolver = HostResolver()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._streams: set[_Stream] = set()
        self._tasks: set[asyncio.Task[object]] = set()
        self.waiters = _Waiters()
        # The loop reads one socket at a time, and each stream copies its bytes at once. So they share this buffer.
        self._read_buffer = memoryview(bytearray(_READ_SIZE))
        reset_after_fork(self)

    def after_fork(self) -> None:
        is_loop_open = self._loop is not None and not self._loop.is_closed()
        for stream in self._streams:
            if is_loop_open:
                stream.leave_to_parent()
            stream.transport = None
        self._loop = None
        self._streams, self._tasks, self.waiters = set(), set(), _Waiters()

    def loop(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.get_running_loop()
        if self._loop is None:
            self._loop = loop
        elif self._loop is not loop:
            raise RuntimeError("this cluster connection belongs to another event loop: connect again in this one")
        return loop

    async def resolve(self, host: str, deadline: float) -> list[str]:
        return await self._resolver.resolve(host, deadline, self._join)

    async def _join(self, lookup: Lookup, timeout: float | None) -> None:
        loop, done = self.loop(), self.event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(done.set)

        lookup.listeners.add(wake)
        try:
            if lookup.answer is None:
                await done.wait(timeout)
        finally:
            lookup.listeners.discard(wake)

    async def open(self, address: Address, deadline: float) -> _Stream:
        if self.closed:
            raise Closed
        loop, stream = self.loop(), _Stream(self)
        try:
            if isinstance(address, str):
                if sys.platform == "win32":
                    raise OSError(NO_UNIX_SOCKETS)
                await self._until(deadline, loop.create_unix_connection(lambda: stream, address))
            else:
                await self._until(deadline, loop.create_connection(lambda: stream, *address))
        except BaseException:
            stream.close()
            raise
        return stream

    async def _until[T](self, deadline: float, work: Coroutine[Any, Any, T]) -> T:
        """Run work in a task that `close` cancels, and wait for it until the deadline."""

        def finished(task: asyncio.Task[T]) -> None:
            self._tasks.discard(task)
            done.set()
            if not task.cancelled():
                task.exception()  # Mark the exception as retrieved, since the caller may have stopped waiting.

        task, done = self.loop().create_task(work), self.event()
        task.add_done_callback(finished)
        self._tasks.add(task)
        try:
            if not await done.wait(deadline - time.monotonic()):
                raise TimeoutError("timed out")
            if task.cancelled():  # The program has cancelled its other tasks, and not the caller.
                raise ConnectionAbortedError("the attempt to connect was cancelled")
            return task.result()
        finally:
            task.cancel()

    async def sleep(self, seconds: float) -> None:
        await self.event().wait(seconds)

    def event(self) -> _Event:
        return _Event(self)

    def spawn(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd = None) -> None:
        def finished(task: asyncio.Task[object]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()):
                report(self, name, error)
            if on_end:
                on_end()

        try:
            task = self.loop().create_task(work, name=f"pyro_cluster: {name}")
        except RuntimeError:
            work.close()
            raise
        task.add_done_callback(finished)
        self._tasks.add(task)

    spawn_for_leases = spawn

    def call_soon(self, function: Callable[[], object]) -> None:
        if self._loop is not None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(function)

    def after_last_lease(self) -> None:
        """A task is no danger at a fork."""

    async def close(self) -> None:
        notice_fork()
        self.closed = True
        self.waiters.wake_all()
        for stream in self._streams.copy():
            stream.close()
        tasks = self._tasks - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)
        await asyncio.sleep(0)  # transports close their sockets in the next iteration of the loop


def _resolve(waiter: asyncio.Future[bool], result: bool) -> None:
    if not waiter.done():
        waiter.set_result(result)


class _Waiters(dict[asyncio.Future[bool], float]):
    """Futures with their deadlines. They share one timer, since a timer for each call costs as much as its I/O."""

    _timer: asyncio.TimerHandle | None = None
    _due = math.inf

    def add(self, loop: asyncio.AbstractEventLoop, deadline: float) -> asyncio.Future[bool]:
        """Return a future that becomes False at the deadline. Delete it after the wait."""
        waiter = loop.create_future()
        self[waiter] = deadline
        if deadline < self._due:
            self._arm(loop, deadline)
        return waiter

    def wake_all(self) -> None:
        for waiter in self:
            _resolve(waiter, True)

    def _arm(self, loop: asyncio.AbstractEventLoop, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._due = due
        self._timer = loop.call_later(due - time.monotonic(), self._expire, loop, context=contextvars.Context())

    def _expire(self, loop: asyncio.AbstractEventLoop) -> None:
        now = time.monotonic()
        self._due = math.inf
        for waiter in [waiter for waiter, deadline in self.items() if deadline <= now]:
            _resolve(waiter, False)
        due = min(filter(now.__lt__, self.values()), default=math.inf)
        if due != math.inf:
            self._arm(loop, max(due, now + _TIMER_SLACK))


class _Stream(asyncio.BufferedProtocol):
    def __init__(self, runtime: AsyncioRuntime) -> None:
        self.transport: asyncio.Transport | None = None
        self._runtime = runtime
        self._buffer = runtime._read_buffer
        self._received: list[bytes] = []
        self._writable = True
        self._lingers = False
        self._waiter: asyncio.Future[bool] | None = None
        self._error: Exception | None = None
        self._poll: Callable[[float | None], object]
        self._on_data: Callable[[bytes], None] | None = None
        self._on_end: Callable[[Exception | None], None] | None = None

    def push_to(self, on_data: Callable[[bytes], None], on_end: Callable[[Exception | None], None]) -> None:
        earlier, self._received = self._received, []
        for data in earlier:
            on_data(data)
        if self.transport is None:
            on_end(self._error)
        else:
            self._buffer = memoryview(bytearray(_HANDED_OVER.ljust(_READ_SIZE)))
            self._on_data, self._on_end = on_data, on_end

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.transport.set_write_buffer_limits(high=1, low=0)  # a oneway call is sent when send() returns
        sock = transport.get_extra_info("socket")
        if sock.family in (socket.AF_INET, socket.AF_INET6):
            keep_alive(sock)
        self._poll = poller(sock.fileno())
        self._runtime._streams.add(self)

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport, self._error = None, exc
        self._runtime._streams.discard(self)
        self._wake()
        if on_end := self._on_end:
            self._on_data = self._on_end = None
            on_end(exc)

    def get_buffer(self, sizehint: int) -> memoryview:
        if self._on_data is not None and self._buffer[: len(_HANDED_OVER)] != _HANDED_OVER:
            raise ConnectionAbortedError("an interrupt has lost a part of the replies")
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        data = self._buffer[:nbytes].tobytes()
        if self._on_data is None:
            self._received.append(data)
            self._wake()
        else:
            self._on_data(data)
            self._buffer[: len(_HANDED_OVER)] = _HANDED_OVER

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None:
            _resolve(self._waiter, True)

    def _open_transport(self) -> asyncio.Transport:
        if self.transport is None:
            raise self._error or ConnectionResetError("the connection was closed")
        return self.transport

    async def _progress(self, deadline: float) -> None:
        self._open_transport()
        waiters = self._runtime.waiters
        waiter = self._waiter = waiters.add(self._runtime.loop(), deadline)
        try:
            if not await waiter and not (self._received and self._writable):
                raise TimeoutError("timed out")
        finally:
            del waiters[waiter]

    def begin(self, data: bytes) -> bool:
        self._runtime.loop()  # refuse another loop before anything is sent
        transport = self._open_transport()
        transport.write(data)
        if transport.is_closing() and not self._received:
            raise ConnectionResetError("the connection was closed")  # write() drops the data silently
        return self._writable

    async def send(self, data: bytes, deadline: float) -> None:
        if self.begin(data):
            return
        while not self._writable:
            await self._progress(deadline)
        if self.transport is not None and self.transport.is_closing() and not self._received:
            raise ConnectionResetError("the connection was closed")

    def send_nowait(self, data: bytes) -> None:
        self._open_transport().write(data)

    async def receive(self, deadline: float) -> bytes:
        while not self._received:
            await self._progress(deadline)
        data = b"".join(self._received)
        self._received.clear()
        return data

    def is_quiet(self) -> bool:
        # Ask the socket, too: the loop may not have run since the server closed it.
        return not (self.transport is None or self.transport.is_closing() or self._received or self._poll(0))

    def leave_to_parent(self) -> None:
        """Give up the socket in a forked child, or the server would not notice when the parent hangs up or dies.

        Parent and child share the loop's epoll instance, so the child must not close the transport. Its descriptor
        is pointed elsewhere instead.
        """
        if self.transport is None or self.transport.is_closing():
            return
        descriptor = self.transport.get_extra_info("socket").fileno()
        with contextlib.suppress(OSError), socket.socket() as unconnected:  # the child may be out of files
            os.dup2(unconnected.fileno(), descriptor, inheritable=False)

    def linger_on_close(self) -> None:
        self._lingers = True

    def close(self) -> None:
        notice_fork()
        if self.transport is not None:
            if self._lingers and not self.transport.is_closing():
                LINGERING.keep(self.transport.get_extra_info("socket").fileno())
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self.transport.abort()


class _Event:
    def __init__(self, runtime: AsyncioRuntime) -> None:
        self._runtime = runtime
        self._flag = False
        self._waiters: set[asyncio.Future[bool]] = set()

    def set(self) -> None:
        self._flag = True
        for waiter in self._waiters:
            _resolve(waiter, True)

    def clear(self) -> None:
        self._flag = False

    def is_set(self) -> bool:
        return self._flag

    async def wait(self, timeout: float | None = None) -> bool:
        timed = self._runtime.waiters
        waiter = timed.add(self._runtime.loop(), math.inf if timeout is None else time.monotonic() + timeout)
        self._waiters.add(waiter)
        try:
            woken = self._flag or self._runtime.closed or await waiter
        finally:
            self._waiters.discard(waiter)
            del timed[waiter]
        if self._runtime.closed:
            raise Closed
        return woken or self._flag
