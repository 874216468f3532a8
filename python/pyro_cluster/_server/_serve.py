"""Serves a plain Python object as a member of a group, or of a replicated object."""

from __future__ import annotations

import contextlib
import contextvars
import logging
import os
import ssl
import threading
import time
from collections.abc import Callable, Iterable
from typing import Any

import Pyro5

from .._client import _aio_cluster
from .._client._cluster import Cluster
from .._client._core import DEFAULT_TIMEOUT
from .._client._shared_cluster import shared_cluster
from .._codec._wire import MAX_HANDSHAKE_BYTES
from .._contract import announce, contract_of
from .._interceptor import Interceptor, check_interceptors
from .._settings import _config
from .._state._allowlist import Allowed
from .._state._replica_state import MAX_TABLE_BYTES
from . import _health
from ._address import choose_address
from ._capacity import MAX_ABANDONED, Capacity
from ._daemon import MAX_CONNECTIONS, Daemon
from ._dispatch import MAX_ONEWAY, Dispatcher
from ._expose import Interface, Operation
from ._guard import Guard
from ._registration import GroupMember, Membership, ReplicaMember, Role, new_contract_by_variable
from ._replica import Replica
from ._reporter import Reporter
from ._runner import Runner
from ._shutdown import Shutdown
from ._signals import Sigterm
from ._tls import choose_tls

log = logging.getLogger("pyro_cluster.serve")

_SERVING = contextvars.ContextVar["Server"]("pyro_cluster.server")  # each call has a context of its own


def serve(
    name: str,
    obj: object,
    *,
    replicated: bool = False,
    cluster: Cluster | str | None = None,
    host: str | None = None,
    port: int = 0,
    advertise: str | None = None,
    http_port: int | None = None,
    ttl: float = 10.0,
    drain_timeout: float = 20.0,
    allow: Iterable[Allowed] = (),
    new_contract: bool = False,
    tls: ssl.SSLContext | None = None,
    acl: bool = False,
    max_concurrency: int | None = None,
    max_connections: int = MAX_CONNECTIONS,
    max_request_bytes: int | None = None,
    max_handshake_bytes: int = MAX_HANDSHAKE_BYTES,
    max_oneway: int = MAX_ONEWAY,
    max_abandoned: int = MAX_ABANDONED,
    interceptors: Iterable[Interceptor] = (),
    health: Callable[[], object] | None = None,
    max_table_bytes: int = MAX_TABLE_BYTES,
    cancel_abandoned: bool = False,
) -> None:
    """Serve the public methods and properties of ``obj`` until SIGTERM or SIGINT, then drain and return.

    Servers with the same ``name`` form a group. With ``replicated``, they are one object whose state
    survives them, and ``obj`` is only its initial state. :class:`Server` describes the other arguments.
    """
    server = Server(
        name,
        obj,
        replicated=replicated,
        cluster=cluster,
        host=host,
        port=port,
        advertise=advertise,
        http_port=http_port,
        ttl=ttl,
        drain_timeout=drain_timeout,
        allow=allow,
        new_contract=new_contract,
        tls=tls,
        acl=acl,
        max_concurrency=max_concurrency,
        max_connections=max_connections,
        max_request_bytes=max_request_bytes,
        max_handshake_bytes=max_handshake_bytes,
        max_oneway=max_oneway,
        max_abandoned=max_abandoned,
        interceptors=interceptors,
        health=health,
        max_table_bytes=max_table_bytes,
        cancel_abandoned=cancel_abandoned,
    )
    with Sigterm() as sigterm, contextlib.closing(server), contextlib.suppress(KeyboardInterrupt):
        try:
            server.start()
            while True:
                time.sleep(1)
        finally:
            sigterm.note_stop()


