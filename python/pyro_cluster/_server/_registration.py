"""Keeps a server in its group, or among the members of its replicated object."""

from __future__ import annotations

import contextlib
import json
import logging
import math
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

import Pyro5.errors

from .._client._core import Client
from .._codec import _annotations
from .._codec._codes import Code, code_of
from .._io._runtime import run
from .._services._lease import Lease
from .._settings._config import boolean_variable
from ._reactor import REACTOR

log = logging.getLogger("pyro_cluster.serve")

_JOINING = "joining"
_REPLICATOR = "Pyro.Replicator"
_NEW_CONTRACT = "PCLUSTER_NEW_CONTRACT"
_CHECK_TIMEOUT = 3.0
_KIND_INTERVAL = 30.0  # Seconds between checks that a group has not become a replicated object.
_SHUTDOWN_WAIT = 1.0  # seconds for shutdown steps that may be skipped, since the lease expires anyway
_FIRST_PAUSE = 0.05  # Seconds between checks while the server is not ready. The pause doubles each time.


def new_contract_by_variable() -> bool:
    """Report whether PCLUSTER_NEW_CONTRACT is on. A rollback needs it, since old code lacks ``new_contract=True``."""
    return boolean_variable(_NEW_CONTRACT)


class Standing(NamedTuple):
    member: bool
    problem: str | None = None  # why a member cannot serve


class Role(Protocol):
    """The calls to the nodes that differ between a group and a replicated object."""

    def join(self, lease: str) -> None: ...
    def check(self) -> Standing: ...
    def leave(self, timeout: float) -> None: ...

    def obstacle(self) -> str | None:
        """Return why the server must not join again now, or None if it may."""


@dataclass
class GroupMember:
    """Only the join names the member by its id. The other calls name it by its URI, which the nodes accept too.

    A successor may have taken the id, and a report or a leave by id would then apply to the successor.
    Asking whether the id is free and joining are two requests, so a successor that joins between them is replaced.
    """

    client: Client
    name: str
    uri: str
    contract: dict[str, str]
    new_contract: bool
    zone: str
    weight: int
    id: str | None  # None means that the URI is the id.
    _kind_checked_at: float = field(default=-math.inf, init=False)

    def join(self, lease: str, problem: str | None = None) -> None:
        annotations = {_annotations.UNREADY: problem.encode(errors="replace")} if problem else None
        self._kind_checked_at = -math.inf
        args = self.name, self.uri, self.id, self.zone, self.weight, "", lease, self.contract, self.new_contract
        while True:
            try:
                run(self.client.write("join", *args, annotations=annotations))
                return
            except Pyro5.errors.NamingError as error:
                if code_of(error) == Code.CONTRACT_MISMATCH:
                    advice = f"set {_NEW_CONTRACT}=1 or pass new_contract=True"
                    error.args = (f"{error}: to deploy or roll back a change, {advice}",)
                # CONDITION_FAILED means that another member has joined at the same time, so the join is retried.
                if code_of(error) != Code.CONDITION_FAILED:
                    raise

    def check(self) -> Standing:
        try:
            member = run(self.client.read("report", self.name, self.uri, {}, timeout=_CHECK_TIMEOUT))
        except PermissionError:  # The right to register is gone.
            return self._check_in_whole_group()
        return self.standing_of(member)

    def obstacle(self) -> str | None:
        if self.id is None:
            return None
        standing = self.check()
        is_unlisted = not standing.member and standing.problem is None
        if is_unlisted and not self._is_id_free():
            return f"another server has taken the member id {self.id!r}"
        return None

    def _is_id_free(self) -> bool:
        pairs = [[self.name, self.id or self.uri]]
        return bool(run(self.client.read("missing_members", pairs, timeout=_CHECK_TIMEOUT)))

    def _check_in_whole_group(self) -> Standing:
        try:
            group = run(self.client.read("members", self.name, timeout=_CHECK_TIMEOUT))
        except PermissionError:
            return Standing(member=not self._is_id_free())
        except Pyro5.errors.NamingError as error:
            if code_of(error) == Code.UNKNOWN_NAME:
                return Standing(member=False)
            raise
        for member in group["members"]:
            if member["uri"] == self.uri:
                return self.standing_of(member)
        return self._of_wrong_kind() if self._is_replicated() else Standing(member=False)

    def _is_replicated(self) -> bool:
        """Report whether the name is that of a replicated object. The nodes let a plain server join that too."""
        if time.monotonic() - self._kind_checked_at < _KIND_INTERVAL:
            return False
        with contextlib.suppress(PermissionError, Pyro5.errors.PyroError):
            uri = run(self.client.read("lookup", self.name, timeout=_CHECK_TIMEOUT))
            # Listing the replicated objects takes another connection, and the list grows with the cluster. So it is
            # fetched only if the name resolves to a node.
            leads_to_node = run(self.client.nodes.include(uri.location, _CHECK_TIMEOUT))
            if leads_to_node and self.name in run(self.client.read("list", obj=_REPLICATOR, timeout=_CHECK_TIMEOUT)):
                return True
        self._kind_checked_at = time.monotonic()
        return False

    def _of_wrong_kind(self) -> Standing:
        return Standing(False, f"{self.name} is a replicated object: serve it with replicated=True")

    def standing_of(self, member: dict[str, object] | None) -> Standing:
        """Interpret what the nodes have said about this member. None means that it is no member."""
        if member is None:
            return Standing(member=False)
        if self._is_replicated():
            return self._of_wrong_kind()
        reason = str(member["reason"])
        if not reason.startswith(("drained", "unready")):
            reason = f"the nodes cannot reach {self.uri}: {reason}"
        return Standing(True, None if member["alive"] else reason)

    def leave(self, timeout: float) -> None:
        run(self.client.write("leave", self.name, self.uri, timeout=min(timeout / 2, _CHECK_TIMEOUT)))


