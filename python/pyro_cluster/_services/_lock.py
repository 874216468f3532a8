"""Locks and elections. An election is a lock whose holder others look up."""

import asyncio
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from Pyro5.errors import CommunicationError, NamingError

from .._client._core import Client
from .._codec._codes import Code, code_of
from .._errors import Closed, LockLost, NotExecuted, shown_as
from .._io._process import notice_fork, process_name, reset_after_fork
from .._io._runtime import deadline_after, log, run
from .._io._semaphore import Semaphore
from ._lease import BaseLease, Renewer

_ONE_LOCK = "one-lock-"  # tells the nodes that a lease keeps one lock only, which can then survive a restore
_PROCESS_ANNOTATION = "PCPR"
_POLL_WAIT = 2.0
_WITHDRAW_TIMEOUT = 1.0  # short, since Ctrl-C or a cancellation waits for it
_REPLY_GRACE = 0.5  # seconds beyond the timeout in which the reply to the last poll may arrive
_MIN_TIME = 1.5  # The nodes get at least this many seconds to answer, however short the timeout is.


@shown_as(TimeoutError)
class _Unanswered(TimeoutError, NotExecuted):
    """The timeout of a lock has passed while no node answered."""


@dataclass(frozen=True)
class Holder:
    """Who holds a lock, or is elected. `Cluster.holder` returns it.

    Attributes:
        value: The value that the holder has passed to `Cluster.elect`. It is empty for `Cluster.lock`.
        fence: The holder's fencing token.
        since: When the holder got the lock, in seconds since the epoch.
        waiting: How many others wait for the lock.
        process: The holder's host and process id, as in `"web-1, pid 4711"`. It is empty if they are unknown.
    """

    value: str
    fence: int
    since: float
    waiting: int
    process: str = ""


async def holder(client: Client, name: str) -> Holder | None:
    found = await client.read("holder", name)
    if not found:
        return None
    return Holder(found["value"], found["fence"], found["since"], found["waiting"], found.get("process", ""))