class Server:
    """What :func:`serve` runs, for programs that do other things too. It serves in threads, within a ``with`` block.

    ``cluster`` is a connection or an address, by default that of :func:`connect`. The server listens on
    ``host`` and ``port``; the host defaults to ``PYRO_HOST``, ``POD_IP``, or the interface that leads to the
    nodes. ``advertise`` is the ``host`` or ``host:port`` to publish instead. ``http_port`` serves ``/livez``,
    ``/readyz`` and ``/metrics``. A server that dies is removed after ``ttl`` seconds. Calls get ``drain_timeout`` seconds
    to end at shutdown. ``allow`` adds classes, functions and packages that a replicated state may contain.
    ``new_contract`` joins a group whose members have other ``read_only`` and ``idempotent`` marks,
    and so does the variable ``PCLUSTER_NEW_CONTRACT=1``.
    ``tls`` is a server-side context to listen with, in place of the ``PCLUSTER_TLS`` files.
    ``acl`` enforces the cluster's ``call:`` rules.
    ``max_concurrency`` calls run at a time; others wait, or are refused if they would miss their deadline.
    At ``max_connections`` a new connection replaces the idlest. Requests above ``max_request_bytes`` are refused,
    and so are handshakes above ``max_handshake_bytes``. ``max_oneway`` one-way calls run at a time. A method is
    overloaded while ``max_abandoned`` of its calls run past their deadlines.
    Each of the ``interceptors`` takes an :class:`Invocation`, and returns a context manager that surrounds the call.
    While ``health()`` returns False, raises or hangs, the server is not ready, and calls go to other members.
    A call fails if it would grow the entries of a replicated object's tables beyond ``max_table_bytes``.
    With ``cancel_abandoned``, an ``async`` method is cancelled when its caller hangs up or its deadline passes, and the
    calls that a method makes through proxies end by that deadline. One-way calls and the writes of a replicated object
    always run to their end.
    """

    uri: str
    """The address that the server has published. Set by :meth:`start`."""

    def __init__(
        self,
        name: str,
        obj: object,
        *,
        replicated: bool = False,
        cluster: Cluster | str | None = None,
        host: str | None = None,
        port: int = 0,
        advertise: str | None = None,
        http_port: int | None = None,
        ttl: float = 10.0,
        drain_timeout: float = 20.0,
        allow: Iterable[Allowed] = (),
        new_contract: bool = False,
        tls: ssl.SSLContext | None = None,
        acl: bool = False,
        max_concurrency: int | None = None,
        max_connections: int = MAX_CONNECTIONS,
        max_request_bytes: int | None = None,
        max_handshake_bytes: int = MAX_HANDSHAKE_BYTES,
        max_oneway: int = MAX_ONEWAY,
        max_abandoned: int = MAX_ABANDONED,
        interceptors: Iterable[Interceptor] = (),
        health: Callable[[], object] | None = None,
        max_table_bytes: int = MAX_TABLE_BYTES,
        cancel_abandoned: bool = False,
    ) -> None:
        if not isinstance(name, str):
            raise TypeError(f"the name comes first, and is a string: got {name!r}")
        if not name or "@" in name or any(map(str.isspace, name)):
            raise ValueError(f"the name is {name!r}: want one without spaces and @, since it is part of a URI")
        if isinstance(obj, type):
            raise TypeError(f"want an instance, not a class: {obj.__qualname__}()")
        if not (ttl >= 1 and drain_timeout >= 0):
            raise ValueError(f"ttl is {ttl} and drain_timeout {drain_timeout}: want at least 1 and 0 seconds")
        if allow and not replicated:
            raise ValueError("allow is for the state of a replicated object: add replicated=True")
        if max_table_bytes != MAX_TABLE_BYTES and not replicated:
            raise ValueError("max_table_bytes is for the state of a replicated object: add replicated=True")
        if new_contract and replicated:
            raise ValueError("new_contract is for groups that are not replicated")
        if health is not None and replicated:
            raise ValueError("health is for groups: the nodes choose the primary of a replicated object")
        if tls is not None and (not isinstance(tls, ssl.SSLContext) or tls.protocol == ssl.PROTOCOL_TLS_CLIENT):
            raise TypeError(
                "tls must be a server's context, such as ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)"
            )
        if isinstance(cluster, _aio_cluster.Cluster):
            raise TypeError("cluster is an asyncio connection: use pc.aio.Server, or pass one of pc.connect")
        if not isinstance(acl, bool):
            raise TypeError(f"acl is {acl!r}: want True or False, and set the rules with `pyro-cluster acl set`")
        if not isinstance(cancel_abandoned, bool):
            raise TypeError(f"cancel_abandoned is {cancel_abandoned!r}: want True or False")
        _check_limit("max_connections", max_connections)
        _check_limit("max_handshake_bytes", max_handshake_bytes, least=1024)  # room for that of a node
        _check_limit("max_table_bytes", max_table_bytes)
        _check_limit("max_oneway", max_oneway)
        _check_limit("max_abandoned", max_abandoned)
        for option, limit in ("max_concurrency", max_concurrency), ("max_request_bytes", max_request_bytes):
            if limit is not None:
                _check_limit(option, limit)
                if replicated:
                    raise ValueError(f"{option} is for groups: the nodes limit the calls of a replicated object")
        self._capacity, self._max_oneway = Capacity(max_concurrency, max_abandoned), max_oneway
        self._max_connections, self._max_handshake_bytes = max_connections, max_handshake_bytes
        self._interceptors = check_interceptors(interceptors)
        # Only the leader has anything to send to a replica, and it is exempt.
        self._max_request_bytes = MAX_HANDSHAKE_BYTES if replicated else max_request_bytes
        self._tls, self._acl = tls, acl
        self._cancel_abandoned = cancel_abandoned
        self.name = name
        self.ready = threading.Event()
        """Set while the server is a member that can take calls. ``/readyz`` reports the same."""
        self._object = obj
        self._interface = Interface.of(type(obj))
        has_atomic = bool(self._interface.atomic)
        if has_atomic and not replicated:
            raise ValueError(
                f"{type(obj).__qualname__} uses @atomic, and only a replicated object can be rolled back: "
                "add replicated=True"
            )
        self._runner = Runner()
        self._health = None if health is None else _health.Health(health, self._runner)
        self._replica = Replica(name, obj, self._runner, allow, max_table_bytes, has_atomic) if replicated else None
        self._cluster, self._host, self._port, self._advertise, self._http_port = (
            cluster,
            host,
            port,
            advertise,
            http_port,
        )
        self._ttl, self._drain_timeout = ttl, drain_timeout
        self._new_contract = new_contract_by_variable() or new_contract
        if max_concurrency != 1 and not replicated:
            _warn_of_multiplex(name)
        self._shutdown: Shutdown | None = None

    def start(self) -> None:
        """Listen and join. Raises the reason if that fails; from then on the server rejoins by itself."""
        from ._probes import Probes  # programs that only call need not load prometheus_client

        if self._shutdown is not None:
            raise RuntimeError("a server can be started only once")
        with contextlib.ExitStack() as stack:
            stack.callback(self._runner.close)
            if self._replica is not None:
                stack.callback(self._replica.close)
            if not isinstance(cluster := self._cluster, Cluster):
                cluster = stack.enter_context(shared_cluster(_config.load(cluster), DEFAULT_TIMEOUT))
            config = cluster._client.config
            address = choose_address(self._host, self._advertise, config.nodes)
            guard = None
            if self._acl:
                guard = Guard(cluster._client, self.name, [*self._interface.methods, *self._interface.properties])
                stack.callback(guard.close)
            dispatcher = self._dispatcher(guard)
            daemon = Daemon(
                address.listen,
                self._port,
                dispatcher=dispatcher,
                deadlines=self._replica is None,  # the leader decides which calls run
                max_connections=self._max_connections,
                max_request_bytes=self._max_request_bytes,
                max_handshake_bytes=self._max_handshake_bytes,
                contracts=announce(type(self._object)),
                tls=choose_tls(self.name, self._tls, config),
                validate=self._replica.admit if self._replica else lambda _: None,
            )
            stack.callback(daemon.close)
            self.uri = f"PYRO:{self.name}@{address.location(daemon.port)}"
            interval = self._ttl / 3
            if self._health:
                interval = min(interval, _health.INTERVAL)
                stack.callback(self._health.close)
                self._health.start()
            if guard:
                guard.location = address.location(daemon.port)
            membership = Membership(
                self.name, self._role(cluster), lambda: cluster.lease(ttl=self._ttl), interval, self.ready
            )
            stack.callback(membership.release)
            if self._http_port is not None:
                probes = Probes(
                    address.listen, self._http_port, {"/livez": lambda: None, "/readyz": lambda: membership.problem}
                )
                stack.callback(probes.close)
            stack.callback(Reporter(cluster._client, self.uri, dispatcher).close)
            daemon.start()
            membership.start()
            stack.callback(self._drain, membership, daemon)
            self._shutdown = Shutdown(self.name, stack.pop_all().close)
        log.info("%s: serving at %s", self.name, self.uri)

    def close(self) -> None:
        """Leave, let the calls in progress end, and stop. In a forked child, this does nothing.

        Every call returns only when the server has stopped, also in a signal handler that interrupts another.
        The exception is a call from one of the server's own methods, which returns at once so that the method can end.
        """
        if self._shutdown is not None:
            self._shutdown.request(wait=_SERVING.get(None) is not self)

    def __enter__(self) -> Server:  # noqa: PYI034 (typing.Self needs Python 3.11)
        self.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _dispatcher(self, guard: Guard | None = None) -> Dispatcher:
        replica = self._replica
        return Dispatcher(
            self.name,
            self._interface,
            self._as_own_method(replica.run if replica else self._run),
            {"pc_get_state": replica.get_state, "pc_set_state": replica.set_state} if replica else None,
            self._capacity,
            self._max_oneway,
            self._interceptors,
            guard,
            self._as_own_method(replica.run_atomic) if replica else None,
            cancel_abandoned=self._cancel_abandoned,
            replicated=replica is not None,
        )

    def _as_own_method(self, run: Callable[..., Any]) -> Callable[..., Any]:
        """Let ``close`` know that it is called within ``run``, or by the coroutine or iterator that this returns."""

        def marked(*args: Any) -> Any:
            _SERVING.set(self)
            return run(*args)

        return marked

    def _run(self, operation: Operation) -> Any:
        return self._runner.run(operation, self._object)

    def _role(self, cluster: Cluster) -> Role:
        if self._replica is not None:
            role = ReplicaMember(cluster._client, self.name, self.uri, self._replica.new_token)
            self._replica.may_publish = role.may_publish
            return role
        contract = {
            name: contract_of(method).name.lower().replace("_", "-") for name, method in self._interface.methods.items()
        }
        member = GroupMember(cluster._client, self.name, self.uri, contract, self._new_contract)
        return _health.CheckedMember(member, self._health) if self._health else member

    def _drain(self, membership: Membership, daemon: Daemon) -> None:
        log.info("%s: draining", self.name)
        deadline = time.monotonic() + self._drain_timeout
        membership.close(deadline)
        if not daemon.drain(deadline):
            log.warning(
                "%s: calls or iterators may have been cut off after the drain timeout of %g s",
                self.name,
                self._drain_timeout,
            )


def _warn_of_multiplex(name: str) -> None:
    """Warn if stock Pyro5 would run one call at a time here, since the class may rely on that."""
    if "multiplex" in (os.environ.get("PYRO_SERVERTYPE"), Pyro5.config.SERVERTYPE):
        log.warning(
            "%s: PYRO_SERVERTYPE=multiplex has no effect on this server, which runs calls concurrently: "
            "pass max_concurrency=1 to run one at a time",
            name,
        )


def _check_limit(option: str, limit: object, least: int = 1) -> None:
    if not isinstance(limit, int) or limit < least:
        raise ValueError(f"{option} is {limit!r}: want an integer of at least {least}")
