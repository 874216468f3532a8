"""Leases that renew themselves."""

import asyncio
import contextlib
import math
import secrets
import sys
import threading
import time
from collections.abc import Callable
from typing import Self

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._errors import Closed
from .._io._process import PerProcess, notice_fork, reset_after_fork
from .._io._runtime import Event, check_seconds, log, run, time_left
from .._io._single_task import SingleTask

DEFAULT_TTL = 15.0

_FLUSH_TIMEOUT = 0.5
# The owner relies on only this share of the TTL, so that it notices a loss before the nodes end the lease.
_TRUSTED = 0.9
_WAKE_CHECK = 0.25  # seconds; timers stand still while the machine sleeps, so a longer one would report a loss late


def _now() -> float:
    """Read a monotonic clock that goes on while the machine sleeps, as the clocks of the nodes do."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()


class Grant:
    """The client's record of a lease. Its time counts from when the request was sent."""

    def __init__(self, renewer: Renewer, id: str, ttl: float, on_lost: Callable[[], None]) -> None:
        self.renewer, self.id, self.ttl, self.on_lost = renewer, id, ttl, on_lost
        self.renewed = _now()
        self.is_being_renewed = False
        self.outlasts_outage = False
        """Whether failed renewals leave the lease alive. A lock must not set this: its holder has to stop in time."""

    def time_left(self) -> float:
        return max(self.renewed + _TRUSTED * self.ttl - _now(), 0.0)

    def next_renewal(self) -> float:
        return self.renewed + self.ttl / 3

    def is_overdue(self) -> bool:
        return not self.outlasts_outage and not self.time_left()


