"""The nodes of a cluster: those that are configured, and those that the cluster names."""

from __future__ import annotations

import contextlib
import random
import threading
import time
from collections.abc import Callable, Collection, Iterable
from typing import Any

from Pyro5.errors import PyroError

from .._contract import Contract
from .._errors import Closed, NotExecuted
from .._io._endpoint import Endpoint
from .._io._periodic import Periodic
from .._io._process import PerProcess
from .._io._runtime import Runtime, log
from .._settings._config import parse_address
from ._call import Call, Method
from ._calling import make_call
from ._direct_group import NodeGroup
from ._host_addresses import HostAddresses
from ._link import Link
from ._member import TRANSPORT_ERRORS, Dialer, Member, is_denial

_CLUSTER = "Pyro.Cluster"
_REFRESH_INTERVAL = 5.0
_MIN_INTERVAL = 0.25  # the minimum of seconds between refreshes, which failed calls trigger early
_TIMEOUT = 2.0  # seconds for each step of a refresh
_RECHECK_FOREIGN = 60.0
_FAILURES = (PyroError, OSError, ValueError)  # an ACL raises PermissionError, and a bad address ValueError


class Nodes:
    """Follows the nodes in the background, and keeps a group for each of their services.

    Configured addresses stay and are preferred, since a client behind NAT may reach no others. There, an
    advertised address may even lead to another cluster. So it is used only after the node at that address has
    listed a known node id.

    Each group notices a silent node by itself, so a client may wait for that node once for each service.

    A forked child follows the nodes only from its first call on. If all may be replaced before that, configure a DNS
    name for them, or call ``cluster.revision()`` when the child starts, as in gunicorn's ``post_worker_init``.
    """

    _lock = PerProcess(lambda _: threading.RLock())  # orders changes of the groups; never held across an await

    def __init__(
        self, runtime: Runtime, configured: Iterable[tuple[str, int]], dialer: Callable[[str], Dialer]
    ) -> None:
        self._runtime, self._dialer = runtime, dialer
        self._configured = [Endpoint(*node) for node in configured]
        self._addresses = HostAddresses(runtime)
        self._has_failed = False  # whether a node has failed since the configured names were last resolved
        self._advertised: dict[str, str] = {}  # node ids by location
        # the items of _advertised that are known to belong to this cluster
        self._verified: set[tuple[str, str]] = set()
        self._foreign: dict[str, float] = {}  # locations of other clusters, and when to check them again
        self._silent: set[Endpoint] = set()  # the nodes at which the last attempt to connect timed out
        self._services: dict[tuple[str, str], NodeGroup] = {}
        self._current_tls = dialer("serpent").tls
        self._shown_tls = self._current_tls()  # the context whose certificate the nodes know
        self._refresher = Periodic(runtime, "nodes", _REFRESH_INTERVAL, self._refresh, at_once=True)

    def __contains__(self, location: str) -> bool:
        return location in self._advertised or any(node.location == location for node in self._configured)

    async def include(self, location: str, timeout: float) -> bool:
        """Like ``in``, but ask the cluster first if it has not named its nodes yet."""
        if not self._advertised:
            await self.fetch(timeout)
        return location in self

    def service(self, obj: str, serializer: str) -> NodeGroup:
        self._refresher.start()
        group = self._services.get((obj, serializer))
        if group is None:
            # A refresh that fails must not cause the next.
            on_failure = self._note_failure if obj == _CLUSTER else self._refresh_soon
            group = NodeGroup(obj, self._dialer(serializer), on_failure)
            with self._lock:
                group.install(*self._endpoints())
                group = self._services.setdefault((obj, serializer), group)
        return group

    def _note_failure(self) -> None:
        self._has_failed = True

    def _refresh_soon(self) -> None:
        self._note_failure()
        self._refresher.hurry()

    def choose(self, tried: Collection[Endpoint | None]) -> Endpoint:
        """Return a node. Prefer the untried nodes, and among them those whose last dial did not time out."""
        self._refresher.start()
        if any(tried):
            self._refresh_soon()
        configured, learned = self._endpoints()
        self._silent &= {*configured, *learned}
        nodes = configured + learned
        untried = [node for node in nodes if node not in tried] or nodes
        hopeful = [node for node in untried if node not in self._silent]
        preferred = [node for node in hopeful if node in configured]
        return random.SystemRandom().choice(preferred or hopeful or untried)

    def known(self) -> list[Endpoint]:
        configured, learned = self._endpoints()
        return configured + learned

    def was_silent(self, node: Endpoint) -> bool:
        return node in self._silent

    def note_silence(self, node: Endpoint, is_silent: bool) -> None:
        if is_silent:
            self._silent.add(node)
        else:
            self._silent.discard(node)

    async def find(self, location: str, timeout: float) -> Endpoint:
        """Return the node to which another one has redirected the client. Raises a CommunicationError."""
        if self._usable(location) is None:
            await self.fetch(timeout)
            await self._verify(location, timeout)
        if node := self._usable(location):
            return node
        raise NotExecuted(f"no node of this cluster answers at {location}")

    def detours(self, advertised: Collection[str]) -> list[str]:
        """Return the configured locations that are not advertised, or none if all advertised locations are usable."""
        if all(self._usable(location) for location in advertised):
            return []
        return [node.location for node in self._configured if node.location not in advertised]

    async def dial(self, node: Endpoint, obj: str, timeout: float, serializer: str = "serpent") -> Link:
        """Open a connection to one node that is not pooled. Raises NotExecuted."""
        member = Member.at(obj, node, self._dialer(serializer))
        deadline = time.monotonic() + timeout
        try:
            await member.backoff.wait_for_turn(deadline, max_pause=timeout)
            return Link(member, await member.connect(deadline))
        except Closed:
            raise
        except TRANSPORT_ERRORS as error:
            raise NotExecuted(f"cannot connect to {member.uri}: {error}") from error

    async def fetch(self, timeout: float) -> list[dict[str, Any]]:
        """Ask the cluster for its nodes."""
        call = Call(Method.of("nodes", (), Contract.READ_ONLY), (), {}, timeout)
        call.attempt_timeout = min(timeout, _TIMEOUT) / 2
        nodes: list[dict[str, Any]] = await make_call(self.service(_CLUSTER, "serpent"), call)
        self._advertised = {node["pyro"]: node["id"] for node in nodes if node["pyro"]}
        return nodes

    async def leader(self, timeout: float) -> str | None:
        """Return the location that the leader advertises, if a node tells it in time."""
        with contextlib.suppress(*_FAILURES):
            return next((node["pyro"] for node in await self.fetch(timeout) if node["role"] == "leader"), None)
        return None

    def _endpoints(self) -> tuple[list[Endpoint], list[Endpoint]]:
        expanded = [node._replace(ip=ip) for node in self._configured for ip in self._addresses.of(node.host)]
        configured = {node.location: node for node in expanded}
        learned = {location for location, _ in self._verified.copy()} - configured.keys()
        return list(configured.values()), [Endpoint(*parse_address(location)) for location in learned]

    def _usable(self, location: str) -> Endpoint | None:
        return next((node for nodes in self._endpoints() for node in nodes if node.location == location), None)

    def _install(self) -> None:
        with self._lock:
            for group in self._services.copy().values():
                group.install(*self._endpoints())

    async def _expand(self) -> None:
        """Make a node of each address of the configured hosts."""
        has_failed, self._has_failed = self._has_failed, False
        for host in dict.fromkeys(node.host for node in self._configured):
            has_changed = await self._addresses.renew(host, time.monotonic() + _TIMEOUT, has_failed)
            if has_changed:
                self._install()

    async def _refresh(self) -> bool:
        await self._expand()
        try:
            await self.fetch(_TIMEOUT)
        except _FAILURES as error:
            log.debug("the list of nodes was not renewed: %s", error)
        else:
            await self._show_renewed_certificate()
        self._verified &= set(self._advertised.items())
        self._foreign = {
            location: until for location, until in self._foreign.copy().items() if until > time.monotonic()
        }
        for location in self._advertised:
            if self._usable(location) is None:
                await self._verify(location, _TIMEOUT)
        self._install()
        await self._runtime.sleep(_MIN_INTERVAL)
        return True

    async def _show_renewed_certificate(self) -> None:
        """Connect once after the TLS files have changed, or the status would go on warning of the old certificate."""
        current = self._current_tls()
        if current is self._shown_tls:
            return
        configured, learned = self._endpoints()
        nodes = configured + learned
        hopeful = [node for node in nodes if node not in self._silent]
        try:
            link = await self.dial(random.SystemRandom().choice(hopeful or nodes), _CLUSTER, _TIMEOUT)
        except _FAILURES as error:
            log.debug("no node has seen the new certificate yet: %s", error)
            return
        link.close()
        self._shown_tls = current

    async def _verify(self, location: str, timeout: float) -> None:
        known = self._advertised
        if location in self._foreign or location not in known:
            return
        try:
            with contextlib.closing(await self.dial(Endpoint(*parse_address(location)), _CLUSTER, timeout)) as link:
                nodes = await link.call("nodes", timeout=timeout)
        except _FAILURES as error:
            log.debug("the node at %s is not used: %s", location, error)
            if not is_denial(error.__cause__ or error):
                return
            nodes = []
        if any(node["id"] in known.values() for node in nodes):
            self._verified.add((location, known[location]))
            self._install()
        else:
            self._foreign[location] = time.monotonic() + _RECHECK_FOREIGN
