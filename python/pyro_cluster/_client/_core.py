"""The core of a connection to a cluster, shared by the blocking and the asyncio API."""

from __future__ import annotations

import copy
import math
from collections.abc import Callable, Iterable
from typing import Any

import Pyro5
from Pyro5 import serializers
from Pyro5.core import NAMESERVER_NAME, URI

from .._codec import _annotations
from .._codec._values import Serializer
from .._contract import Contract
from .._interceptor import Interceptor, check_interceptors
from .._io._process import notice_fork
from .._io._runtime import Runtime, check_seconds
from .._settings._config import Config
from .._settings._zone import check_zone
from ._backoff import Backoffs
from ._call import Call, Method
from ._calling import make_call
from ._cut_off import CutOffNodes
from ._direct_group import URIGroup
from ._group import Group
from ._member import Dialer
from ._member_list import NO_LIST, MemberList
from ._named_group import Directory, NamedGroup
from ._nodes import Nodes
from ._pool import Pool


class _Default(float):
    """An argument that the caller has left out, so that a variable or a context may set it."""


class _DefaultLimit(int):
    """A limit that the caller has left out, so that it may rise for servers that take more."""


DEFAULT_TIMEOUT: float = _Default(10.0)
# A stock Pyro5 server has 80 threads for all its clients, one for each connection.
DEFAULT_MAX_CONNECTIONS: int = _DefaultLimit(16)

_ATTEMPT_TIMEOUT = 1.0  # seconds that one node gets to answer
_POLL_WAIT = 2.0
_MAX_GROUPS = 4096  # the number of groups that are cached for future proxies
_PYRO_HANDSHAKE = "hello"


def check_timeout(timeout: float) -> float:
    check_seconds("timeout", timeout)
    if not timeout > 0:
        raise ValueError(f"timeout must be positive (math.inf for none), got {timeout!r}")
    return math.inf if timeout > 1e9 else float(timeout)  # locks and sockets overflow on larger ones


def _codec(serializer: str) -> Serializer:
    if serializer not in serializers.serializers:
        raise ValueError(f"unknown serializer {serializer!r}: want one of {', '.join(serializers.serializers)}")
    return serializers.serializers[serializer]