@dataclass
class ReplicaMember:
    client: Client
    name: str
    uri: str
    new_token: Callable[[], str]

    def join(self, lease: str) -> None:
        run(self.client.read("join", self.name, self.uri, lease, self.new_token(), obj=_REPLICATOR, attempt=10))

    def check(self) -> Standing:
        status = json.loads(
            run(self.client.read("member", self.name, self.uri, obj=_REPLICATOR, timeout=_CHECK_TIMEOUT))
        )
        return Standing(
            status["member"],
            None if status["in_sync"] else f"not in sync: {status['trouble'] or 'waiting for the state'}",
        )

    def obstacle(self) -> str | None:
        return None

    def may_publish(self, token: str, topic: str, delay: float) -> int:
        """Raise unless calls may publish to the topic. Return how many bytes of events the nodes still take."""
        try:
            room: int = run(self.client.read("may_publish", self.name, token, topic, delay, obj=_REPLICATOR))
        except Pyro5.errors.PyroError as error:
            # NotExecuted and OutcomeUnknown would seem to be about the call that the method serves.
            raise RuntimeError(
                f"the nodes cannot tell whether this server may publish to {topic!r}: {error}"
            ) from error
        return room

    def leave(self, timeout: float) -> None:
        # Leaving lasts as long as the call in progress, so its timeout is too long to detect an outage.
        run(self.client.read("ping", timeout=min(timeout, _CHECK_TIMEOUT)))
        run(self.client.read("leave", self.name, self.uri, obj=_REPLICATOR, timeout=timeout, attempt=timeout / 2))