class Renewer:
    """Renews all leases of a client with one call.

    A second task reports the losses, because a renewal can block beyond its deadline, as in a DNS
    lookup. Both run only while there are leases. If either fails or is cancelled, all leases are lost.
    """

    _grants = PerProcess[dict[str, Grant]](lambda _: {})
    _revoking = PerProcess[set[Event]](lambda _: set())
    _replan_renewal = PerProcess[Event](lambda self: self.client.runtime.event())
    _replan_expiry = PerProcess[Event](lambda self: self.client.runtime.event())

    def __init__(self, client: Client) -> None:
        self.client = client
        self._renewal = SingleTask(client.runtime.spawn_for_leases, "lease renewal")
        self._expiry = SingleTask(client.runtime.spawn_for_leases, "lease expiry")
        self._is_renewal_busy = False

    def __contains__(self, grant: Grant) -> bool:
        notice_fork()
        return grant.id in self._grants

    def add(self, grant: Grant) -> None:
        self._grants[grant.id] = grant
        self._renewal.start(self._renew, on_abort=self.close)
        self._expiry.start(self._expire, on_abort=self.close)
        self._replan()

    async def revoke(self, grant: Grant, timeout: float) -> bool | None:
        """End a lease. Return whether the nodes still had it, or None if none has answered."""
        try:
            return bool(await self.client.write("revoke", grant.id, timeout=timeout))
        except CommunicationError as error:
            log.info("lease %s was not revoked: %s", grant.id, error)
            return None

    def revoke_later(self, grant: Grant) -> None:
        """Revoke a lease in the background, where the caller's timeout and cancellation do not reach."""
        runtime = self.client.runtime
        if runtime.closed:
            return
        done = runtime.event()

        def end() -> None:
            self._revoking.discard(done)
            done.set()

        self._revoking.add(done)
        try:
            runtime.spawn(self.revoke(grant, grant.ttl), "lease revocation", end)
        except RuntimeError:  # the program is ending, and the lease will expire
            end()

    async def flush(self) -> None:
        """Give the revocations in the background a moment to finish."""
        deadline = time.monotonic() + _FLUSH_TIMEOUT
        with contextlib.suppress(Closed):
            for done in self._revoking.copy():
                await done.wait(time_left(deadline))

    def remove(self, grant: Grant) -> bool:
        """Stop renewing a lease, and report whether it was being renewed."""
        found = self._grants.pop(grant.id, None) is not None
        self._replan()
        return found

    def end_if_idle(self) -> None:
        if not self._grants:
            self.client.runtime.after_last_lease()

    def close(self) -> None:
        """Give up all leases. They are not revoked, since other threads may still rely on them."""
        for grant in self._grants.copy().values():
            self._lose(grant, "the client was closed, or its background work was stopped")

    def _replan(self) -> None:
        self._replan_renewal.set()
        self._replan_expiry.set()

    def _lose(self, grant: Grant, reason: str) -> None:
        if self.remove(grant):
            grant.on_lost()
            if not self.client.runtime.closed:
                log.warning("lease %s is lost: %s", grant.id, reason)

    async def _expire(self) -> None:
        while True:
            self._replan_expiry.clear()
            grants = self._grants.copy().values()
            if not grants:
                return
            for grant in grants:
                if grant.is_overdue():
                    self._lose(grant, "it was not renewed in time")
            if self._is_renewal_busy:
                self._renew_latecomers()
            times_left = [grant.time_left() for grant in grants if not grant.outlasts_outage]
            await self._replan_expiry.wait(min([_WAKE_CHECK, *times_left]))

    def _renew_latecomers(self) -> None:
        """Renew the leases that no running renewal covers. A short one would be lost while that waits for a node."""
        uncovered = [grant for grant in self._grants.copy().values() if not grant.is_being_renewed]
        if any(grant.next_renewal() <= _now() for grant in uncovered):
            with contextlib.suppress(RuntimeError):  # If no thread can start, they wait for the regular renewal.
                self.client.runtime.spawn_for_leases(self._renew_once(uncovered), "renewal of new leases")

    async def _renew(self) -> None:
        while True:
            self._replan_renewal.clear()
            grants = list(self._grants.copy().values())
            if not grants:
                return
            pause = min(grant.next_renewal() for grant in grants) - _now()
            if pause > 0:
                await self._replan_renewal.wait(min(pause, _WAKE_CHECK))
                continue
            self._is_renewal_busy = True
            try:
                await self._renew_once(grants)
            finally:
                self._is_renewal_busy = False

    async def _renew_once(self, grants: list[Grant]) -> None:
        """Send one renewal, and pause if it fails."""
        for grant in grants:
            grant.is_being_renewed = True
        sent = _now()
        ttl = min(grant.ttl for grant in grants)
        try:
            ids = [grant.id for grant in grants]
            ended = set(await self.client.read("renew", ids, timeout=min(ttl / 3, 5), attempt=min(ttl / 6, 1)))
        except Closed:
            raise
        except Exception as error:  # noqa: BLE001 (an ACL or a secret may be corrected in time, too)
            log.info("leases were not renewed: %s", error)
            await self.client.runtime.sleep(min(ttl / 30, 1))
        else:
            for grant in grants:
                if grant.id in ended:
                    grant.renewed = -math.inf
                    self._lose(grant, "it has expired or was revoked")
                elif not grant.is_overdue():  # a lease that was seen as lost stays lost
                    grant.renewed = max(grant.renewed, sent)
        finally:
            for grant in grants:
                grant.is_being_renewed = False