class Client:
    """Calls the nodes, and keeps the groups that proxies call. Creating one does no I/O."""

    def __init__(
        self,
        config: Config,
        runtime: Runtime,
        *,
        timeout: float = DEFAULT_TIMEOUT,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
        interceptors: Iterable[Interceptor] = (),
        zone: str | None = None,
        multiplex: bool | None = False,
    ) -> None:
        check_zone(zone)
        if max_connections < 1:
            raise ValueError(f"max_connections must be at least 1, got {max_connections!r}")
        if not isinstance(multiplex, bool | None):
            raise TypeError(f"multiplex must be True or False, or None for the default, got {multiplex!r}")
        self._interceptors = check_interceptors(interceptors)
        self.config = config
        self.runtime = runtime
        self.timeout = check_timeout((config.timeout or float(timeout)) if timeout is DEFAULT_TIMEOUT else timeout)
        self._max_connections = max_connections
        self._pool = Pool(runtime, max(max_connections, DEFAULT_MAX_CONNECTIONS))
        self._backoffs = Backoffs(runtime)
        self._zone = zone
        self._multiplex = multiplex
        self._warned_of: set[str] = set()
        self.nodes = Nodes(runtime, config.nodes, lambda serializer: self._dialer(serializer, self._node_handshake))
        self.cut_off = CutOffNodes(runtime, self.nodes)
        self._directory = Directory(self._members)
        # Maps a group's name to the locations that its members had when the list of nodes was last fetched.
        self._checked: dict[str, set[str]] = {}
        # Maps a group's name to its last member list, against which the nodes send a delta.
        self._lists: dict[str, MemberList] = {}
        self._groups: dict[tuple[str, str, bytes], Group] = {}

    async def read(
        self,
        method: str,
        *args: object,
        obj: str = NAMESERVER_NAME,
        timeout: float | None = None,
        wait: float = 0.0,
        attempt: float | None = None,
        serializer: str | None = None,
        annotations: dict[str, bytes] | None = None,
    ) -> Any:
        """Call a method of the nodes that may run twice.

        ``wait`` is how long the node holds a long poll, and is added to the timeouts. ``attempt`` is how long
        one node may take. With either, the call does not queue behind others for a connection.
        """
        return await self._ask(Contract.READ_ONLY, obj, method, args, timeout, wait, attempt, serializer, annotations)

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
        annotations: dict[str, bytes] | None = None,
    ) -> Any:
        """Like :meth:`read`, with an idempotency key: the change happens once, however many nodes get it.

        Pass ``repeat=False`` for a method that ignores keys. Its call goes to another node only if it did not run.
        """
        contract = Contract.NUMBERED if repeat else Contract.PLAIN
        return await self._ask(contract, obj, method, args, timeout, wait, attempt, serializer, annotations)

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
        annotations: dict[str, bytes] | None = None,
    ) -> Any:
        notice_fork()
        call = Call(Method.of(method, args, contract), args, {}, (self.timeout if timeout is None else timeout) + wait)
        call.wait, call.attempt_timeout = wait, attempt or _ATTEMPT_TIMEOUT
        call.queued = not wait and attempt is None
        if annotations:
            call.annotations.update(annotations)
        return await make_call(self.nodes.service(obj, serializer or "serpent"), call)

    def group(self, name: str | URI, serializer: str | None = None, handshake: object = None) -> Group:
        """Return the group for a name or a PYRO URI. Proxies with the same arguments share it."""
        if not isinstance(name, (str, URI)):
            raise TypeError(f"want the name or the URI of an object, got {name!r}")
        if isinstance(name, str):
            name = str.__str__(name)  # For a member of a (str, Enum), str() would give its name and not its value.
        serializer = serializer or Pyro5.config.SERIALIZER
        handshake = copy.deepcopy(handshake)  # the caller may change it for the next user
        # The key has the serialized handshake, because a repr may hide the credentials.
        key = (str(name), serializer, b"" if handshake is None else _codec(serializer).dumps(handshake))
        if known := self._groups.get(key):
            return known

        def handshake_for(uri: URI) -> object:
            if handshake is not None:
                return handshake
            # The nodes take the calls of replicated objects. No other server may learn their secret.
            return self._node_handshake(uri) if uri.location in self.nodes else _PYRO_HANDSHAKE

        dialer = self._dialer(key[1], handshake_for)
        uri = URI(name) if key[0].upper().startswith(("PYRO:", "PYRONAME:", "PYROMETA:")) else None
        group: Group
        if uri is None:
            group = NamedGroup(key[0], dialer, self._directory)
        elif uri.protocol == "PYRO":
            group = URIGroup(uri, dialer)
        elif uri.protocol == "PYRONAME" and uri.location is None:
            group = NamedGroup(uri.object, dialer, self._directory)
        else:
            raise ValueError(f"want a name in this cluster or a PYRO URI, got {key[0]!r}")
        group.interceptors = self._interceptors
        if len(self._groups) >= _MAX_GROUPS:
            by_use = sorted(self._groups.copy().items(), key=lambda item: item[1].used)
            self._groups = dict(by_use[_MAX_GROUPS // 2 :])
            self._checked = {}
            self._lists = {}
        return self._groups.setdefault(key, group)

    def _dialer(self, serializer: str, handshake: Callable[[URI], object]) -> Dialer:
        codec = _codec(serializer)
        return Dialer(
            self.runtime,
            self._pool,
            self._backoffs,
            codec,
            self.config.client_tls,
            handshake,
            int(self._max_connections),
            self._max_connections is DEFAULT_MAX_CONNECTIONS,
            self.config.secret,
            lambda location: location in self.nodes,
            self._zone,
            self._multiplex,
            self._warned_of,
        )

    async def _read_group(self, name: str, version: int | None, timeout: float | None, report: bytes) -> dict[str, Any]:
        """Return a group with all its members. The nodes usually send only a delta, which is merged here."""
        known = self._lists.get(name, NO_LIST)
        annotations = {_annotations.MEMBER_LIST: known.token}
        if report:
            annotations[_annotations.OUTCOMES] = report
        if version is None:
            request = self.read("members", name, timeout=timeout, annotations=annotations)
        else:
            request = self.read("members_after", name, version, _POLL_WAIT, wait=_POLL_WAIT, annotations=annotations)
        answer = await request
        merged = known.after(answer)
        self._lists[name] = merged
        return {**answer, "members": list(merged.by_id.values())}

    async def _members(self, name: str, version: int | None, timeout: float | None, report: bytes) -> dict[str, Any]:
        group = await self._read_group(name, version, timeout, report)
        locations = {member["uri"].rpartition("@")[2] for member in group["members"]}
        if locations != self._checked.get(name) and self.config.secret():
            await self.nodes.fetch(self.timeout if timeout is None else timeout)
            self._checked[name] = locations
        if group.get("replicated"):
            # Any node takes these calls. So a client behind NAT falls back on the addresses at which it finds nodes.
            for location in self.nodes.detours(locations):
                group["members"].append({"uri": f"PYRO:{name}@{location}", "weight": 1, "alive": False})
        return group

    async def close(self) -> None:
        await self.runtime.close()
