"""The boundary between the client's logic and its I/O.

The logic is written once, as coroutines that await nothing but a :class:`Runtime`. The asyncio
runtime suspends them. The blocking runtime blocks instead, so that a coroutine finishes in its
first step, and :func:`run` needs no event loop.

A deadline is a value of ``time.monotonic()``, or infinity.
"""

from __future__ import annotations

import errno
import logging
import math
import select
import sys
import time
from collections.abc import Callable, Coroutine
from datetime import timedelta
from typing import Any, Protocol

from Pyro5.errors import CommunicationError

Address = tuple[str, int] | str
"""IP address and port, or the path of a Unix socket."""

OnEnd = Callable[[], None] | None

NO_UNIX_SOCKETS = "Python has no Unix sockets on Windows"

# When the local ports are used up, connect() fails with EADDRNOTAVAIL on Linux, and with EADDRINUSE on some systems.
_SHORTAGES = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EADDRNOTAVAIL, errno.EADDRINUSE)

log = logging.getLogger("pyro_cluster")


class Stream(Protocol):
    """A connected socket. Its methods raise OSError, and TimeoutError at the deadline."""

    async def send(self, data: bytes, deadline: float) -> None:
        """Hand all of the data to the operating system. After a timeout, a call without data resumes that."""

    def begin(self, data: bytes) -> bool:
        """Begin to send without waiting, and report whether that was all. ``send`` without data sends the rest."""

    def send_nowait(self, data: bytes) -> None:
        """Send a few bytes without waiting. The asyncio runtime takes any number, and buffers them."""

    async def receive(self, deadline: float) -> bytes:
        """Return at least one byte. The stream stays usable after a timeout."""

    def is_quiet(self) -> bool:
        """Report whether the stream is open and there is nothing to read."""

    def linger_on_close(self) -> None:
        """Let the bytes that were sent wait for a slow peer even after ``close``."""

    def close(self) -> None:
        """Close the stream, and wake a caller that waits for it."""


class PushingStream(Stream, Protocol):
    """A stream of the asyncio runtime, which can hand over its bytes as they arrive."""

    def push_to(self, on_data: Callable[[bytes], None], on_end: Callable[[Exception | None], None]) -> None:
        """Call these functions from now on, in place of answering ``receive``. None is a clean end."""


class Event(Protocol):
    """A flag to wait for."""

    def set(self) -> None: ...

    def clear(self) -> None: ...

    def is_set(self) -> bool: ...

    async def wait(self, timeout: float | None = None) -> bool:
        """Wait until the flag is set, and report whether it is. Raises Closed when the runtime closes."""


class Runtime(Protocol):
    """Sockets, waiting and background work for one client."""

    closed: bool

    async def resolve(self, host: str, deadline: float) -> list[str]:
        """Return the IP addresses of a host. Raises OSError."""

    async def open(self, address: Address, deadline: float) -> Stream:
        """Connect. Raises OSError, or Closed."""

    async def sleep(self, seconds: float) -> None:
        """Wait. Raises Closed when the runtime closes."""

    def event(self) -> Event: ...

    def spawn(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd = None) -> None:
        """Run work in the background. It keeps no program from exiting, and does not run in a forked child.

        Once this has returned, ``on_end`` is called however the work ends. A finally clause in the work is no
        substitute, since a task can be cancelled before its first step.

        Raises RuntimeError if no thread can start, as in an atexit handler or in the master process of uWSGI.
        """

    def call_soon(self, function: Callable[[], object]) -> None:
        """Call a function where it may use the streams. Any thread may ask for that, also in a finalizer."""

    def spawn_for_leases(self, work: Coroutine[Any, Any, object], name: str, on_end: OnEnd = None) -> None:
        """Like ``spawn``, for work that ends with the last lease. In the master process of uWSGI it only warns."""

    def after_last_lease(self) -> None:
        """In the master process of uWSGI, wait until the threads of the leases have ended."""

    async def close(self) -> None:
        """Close all streams and end the background work."""


class RemoteStopIteration(RuntimeError):
    """Carries the StopIteration of a remote method, which cannot pass through a coroutine."""

    def __init__(self, stop: StopIteration) -> None:
        super().__init__("the remote method raised StopIteration")
        self.stop = stop


def run[T](operation: Coroutine[Any, Any, T]) -> T:
    """Run an operation of the blocking runtime in this thread."""
    try:
        operation.send(None)
    except StopIteration as finished:
        result: T = finished.value
        return result
    except RemoteStopIteration as carrier:
        try:
            raise carrier.stop from None
        finally:
            del carrier.stop  # The carrier is its context, and that cycle would keep the caller's locals.
    operation.close()
    raise RuntimeError("a blocking operation awaited something other than its runtime")


def report(runtime: Runtime, name: str, error: BaseException) -> None:
    """Log the exception that ended background work, unless closing the runtime caused it."""
    if not (runtime.closed and isinstance(error, CommunicationError)):
        log.error("%s failed", name, exc_info=error)


def check_seconds(argument: str, value: object) -> None:
    """Raise unless a duration is a number, such as an int, a float or a Decimal."""
    if not hasattr(value, "__float__"):
        advice = ": pass its total_seconds()" if isinstance(value, timedelta) else ""
        raise TypeError(f"{argument} must be a number of seconds, got {value!r}{advice}")


def deadline_after(timeout: float | None) -> float:
    """Convert a timeout, or None for no limit, to a deadline."""
    if timeout is None:
        return math.inf
    check_seconds("timeout", timeout)
    if not timeout >= 0:
        raise ValueError(f"timeout must not be negative (None for no limit), got {timeout!r}")
    return time.monotonic() + float(timeout)


def time_left(deadline: float) -> float | None:
    """Convert a deadline to a timeout."""
    return None if deadline == math.inf else max(deadline - time.monotonic(), 0.0)


def check_deadline(deadline: float) -> None:
    """Raise as a stream does at its deadline. A stream raises only while it waits, so a steady transfer must call this."""
    if time.monotonic() >= deadline:
        raise TimeoutError("timed out")


def is_deadline(error: BaseException) -> bool:
    """Report whether a stream has only reached its deadline. With an errno, TCP has given up the connection."""
    return isinstance(error, TimeoutError) and not error.errno


def is_eof(error: BaseException) -> bool:
    """Report whether a stream has ended cleanly. With an errno, TCP has reset the connection."""
    return isinstance(error, ConnectionResetError) and not error.errno


def is_shortage(error: BaseException) -> bool:
    """Report whether a connection was not even tried, because this machine lacks files, ports or memory."""
    return isinstance(error, OSError) and error.errno in _SHORTAGES


def poller(fd: int, for_writing: bool = False) -> Callable[[float | None], object]:
    """Return a function that waits some milliseconds for a socket, and returns a true value if it is ready."""
    if sys.platform == "win32" or not hasattr(select, "poll"):  # eventlet removes poll()
        readable, writable = ([], [fd]) if for_writing else ([fd], [])
        return lambda ms: any(select.select(readable, writable, [], ms and ms / 1000))
    poll = select.poll()
    poll.register(fd, select.POLLOUT if for_writing else select.POLLIN)
    return poll.poll
