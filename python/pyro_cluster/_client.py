"""The core of a connection to a cluster, shared by the blocking and the asyncio API."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Any

import Pyro5
from Pyro5 import serializers
from Pyro5.core import NAMESERVER_NAME, URI

from ._call import Call
from ._config import Config
from ._contract import Contract
from ._errors import Closed, NotExecuted
from ._group import Group
from ._link import Link
from ._member import TRANSPORT_ERRORS, Dialer, Member
from ._named_group import NamedGroup
from ._runtime import Runtime

DEFAULT_TIMEOUT = 10.0
DEFAULT_MAX_CONNECTIONS = 16  # a stock Pyro5 server has 80 threads for all its clients, one for each connection

_ATTEMPT_TIMEOUT = 1.0  # for one node
_POLL_WAIT = 2.0
_PYRO_HANDSHAKE = "hello"


def check_timeout(timeout: float) -> float:
    if not timeout > 0:
        raise ValueError(f"timeout must be positive (math.inf for none), got {timeout!r}")
    return math.inf if timeout > 1e9 else timeout  # locks and sockets overflow on larger ones


def _location(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


class Client:
    """Calls the nodes, and keeps the groups that proxies call. Creating one does no I/O."""

    def __init__(
        self,
        config: Config,
        runtime: Runtime,
        *,
        timeout: float = DEFAULT_TIMEOUT,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
    ) -> None:
        if max_connections < 1:
            raise ValueError(f"max_connections must be at least 1, got {max_connections!r}")
        self.config = config
        self.runtime = runtime
        self.timeout = check_timeout(timeout)
        self._max_connections = max_connections
        self._locations = [_location(*node) for node in config.nodes]
        self._advertised: frozenset[str] = frozenset()  # the locations of all nodes, as they name themselves
        self._checked: dict[str, set[str]] = {}  # by group: the locations of its members when that was last read
        self._services: dict[tuple[str, str], Group] = {}
        self._groups: dict[tuple[str, str, str], Group] = {}

    async def read(
        self,
        method: str,
        *args: object,
        obj: str = NAMESERVER_NAME,
        timeout: float | None = None,
        wait: float = 0.0,
        attempt: float | None = None,
        serializer: str | None = None,
    ) -> Any:
        """Call a method of the nodes that may run twice.

        ``wait`` is how long the node holds a long poll, and is added to the timeouts. ``attempt`` is how long
        one node may take. With either, the call does not queue behind others for a connection.
        """
        return await self._ask(Contract.READ_ONLY, obj, method, args, timeout, wait, attempt, serializer)

    async def write(
        self,
        method: str,
        *args: object,
        obj: str = NAMESERVER_NAME,
        timeout: float | None = None,
        wait: float = 0.0,
        attempt: float | None = None,
        serializer: str | None = None,
        repeat: bool = True,
    ) -> Any:
        """Like :meth:`read`, with an idempotency key: the change happens once, however many nodes get it.

        Pass ``repeat=False`` for a method that ignores keys. Its call goes to another node only if it did not run.
        """
        contract = Contract.NUMBERED if repeat else Contract.PLAIN
        return await self._ask(contract, obj, method, args, timeout, wait, attempt, serializer)

    async def dial(self, node: tuple[str, int], obj: str, timeout: float, serializer: str = "serpent") -> Link:
        """Open a connection to one node that is not pooled. Raises NotExecuted."""
        member = Member(URI(f"PYRO:{obj}@{_location(*node)}"), self._dialer(serializer, self._node_handshake))
        try:
            return Link(member, await member.verify(None, time.monotonic() + timeout))
        except Closed:
            raise
        except TRANSPORT_ERRORS as error:
            raise NotExecuted(f"cannot connect to {member.uri}: {error}") from error

    def _node_handshake(self, uri: URI) -> object:
        return self.config.secret() or _PYRO_HANDSHAKE

    async def _ask(
        self,
        contract: Contract,
        obj: str,
        method: str,
        args: tuple[object, ...],
        timeout: float | None,
        wait: float,
        attempt: float | None,
        serializer: str | None,
    ) -> Any:
        key = (obj, serializer or "serpent")
        nodes = self._services.get(key)
        if nodes is None:
            uris = [URI(f"PYRO:{obj}@{location}") for location in self._locations]
            dialer = self._dialer(key[1], self._node_handshake)
            nodes = self._services.setdefault(key, Group(obj, dialer, uris, sticky=True))
        call = Call(method, args, {}, (self.timeout if timeout is None else timeout) + wait, contract)
        call.wait, call.attempt_timeout = wait, attempt or _ATTEMPT_TIMEOUT
        call.queued = not wait and attempt is None
        return await nodes.call(call)

    def group(self, name: str | URI, serializer: str | None = None, handshake: object = None) -> Group:
        """Return the group for a name or a PYRO URI. Proxies with the same arguments share it."""
        if not isinstance(name, (str, URI)):
            raise TypeError(f"want the name or the URI of an object, got {name!r}")
        key = (str(name), serializer or Pyro5.config.SERIALIZER, repr(handshake))
        if key in self._groups:
            return self._groups[key]

        def handshake_for(uri: URI) -> object:
            if handshake is not None:
                return handshake
            # The nodes take the calls of replicated objects. No other server may learn their secret.
            is_node = uri.location in self._locations or uri.location in self._advertised
            return self._node_handshake(uri) if is_node else _PYRO_HANDSHAKE

        dialer = self._dialer(key[1], handshake_for)
        uri = URI(name) if key[0].upper().startswith(("PYRO:", "PYRONAME:", "PYROMETA:")) else None
        group: Group
        if uri is None:
            group = NamedGroup(key[0], dialer, self._members)
        elif uri.protocol == "PYRO":
            group = Group(uri.object, dialer, [uri])
        elif uri.protocol == "PYRONAME" and uri.location is None:
            group = NamedGroup(uri.object, dialer, self._members)
        else:
            raise ValueError(f"want a name in this cluster or a PYRO URI, got {key[0]!r}")
        return self._groups.setdefault(key, group)

    def _dialer(self, serializer: str, handshake: Callable[[URI], object]) -> Dialer:
        if serializer not in serializers.serializers:
            raise ValueError(f"unknown serializer {serializer!r}: want one of {', '.join(serializers.serializers)}")
        codec = serializers.serializers[serializer]
        return Dialer(self.runtime, codec, self.config.client_tls, handshake, self._max_connections)

    async def _members(self, name: str, version: int | None, timeout: float | None) -> dict[str, Any]:
        if version is None:
            request = self.read("members", name, timeout=timeout)
        else:
            request = self.read("members_after", name, version, _POLL_WAIT, wait=_POLL_WAIT)
        group: dict[str, Any] = await request
        locations = {member["uri"].rpartition("@")[2] for member in group["members"]}
        if locations != self._checked.get(name) and self.config.secret():
            nodes = await self.read("nodes", obj="Pyro.Cluster", timeout=timeout)
            self._advertised = frozenset(node["pyro"] for node in nodes)
            self._checked[name] = locations
        return group

    async def close(self) -> None:
        await self.runtime.close()