class BaseLock[E: (threading.Event, asyncio.Event)]:
    """What the blocking and the asyncio lock share. Each acquisition has a lease of its own."""

    def __init__(
        self,
        renewer: Renewer,
        new_event: Callable[[], E],
        name: str,
        value: str,
        ttl: float,
        timeout: float | None,
        is_election: bool = False,
    ) -> None:
        """Internal: use `Cluster.lock` or `Cluster.elect` to get a lock."""
        self.name = name
        self._is_election = is_election
        self._renewer, self._client = renewer, renewer.client
        self._new_event: Callable[[], E] = new_event
        self._value, self._ttl, self._timeout = value, ttl, timeout
        self._latest: tuple[BaseLease[E], int] | None = None
        self._ticket: object = None  # the current acquisition's ticket for _turn; None once it is released
        self._turn = Semaphore(self._client.runtime, 1)  # Threads or tasks that share this object take turns.
        reset_after_fork(self)

    def after_fork(self) -> None:
        """Internal: the package calls this in a forked child. Programs never call it."""
        self._turn = Semaphore(self._client.runtime, 1)

    @property
    def fence(self) -> int:
        """The fencing token of the latest acquisition, which is higher than that of every earlier holder.

        Send it with each write, and have the storage refuse a token that is lower than the highest that it has seen.
        That stops a holder which was paused beyond its TTL.

        Raises:
            RuntimeError: The lock was never acquired.
        """
        return self._acquisition()[1]

    @property
    def lost(self) -> E:
        """An event that is set when the latest acquisition is lost.

        It is a `threading.Event`, or an `asyncio.Event` for an `AsyncLock`. If renewals fail, it is set a tenth of the
        TTL before another can get the lock. Releasing the lock does not set it. Each acquisition has an event of its
        own.

        Raises:
            RuntimeError: The lock was never acquired.
        """
        return self._acquisition()[0].lost

    @property
    def held(self) -> bool:
        """Whether this process holds the lock now, by its own clock. Reading it does not talk to the nodes."""
        return self._latest is not None and self._latest[0].time_left() > 0

    def _acquisition(self) -> tuple[BaseLease[E], int]:
        if self._latest is None:
            raise RuntimeError(f"lock {self.name!r} was not acquired: use it in a with statement")
        return self._latest

    async def _enter(self) -> None:
        if not await self._take(self._timeout):
            raise TimeoutError(f"lock {self.name!r} was not free within {self._timeout:g} s")

    async def _acquire(self, blocking: bool, timeout: float | None) -> bool:
        if not blocking and timeout not in (None, -1):
            raise ValueError("a non-blocking call takes no timeout")
        if not blocking:
            timeout = 0
        elif timeout is None:
            timeout = self._timeout
        try:
            return await self._take(timeout)
        except _Unanswered as error:
            log.warning("%s", error)
            return False

    async def _take(self, timeout: float | None) -> bool:
        notice_fork()
        deadline = deadline_after(None if timeout == -1 else timeout)
        limit = max(deadline + _REPLY_GRACE, time.monotonic() + _MIN_TIME)
        ticket, won = object(), None
        try:
            if await self._turn.acquire(ticket, deadline):
                won = await self._contend(deadline, limit)
        finally:
            if won is None:
                self._turn.release(ticket)
            else:
                self._latest, self._ticket = won, ticket
        return won is not None

    async def _contend(self, deadline: float, limit: float) -> tuple[BaseLease[E], int] | None:
        """Wait for the lock until the deadline, and for replies until the limit.

        Once a node has answered, an outage only costs the place in the queue. A candidate of an election does not
        need that first answer: it has often just lost its leadership in the same outage.
        """
        reached, began = False, time.monotonic()
        while True:
            lease: BaseLease[E] = BaseLease(self._renewer, self._ttl, self._new_event, _ONE_LOCK)
            fence = None
            try:
                await lease._open(limit)
                reached = True
                fence = await self._claim(lease, deadline, limit)
            except Closed:
                raise
            except CommunicationError as error:
                now = time.monotonic()
                if now >= deadline and (reached or now >= min(limit, began + self._client.timeout)):
                    raise _Unanswered(f"lock {self.name!r} was not acquired in time: {error}") from error
                if not (reached or self._is_election):
                    raise
                log.warning("still waiting for lock %r: %s", self.name, error)
                await self._client.runtime.sleep(0.2)
            finally:
                if fence is None:  # the claim must not get the lock later
                    await lease._close(min(_WITHDRAW_TIMEOUT, limit - time.monotonic()))
            if fence is not None:
                return lease, fence
            if time.monotonic() >= deadline:
                return None

    async def _claim(self, lease: BaseLease[E], deadline: float, limit: float) -> int | None:
        """Return the fencing token, or None at the deadline and when the lease is lost."""
        process = {_PROCESS_ANNOTATION: process_name().encode(errors="replace")}
        while lease.time_left():
            now = time.monotonic()
            wait = max(min(_POLL_WAIT, deadline - now), 0.0)
            timeout = max(min(self._client.timeout, limit - now - wait), 0.0)
            try:
                fence: int | None = await self._client.write(
                    "lock",
                    self.name,
                    lease.id,
                    self._value,
                    wait,
                    True,
                    wait=wait,
                    timeout=timeout,
                    annotations=process,
                )
            except NamingError as error:
                if code_of(error) == Code.LEASE_EXPIRED:
                    break
                raise
            if fence is not None and lease.time_left():
                return fence
            if time.monotonic() >= deadline:
                break
        return None

    async def _release(self) -> bool:
        """Give the lock back, and report whether it had been lost."""
        ticket, self._ticket = self._ticket, None
        if ticket is None:
            raise RuntimeError(f"lock {self.name!r} is not acquired")
        lease = self._acquisition()[0]
        if not lease._owned:  # a forked child leaves its parent's lock alone
            return False
        try:
            return await lease._close()
        finally:
            self._turn.release(ticket)

    async def _exit(self, exc_info: tuple[object, ...]) -> None:
        has_failed = bool(exc_info) and exc_info[0] is not None
        was_lost = await self._release()
        if was_lost and not has_failed and not self._is_election:
            raise LockLost(
                f"lock {self.name!r} was lost before its block ended, so another program may have held it meanwhile: "
                "check what the block has done, and choose a ttl that is longer than the pauses of this program"
            )

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r}, {'held' if self.held else 'not held'}>"