class BaseLease[E: (threading.Event, asyncio.Event)]:
    """What the blocking and the asyncio lease share."""

    lost: E

    def __init__(self, renewer: Renewer, ttl: float, new_event: Callable[[], E], prefix: str = "") -> None:
        """Internal: use `Cluster.lease` to get a lease."""
        check_seconds("ttl", ttl)
        self.id = prefix + secrets.token_hex(16)
        self.ttl = float(ttl)
        self.lost = new_event()
        self._new_event: Callable[[], E] = new_event
        self._grant = Grant(renewer, self.id, self.ttl, self.lost.set)
        self._owned = False  # whether this process has to revoke it
        reset_after_fork(self)

    def after_fork(self) -> None:
        """Internal: the package calls this in a forked child. Programs never call it."""
        if self._owned:
            self._owned = False
            self.lost = self._new_event()  # a thread of the parent may have held the old one's lock
            self.lost.set()

    def time_left(self) -> float:
        """Report how long the lease surely lasts without a renewal. This does not talk to the nodes.

        Returns:
            The time in seconds, or 0 if the lease is lost or closed.
        """
        return self._grant.time_left() if self._grant in self._grant.renewer else 0.0

    async def _open(self, deadline: float = math.inf) -> None:
        def timeout() -> float:
            return min(self._grant.renewer.client.timeout, max(deadline - time.monotonic(), 0))

        grant = self._grant
        await grant.renewer.client.write("grant", self.ttl, self.id, timeout=timeout())
        if _now() - grant.renewed > self.ttl / 3:  # The grant has used up much of the TTL, as during an election.
            grant.renewed = _now()
            await grant.renewer.client.write("grant", self.ttl, self.id, timeout=timeout())
            await grant.renewer.client.read("renew", [self.id], timeout=timeout())
        self._owned = True
        grant.renewer.add(grant)

    async def _close(self, timeout: float | None = None) -> bool:
        """End the lease if this process owns it, and report whether it had been lost."""
        notice_fork()
        if not self._owned:
            return False
        self._owned = False
        renewer = self._grant.renewer
        # A program that closes its own client ends the renewals on purpose, and revokes nothing.
        was_kept = renewer.remove(self._grant) or renewer.client.runtime.closed
        was_alive = was_kept and self._grant.time_left() > 0
        if timeout is None:
            timeout = min(self.ttl, renewer.client.timeout)
        existed = None
        try:
            if timeout > 0:
                existed = await renewer.revoke(self._grant, timeout)
        finally:
            if existed is None:
                renewer.revoke_later(self._grant)
            renewer.end_if_idle()
        # No renewal may have noticed yet that somebody has revoked the lease. A late answer proves nothing, because the
        # lease may have expired while the request was on its way.
        was_revoked = existed is False and self._grant.time_left() > 0
        return was_revoked or not was_alive

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id}, {self.time_left():.1f} s left>"


class Lease(BaseLease[threading.Event]):
    """Keeps names registered while this process lives.

    You get one from `Cluster.lease`, and do not construct it yourself. A background thread renews it every third of its
    TTL. The end of a `with` block closes it. A forked child does not hold the leases of its parent.

    A lost lease raises nothing, and stays lost. Wait for `lost`, and then take a new lease and register the names
    again. `docs/guide/names-and-locks.md` is the guide.

    Attributes:
        id: The id by which the nodes know the lease.
        ttl: Seconds after which the lease ends if it is not renewed.
        lost: A `threading.Event` that is set when the lease is lost. If renewals fail, that is a tenth of the TTL
            before the nodes end the lease. `close` does not set it.

    Example:
        ```python
        with cluster.lease(ttl=10) as lease:
            cluster.register("printer", uri, lease=lease)
            lease.lost.wait()  # the name stays registered for as long as this waits
        ```
    """

    def close(self) -> None:
        """Revoke the lease, which removes the names that were registered with it.

        If no node answers, the lease expires after its TTL instead. Closing it a second time does nothing.
        """
        run(self._close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


class AsyncLease(BaseLease[asyncio.Event]):
    """Keeps names registered while this process lives and its event loop runs.

    You get one from `pyro_cluster.aio.Cluster.lease`, and do not construct it yourself. A task renews it, so blocking
    the event loop for most of the TTL loses it. A lost lease raises nothing, and stays lost. The end of an `async with`
    block closes it.

    Attributes:
        id: The id by which the nodes know the lease.
        ttl: Seconds after which the lease ends if it is not renewed.
        lost: An `asyncio.Event` that is set when the lease is lost. If renewals fail, that is a tenth of the TTL before
            the nodes end the lease. `close` does not set it.

    Example:
        ```python
        async with await cluster.lease(ttl=10) as lease:
            await cluster.register("printer", uri, lease=lease)
            await lease.lost.wait()
        ```
    """

    async def close(self) -> None:
        """Revoke the lease, which removes the names that were registered with it.

        If no node answers, the lease expires after its TTL instead. Closing it a second time does nothing.
        """
        await self._close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()
