"""Locks and elections. An election is a lock whose holder others look up."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic

from Pyro5.errors import CommunicationError, NamingError

from .._client._core import Client
from .._codec._codes import Code, code_of
from .._errors import Closed, NotExecuted
from .._io._runtime import deadline_after, log, reset_after_fork, run
from .._io._semaphore import Semaphore
from ._lease import BaseLease, E, Renewer

_ONE_LOCK = "one-lock-"  # tells the nodes that a lease keeps one lock only, which can then survive a restore
_POLL_WAIT = 2.0
_WITHDRAW_TIMEOUT = 1.0  # short, since Ctrl-C or a cancellation waits for it
_REPLY_GRACE = 0.5  # beyond the timeout, for the reply to the last poll
_MIN_TIME = 1.5  # for the nodes to answer, however short the timeout is


class _Unanswered(TimeoutError, NotExecuted):
    """The timeout of a lock has passed while no node answered."""


@dataclass(frozen=True)
class Holder:
    """Who holds a lock, or is elected."""

    value: str
    fence: int
    since: float
    """Seconds since the epoch."""
    waiting: int
    """How many others wait for the lock."""


async def holder(client: Client, name: str) -> Holder | None:
    found = await client.read("holder", name)
    return Holder(found["value"], found["fence"], found["since"], found["waiting"]) if found else None


class BaseLock(Generic[E]):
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
        self.name = name
        self._is_election = is_election
        self._renewer, self._client = renewer, renewer.client
        self._new_event: Callable[[], E] = new_event
        self._value, self._ttl, self._timeout = value, ttl, timeout
        self._latest: tuple[BaseLease[E], int] | None = None
        self._ticket: object = None  # of the acquisition that is not released yet
        self._turn = Semaphore(self._client.runtime, 1)  # among those who share this object
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._turn = Semaphore(self._client.runtime, 1)

    @property
    def fence(self) -> int:
        """The fencing token: higher than that of every earlier holder."""
        return self._acquisition()[1]

    @property
    def lost(self) -> E:
        """Set when this acquisition is lost, a tenth of the TTL before another can get the lock. Releasing does not set it."""
        return self._acquisition()[0].lost

    @property
    def held(self) -> bool:
        """Whether this process holds the lock now, by its own clock."""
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
        try:
            return await self._take(0 if not blocking else self._timeout if timeout is None else timeout)
        except _Unanswered as error:
            log.warning("%s", error)
            return False

    async def _take(self, timeout: float | None) -> bool:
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
        need that first answer: it has often just lost its office in the same outage.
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
        while lease.time_left():
            now = time.monotonic()
            wait = max(min(_POLL_WAIT, deadline - now), 0.0)
            timeout = max(min(self._client.timeout, limit - now - wait), 0.0)
            try:
                fence: int | None = await self._client.write(
                    "lock", self.name, lease.id, self._value, wait, True, wait=wait, timeout=timeout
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

    async def _release(self) -> None:
        ticket, self._ticket = self._ticket, None
        if ticket is None:
            raise RuntimeError(f"lock {self.name!r} is not acquired")
        lease = self._acquisition()[0]
        if lease._owned:  # a forked child leaves its parent's lock alone
            try:
                await lease._close()
            finally:
                self._turn.release(ticket)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name!r}, {'held' if self.held else 'not held'}>"


class Lock(BaseLock[threading.Event]):
    """A cluster-wide lock. Like ``threading.Lock``, threads can share it and it is not reentrant."""

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock, and report whether it was acquired. ``timeout`` defaults to that of the lock."""
        return run(self._acquire(blocking, timeout))

    def release(self) -> None:
        """Give the lock back. If no node answers, it expires instead."""
        run(self._release())

    def __enter__(self) -> Lock:  # noqa: PYI034 (typing.Self needs Python 3.11)
        run(self._enter())
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.release()


class AsyncLock(BaseLock[asyncio.Event]):
    """A cluster-wide lock. Tasks can share it, and it is not reentrant. A cancelled wait leaves the queue."""

    async def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Wait for the lock, and report whether it was acquired. ``timeout`` defaults to that of the lock."""
        return await self._acquire(blocking, timeout)

    async def release(self) -> None:
        """Give the lock back. If no node answers, it expires instead."""
        await self._release()

    async def __aenter__(self) -> AsyncLock:  # noqa: PYI034
        await self._enter()
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.release()