class Lock(BaseLock[threading.Event]):
    """A cluster-wide lock, which one holder has at a time.

    You get one from `Cluster.lock` or `Cluster.elect`, and do not construct it yourself. As with `threading.Lock`,
    threads can share it, and it is not reentrant. A `with` statement waits for the lock, and raises `TimeoutError` if
    the lock's timeout passes. Otherwise it raises what `acquire` does.

    **A loss does not interrupt your block.** If this process cannot renew the lock within its TTL, another gets it
    while the block keeps running. The end of the block then raises `LockLost`, except in an election or if the block
    itself raises. In long work, check `held` or wait for `lost`. To protect a storage, send `fence` with each
    write. `docs/guide/names-and-locks.md` is the guide.

    Attributes:
        name: The name of the lock.

    Example:
        ```python
        with cluster.lock("nightly-report", timeout=60) as lock:
            for page in pages:
                if not lock.held:
                    break  # the end of the block raises LockLost
                write_page(page, fence=lock.fence)
        ```
    """

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock, where a `with` block does not fit.

        Waiters get the lock in the order in which they asked. Call `release` afterwards.

        Args:
            blocking: Whether to wait while another holds the lock, which is the default.
            timeout: Seconds to wait, or -1 for no limit. The default is the timeout that the lock was made with.

        Returns:
            True if the lock was acquired. False if it was not free in time, or if no node answered in that time.

        Raises:
            ValueError: `timeout` is negative or is given with `blocking=False`, or the lock's name or TTL is invalid.
            CommunicationError: The cluster was closed, or no node answered the first request within the connection's
                timeout. A candidate of an election keeps waiting for the nodes instead.
            PermissionError: The ACL does not allow this lock.
        """
        return run(self._acquire(blocking, timeout))

    def release(self) -> None:
        """Give the lock back.

        Unlike the end of a block, this raises nothing if the lock was lost meanwhile, so check `held` first. If no node
        answers, the lock expires after its TTL instead.

        Raises:
            RuntimeError: The lock was not acquired, or was released already.
        """
        run(self._release())

    def __enter__(self) -> Self:
        """Wait for the lock, up to the timeout that it was made with.

        Returns:
            This lock.

        Raises:
            TimeoutError: The lock was not acquired within its timeout.
            ValueError: The lock's name, TTL or timeout is invalid.
            CommunicationError: The cluster was closed, or no node answered the first request within the connection's
                timeout. A candidate of an election keeps waiting for the nodes instead.
            PermissionError: The ACL does not allow this lock.
        """
        run(self._enter())
        return self

    def __exit__(self, *exc_info: object) -> None:
        run(self._exit(exc_info))


class AsyncLock(BaseLock[asyncio.Event]):
    """A cluster-wide lock for asyncio, which one holder has at a time.

    You get one from `lock` or `elect` of `pyro_cluster.aio.Cluster`, and do not construct it yourself. Tasks can share
    it, and it is not reentrant. A cancelled wait leaves the queue. `async with` waits for the lock, and raises
    `TimeoutError` if the lock's timeout passes. Otherwise it raises what `acquire` does.

    **A loss does not interrupt your block.** The end of the block raises `LockLost`, except in an election or if
    the block itself raises. In long work, check `held` or wait for `lost`. To protect a storage, send `fence`
    with each write. A task renews the lock, so blocking the event loop for most of the TTL loses it.

    Attributes:
        name: The name of the lock.

    Example:
        ```python
        async with cluster.lock("nightly-report", timeout=60) as lock:
            for page in pages:
                if not lock.held:
                    break  # the end of the block raises LockLost
                await write_page(page, fence=lock.fence)
        ```
    """

    async def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock, where `async with` does not fit. Call `release` afterwards.

        Args:
            blocking: Whether to wait while another holds the lock, which is the default.
            timeout: Seconds to wait, or -1 for no limit. The default is the timeout that the lock was made with.

        Returns:
            True if the lock was acquired. False if it was not free in time, or if no node answered in that time.

        Raises:
            ValueError: `timeout` is negative or is given with `blocking=False`, or the lock's name or TTL is invalid.
            CommunicationError: The cluster was closed, or no node answered the first request within the connection's
                timeout. A candidate of an election keeps waiting for the nodes instead.
            PermissionError: The ACL does not allow this lock.
        """
        return await self._acquire(blocking, timeout)

    async def release(self) -> None:
        """Give the lock back.

        Unlike the end of a block, this raises nothing if the lock was lost meanwhile, so check `held` first. If no node
        answers, the lock expires after its TTL instead.

        Raises:
            RuntimeError: The lock was not acquired, or was released already.
        """
        await self._release()

    async def __aenter__(self) -> Self:
        """Wait for the lock, up to the timeout that it was made with.

        Returns:
            This lock.

        Raises:
            TimeoutError: The lock was not acquired within its timeout.
            ValueError: The lock's name, TTL or timeout is invalid.
            CommunicationError: The cluster was closed, or no node answered the first request within the connection's
                timeout. A candidate of an election keeps waiting for the nodes instead.
            PermissionError: The ACL does not allow this lock.
        """
        await self._enter()
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self._exit(exc_info)