class Membership:
    """Joins with a lease, and joins again whenever the nodes say that the lease or the membership has ended.

    An outage alone ends neither: a new leader gives each lease its whole TTL again.
    """

    def __init__(
        self, name: str, role: Role, grant: Callable[[], Lease], interval: float, ready: threading.Event
    ) -> None:
        self._name = name
        self._role = role
        self._grant = grant
        self._interval = interval
        self._ready = ready
        self._lease: Lease | None = None
        self._has_joined = False  # whether the join with the current lease has succeeded
        self._settled = 0.0  # until then, a new member that is not ready yet is no cause for a warning
        self._lock = threading.Lock()  # The lock keeps _report from marking a closed server as ready.
        self._closing = threading.Event()
        self._checking = threading.Lock()
        self._pause = _FIRST_PAUSE
        self.problem: str | None = _JOINING
        """Why the server is not ready."""
        self._logged: deque[str] = deque(maxlen=4)  # the latest problems since the server was last ready

    def start(self) -> None:
        """Join, or raise the reason. Later failures are logged and retried."""
        try:
            self._join()
        except BaseException:
            self.release()
            raise
        self._settled = time.monotonic() + self._interval
        REACTOR.call_later(0, self._keep)

    def close(self, deadline: float) -> None:
        """Leave. If the nodes cannot be reached, they remove the member when its lease expires."""
        with self._lock:
            self._closing.set()
            self._ready.clear()
            self.problem = "shutting down"
        REACTOR.cancel(self._keep)
        if self._lease is None:
            return
        # A join in progress would undo the leave.
        if self._checking.acquire(timeout=min(max(deadline - time.monotonic(), 0) / 4, _SHUTDOWN_WAIT)):
            self._checking.release()
        try:
            self._role.leave(max(deadline - time.monotonic(), 1))
        except Exception as error:  # noqa: BLE001 - whatever it was, the membership ends with the lease
            log.warning("%s: cannot leave: %s", self._name, error)

    def release(self) -> None:
        """Revoke the lease."""
        lease, self._lease = self._lease, None
        self._revoke(lease)

    def _revoke(self, lease: Lease | None) -> None:
        if lease is not None:
            with contextlib.suppress(Exception):  # The lease is no longer renewed, so it expires anyway.
                run(lease._close(_SHUTDOWN_WAIT if self._closing.is_set() else None))

    def _join(self) -> None:
        """Join with a new lease. The earlier one is revoked last, or the server would seem to have shut down."""
        lease = self._grant()
        lease._grant.outlasts_outage = True
        earlier, self._lease = self._lease, lease
        self._has_joined = False
        try:
            if not self._closing.is_set():
                self._role.join(lease.id)
                self._has_joined = True
        finally:
            self._revoke(earlier)
            if self._closing.is_set():
                self.release()

    def _keep(self) -> None:
        with self._checking:
            if self._closing.is_set():
                return
            try:
                self._check()
            except Exception as error:  # noqa: BLE001 - whatever it was, the next round tries again
                self._report(f"cannot join: {error}")
        pause = self._interval if self.problem is None else min(self._pause, self._interval)
        self._pause = _FIRST_PAUSE if self.problem is None else pause * 2
        if not self._closing.is_set():
            REACTOR.call_later(pause, self._keep)

    def _check(self) -> None:
        lease = self._lease
        if lease is None or lease.lost.is_set() or not self._has_joined:
            self._rejoin("the lease was lost")
        elif not lease.time_left():
            # The next renewal that the nodes answer tells whether they still have the lease.
            self._report("the lease was not renewed in time")
        else:
            try:
                standing = self._role.check()
            except Pyro5.errors.PyroError as error:
                log.debug("%s: cannot check the membership: %s", self._name, error)
                return  # the last answer stands for as long as the lease does
            if standing.member:
                self._report(standing.problem)
            else:
                self._rejoin(standing.problem or "no longer a member")

    def _rejoin(self, problem: str) -> None:
        """Join again, unless that would replace a successor. Two servers would then take the id from each other."""
        obstacle = self._role.obstacle()
        self._report(obstacle or problem)
        if obstacle is None and not self._closing.is_set():
            self._join()

    def _report(self, problem: str | None) -> None:
        with self._lock:
            if self._closing.is_set() or problem == self.problem:
                return
            if problem and self.problem == _JOINING and time.monotonic() < self._settled:
                return
            self.problem = problem

        # Log without the lock, or this could deadlock with a signal handler that has interrupted logging and waits for
        # close().
        self._log(problem)
        with self._lock:
            if problem is None and not self._closing.is_set():
                self._ready.set()
            else:
                self._ready.clear()

    def _log(self, problem: str | None) -> None:
        if problem is None:
            log.info("%s: ready", self._name)
            self._logged.clear()
        elif problem not in self._logged:  # Each attempt to load a state repeats the same problems.
            self._logged.append(problem)
            log.warning("%s: not ready: %s", self._name, problem)
