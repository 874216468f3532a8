"""Serves a plain Python object as a member of a group, or of a replicated object."""

from __future__ import annotations

import contextlib
import contextvars
import logging
import ssl
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Literal, Self

from .._client import _aio_cluster
from .._client._cluster import Cluster
from .._client._core import DEFAULT_TIMEOUT
from .._client._shared_cluster import shared_cluster
from .._codec._fast_messages import GET_STATE
from .._codec._parameter_classes import converted_parameter
from .._codec._typing import Typing
from .._codec._wire import MAX_HANDSHAKE_BYTES
from .._contract import announce, contract_of
from .._interceptor import Interceptor, check_interceptors
from .._io._forks import guard_forks, unguard_forks
from .._io._hosts import check_main_guard, check_thread_may_start
from .._io._process import notice_fork
from .._settings import _config
from .._state._replica_state import MAX_TABLE_BYTES
from .._state._storing._allowlist import Allowed
from . import _health, _variables
from ._address import choose_address
from ._capacity import MAX_ABANDONED, Capacity
from ._daemon import MAX_CONNECTIONS, Daemon
from ._dispatch import MAX_ONEWAY, Dispatcher
from ._expose import Interface, Operation, check_instance_mode
from ._guard import Guard
from ._memory import MemoryWatch
from ._method_limits import capacities_by_method, read_method_limits
from ._on_loop import OnLoop
from ._options import Options, options_among
from ._redefinition import warn_of_redefinition
from ._registration import GroupMember, Membership, ReplicaMember, Role, new_contract_by_variable
from ._replica import Replica
from ._reporter import Reporter
from ._runner import Runner
from ._shutdown import Shutdown
from ._signals import run_until_signal
from ._tls import choose_tls
from ._turns import Turns, has_own_thread, is_multiplex
from ._unsaved_tables import refuse_tables

log = logging.getLogger("pyro_cluster.serve")

_STOP_MARGIN = 30.0  # seconds that close() waits beyond drain_timeout, for the steps that need the nodes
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
    acl: bool | None = None,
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
    state_version: int = 0,
    zone: str | None = None,
    weight: int = 1,
    tolerate: Iterable[type] = (),
    client_cert: Literal["required", "optional"] | None = None,
    member: str | None = None,
    max_concurrency_of: Mapping[Any, int | None] | None = None,
    own_packages: Iterable[str] = (),
) -> None:
    """Serve an object until SIGTERM or SIGINT, then shut down gracefully and return.

    Clients can call the public methods and properties of the object, except those that it inherits from a library. If
    its class uses Pyro5's `@expose`, they can call only what that marks. Start the program several times: servers with
    the same name form a group, and clients fail over between them. With `replicated=True` they are one object, whose
    state survives them.

    A result is encoded after its method has returned. So a method that guards shared data with a `threading.Lock` must
    return a copy of that data, which it makes while it holds the lock.

    This function blocks, and belongs in the main thread. A program that does other things too uses `Server`.
    `docs/guide/serving.md` and `docs/guide/state.md` are the guides.

    Args:
        name: The name under which clients find the object, without spaces and `@`.
        obj: The instance to serve. With `replicated`, it is only the initial state, which counts if the name is new.
        replicated: Whether all servers of this name are one object, whose state the nodes store. Its calls run one at a
            time. By default the servers form a group and share no state, and calls run concurrently in threads.
        cluster: A connection, or the address of the nodes. By default the server finds the nodes as `connect()` does.
        host: The address to listen on. The default is `PYRO_HOST`, then `POD_IP`, and then the interface that leads to
            the nodes.
        port: The port to listen on. The default of 0 takes a free port.
        advertise: The `host` or `host:port` to publish, if others reach the server at another address, as behind NAT.
            The default is `PCLUSTER_SERVE_ADVERTISE`, then `PYRO_NATHOST`, and then the address on which the server
            listens. `{ip}` stands for the address that it would otherwise publish, with dashes for dots and colons.
        http_port: A port on `host` that serves `/livez`, `/readyz` and `/metrics`. The servers of a process can share
            it. The default is `PCLUSTER_SERVE_HTTP_PORT`, and then none.
        ttl: Seconds after which the nodes remove a server that has died, at least 1. The default is 10.
        drain_timeout: Seconds that the calls in progress get to end at shutdown. The default is 20.
        allow: Further classes, functions and names of packages that a replicated state may contain. By default it may
            contain the classes of your application and the common data types. This needs `replicated`.
        new_contract: Whether to join a group whose members have other `read_only` and `idempotent` marks. By default
            such a server is refused, unless `PCLUSTER_NEW_CONTRACT=1` is set. Servers with the old marks remain
            members, but cannot rejoin once they have left. This excludes `replicated`.
        tls: A server-side context to listen with. By default it is made from the `PCLUSTER_TLS_*` files, or from
            Pyro5's `PYRO_SSL` settings. Without any, the server listens in plain text.
        acl: By default the server admits only the callers that the nodes would admit, and enforces the `call:` rules of
            the cluster's ACL. With False it serves everybody who can connect to it. With True it also asks the nodes
            who a caller is while everybody may call everything, so that a call through a node has a `caller` then too.
            If you leave it out, `PCLUSTER_SERVE_ACL` can set it.
        max_concurrency: The number of calls that run at a time. Further calls go to other members or wait, and are
            refused if they would miss their deadline. It does not cover streams: the body of a generator runs beside
            other calls, even with a limit of 1. To limit streams, use `max_concurrency_of`. By default there is no
            limit. With `PYRO_SERVERTYPE=multiplex` it is 1, and covers each step of a stream, but no one-way call.
            This excludes `replicated`.
        max_connections: The number of open connections, beyond which a new one replaces the one that has been idle
            longest. The default is 10,000. With fewer, asyncio clients keep to 64 calls in flight by default.
        max_request_bytes: The size in bytes above which a request is refused. The default is Pyro5's
            `PYRO_MAX_MESSAGE_SIZE`. This excludes `replicated`.
        max_handshake_bytes: The size in bytes above which a handshake is refused, at least 1024. The default is 64 KiB.
        max_oneway: The number of one-way calls that run at a time. Further ones wait. The default is 1,000.
        max_abandoned: The number of calls of one method that may run past their deadlines. At that number, further
            calls of the method that have a deadline are refused. The default is 100.
        interceptors: Functions that take an `Invocation` and return a context manager, which surrounds each call. The
            first is outermost. By default there are none.
        health: A plain or `async` function without arguments, which is called once a second. While it returns a false
            value other than None, raises, or takes over 5 seconds, the server is not ready, and calls go to the members
            that are. The first call comes before the server joins. If no member is ready, all of them get calls.
            By default there is no such check. This excludes `replicated`.
        max_table_bytes: The size in bytes of the keys and entries of all tables together. A call that would grow them
            beyond it fails. The default is 256 MiB. This needs `replicated`.
        cancel_abandoned: Whether an `async` method is cancelled when its caller hangs up or its deadline passes. The
            calls that a method makes through proxies then also end by that deadline. One-way calls and the writes of a
            replicated object are never cancelled. Locks, names, events and the tasks that a method starts keep their
            own timeouts. By default every method runs to its end.
        state_version: A number that you raise when older programs would misread what this one stores. The state
            remembers the highest number that has committed a write, and a server with a lower one stays unready. It
            converts nothing. Reads and calls that are rolled back do not raise the state's number, and loading a saved
            state sets it to the number in the file. The default is 0. This needs `replicated`.
        zone: The zone in which this server runs. Clients that have the same `zone` prefer it to the members of other
            zones. By default it is in no zone. This excludes `replicated`.
        weight: This server's share of the calls, relative to the other members, from 1 to 1,000,000. The default is 1.
            This excludes `replicated`.
        tolerate: Classes whose stored records are loaded although a check refuses them. The refusal becomes a note in
            the status. This can lose data, so save the state first, and read
            `docs/guide/class-changes.md#override-a-refusal`. It overrides neither `allow` nor `state_version`. By
            default it names no class. Subclasses of the named classes are still checked, and a `__setstate__` that
            raises still fails the load. This needs `replicated`.
        client_cert: With `"optional"`, a server with TLS also admits a client without a certificate, if the nodes
            would. That excludes `acl=False`, and changes nothing for a replicated object, which only the nodes call.
            The default is `PCLUSTER_SERVE_CLIENT_CERT`, and then `"required"`.
        member: This server's id in its group. A server that restarts with the same id keeps its keys in `by_key`, and
            replaces its predecessor at once. Each live server needs its own id. By default the id is the server's URI.
            This excludes `replicated`.
        max_concurrency_of: Limits for single methods, such as `{("generate", "chat"): 8, "stats": None}`. A listed
            method has its own limit and queue, and does not count towards `max_concurrency`, so it runs beside the
            other methods. The methods of a tuple share one limit, and None means no limit. A stream of a listed method
            keeps its place until it ends or is closed. By default no method is listed. This excludes `replicated`.
        own_packages: The import names of installed packages that are your application's own, such as `["acme.common"]`.
            The methods that the class inherits from them are exposed, and their exceptions are sent whole. By default
            the standard library outside `builtins` counts as a library, and so does every installed distribution
            other than the served class's and this one.

    Raises:
        TypeError: An argument has the wrong type, or `obj` is a class, has no public methods, has an unsupported type
            hint, declares the instance mode `session` or `percall`, or has a state that cannot be saved.
        ValueError: An argument or a setting is invalid, an argument does not go with `replicated`, or `obj` is `atomic`
            or has a `Table` without `replicated`.
        CommunicationError: No node answered in time, or the nodes refused the credentials.
        NamingError: The nodes refused the server, for example because the group has other contracts.
        PermissionError: The ACL does not let this server join.
        OSError: The server cannot listen on its address, or cannot read a certificate or a secret.
        RuntimeError: `multiprocessing` is importing a program that lacks the `__main__` guard.

    Example:
        ```python
        class Greeter:
            @pc.read_only
            def greet(self, name: str) -> str:
                return f"Hello, {name}!"

        if __name__ == "__main__":
            pc.serve("greeter", Greeter())
        ```
    """
    server = Server(name, obj, cluster=cluster, **options_among(locals()))

    def run() -> None:
        server.start()
        while True:
            time.sleep(1)

    run_until_signal(run, server.close)


class Server:
    """Serves an object in background threads, for programs that do other things too.

    It does what `serve` does, within a `with` block or from `start` until `close`. Entering the block raises what
    `start` does. A server can be started only once. It installs no signal handler, so your program must close it on
    SIGTERM. `docs/guide/serving.md` is the guide.

    It takes the arguments of `serve`, which explains them.

    Attributes:
        name: The name under which the object is served.
        uri: The URI that the server has published. It exists once the server has started.
        ready: A `threading.Event` that is set while the server is a member that can take calls. `/readyz` reports the
            same.

    Raises:
        TypeError: An argument has the wrong type, or `obj` is a class, has no public methods, has an unsupported type
            hint, declares the instance mode `session` or `percall`, or has a state that cannot be saved.
        ValueError: An argument is invalid or does not go with `replicated`, or `obj` is `atomic` or has a `Table`
            without `replicated`.

    Example:
        ```python
        with pc.Server("greeter", Greeter()) as server:
            server.ready.wait()
            print("serving at", server.uri)
            run_the_rest_of_the_program()
        ```
    """

    uri: str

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
        acl: bool | None = None,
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
        state_version: int = 0,
        zone: str | None = None,
        weight: int = 1,
        tolerate: Iterable[type] = (),
        client_cert: Literal["required", "optional"] | None = None,
        member: str | None = None,
        max_concurrency_of: Mapping[Any, int | None] | None = None,
        own_packages: Iterable[str] = (),
    ) -> None:
        if not isinstance(name, str):
            raise TypeError(f"the name comes first, and is a string: got {name!r}")
        if not name or "@" in name or any(map(str.isspace, name)):
            raise ValueError(f"the name is {name!r}: want one without spaces and @, since it is part of a URI")
        if isinstance(obj, type):
            raise TypeError(f"want an instance, not a class: {obj.__qualname__}()")
        if isinstance(cluster, _aio_cluster.Cluster):
            raise TypeError("cluster is an asyncio connection: use pc.aio.Server, or pass one of pc.connect")
        check_instance_mode(type(obj))
        self._options = Options(**options_among(locals()))
        self._interceptors = check_interceptors(interceptors)
        self._cluster = cluster
        self.name = name
        self.ready = threading.Event()
        self._object = obj
        self._interface = Interface.of(type(obj), own_packages)
        if any(self._interface.atomic.values()) and not replicated:
            raise ValueError(
                f"{type(obj).__qualname__} uses @atomic, and only a replicated object can be rolled back: "
                "add replicated=True"
            )
        self._method_limits = read_method_limits(max_concurrency_of, self._interface)
        self._runner = Runner()
        if health is not None:
            _health.check_function(health)
        self._replica: Replica | None = None
        if replicated:
            # Stored data: releases up to 0.10 converted no argument of a class without a decorator.
            is_implicit = self._interface.typing is Typing.IMPLICIT
            converted = converted_parameter(self._interface.signatures) if is_implicit else None
            self._replica = Replica(
                name,
                obj,
                self._runner,
                self._interface.atomic,
                allow,
                max_table_bytes,
                state_version,
                tolerate,
                converted,
            )
        self._new_contract = new_contract_by_variable() or new_contract
        if not replicated:
            refuse_tables(obj, servers=(Server, Replica))
        self._turns = Turns() if is_multiplex() else None
        self._limits_oneway = not is_multiplex() or max_concurrency is not None
        self._shutdown: Shutdown | None = None

    def start(self) -> None:
        """Listen, and join the group or the replicated object.

        This returns when the server has joined, which may be before `ready` is set. Only this first join raises an
        error. If the server loses its membership later, it joins again by itself. A start that has failed may be repeated.

        Raises:
            RuntimeError: The server was started before, uWSGI is about to fork this process, or `multiprocessing` is
                importing a program that lacks the `__main__` guard.
            ValueError: `advertise`, the address of the nodes or a TLS setting is invalid, or the nodes require a client
                certificate for which the server cannot ask.
            CommunicationError: No node answered in time, or the nodes refused the credentials.
            NamingError: The nodes refused the server, for example because the group has other contracts.
            PermissionError: The ACL does not let this server join.
            OSError: The server cannot listen on its address, or cannot read a certificate or a secret.
        """
        # Programs that only call need not load prometheus_client.
        from ._gauges import GAUGES
        from ._probes import Probed, shared_probes

        if self._shutdown is not None:
            raise RuntimeError("a server can be started only once")
        check_main_guard(f"serve {self.name!r}")
        check_thread_may_start(f"the server of {self.name!r}")
        notice_fork()
        options = self._options
        _variables.warn_of_mistakes(self.name, options.has_guard or options.replicated)
        with contextlib.ExitStack() as stack:
            guard_forks(self, keep_handler=True)  # released programs may rely on their handler in a child
            stack.callback(unguard_forks, self)
            self._runner.reopen()
            stack.callback(self._runner.close)
            if self._replica is not None:
                stack.callback(self._replica.close)
                stack.callback(MemoryWatch(self.name).close)
            cluster = self._cluster
            if not isinstance(cluster, Cluster):
                cluster = stack.enter_context(shared_cluster(_config.load(cluster), DEFAULT_TIMEOUT))
            config = cluster._client.config
            stack.enter_context(warn_of_redefinition(self.name, config.nodes, type(self._object)))
            address = choose_address(options.host, options.advertise, config.nodes)
            tls = choose_tls(self.name, options.tls, config, options.is_client_cert_optional)
            guard = self._guard(cluster, tls()) if options.has_guard else None
            if guard:
                stack.callback(guard.close)
            dispatcher = self._dispatcher(guard)
            stack.enter_context(GAUGES.covering(dispatcher))
            daemon = Daemon(
                address.listen,
                options.port,
                dispatcher=dispatcher,
                deadlines=self._replica is None,  # the leader decides which calls run
                max_connections=options.max_connections,
                # Only the leader has anything to send to a replica, and it is exempt.
                max_request_bytes=MAX_HANDSHAKE_BYTES if options.replicated else options.max_request_bytes,
                max_handshake_bytes=options.max_handshake_bytes,
                contracts=announce(type(self._object)),
                tls=tls,
                validate=self._replica.admit if self._replica else lambda _: None,
                on_loop=self._on_loop(dispatcher),
            )
            stack.callback(daemon.close)
            object_id = str.__str__(self.name)  # A member of a (str, Enum) would be formatted by its name.
            self.uri = f"PYRO:{object_id}@{address.location(daemon.port)}"
            interval = options.ttl / 3
            health = None
            if options.health is not None:
                interval = min(interval, _health.INTERVAL)
                health = _health.Health(options.health, self._runner)
                stack.callback(health.close)
                health.start()
            if guard:
                guard.location = address.location(daemon.port)
            role = self._role(cluster, health, guard)
            membership = Membership(self.name, role, lambda: cluster.lease(ttl=options.ttl), interval, self.ready)
            stack.callback(membership.release)
            if options.http_port is not None:
                probed = Probed(self.name, lambda: membership.problem)
                stack.enter_context(shared_probes(address.listen, options.http_port, probed))
            stack.callback(Reporter(cluster._client, self.uri, dispatcher).close)
            daemon.start()
            membership.start()
            stack.callback(self._drain, membership, daemon)
            running = contextlib.ExitStack()
            shutdown = Shutdown(self.name, running.close, options.drain_timeout + _STOP_MARGIN)
            running.push(stack.pop_all())
            self._shutdown = shutdown
        log.info("%s: serving at %s", self.name, self.uri)

    def close(self) -> None:
        """Shut down gracefully: leave the group, let the calls in progress end, and stop.

        The calls get `drain_timeout` seconds. This method returns only when the server has stopped, also in a signal
        handler that interrupts another `close`, or with a warning if the shutdown is stuck 30 seconds later. In one of
        the server's own methods it returns at once, so that the method can end. It does nothing in a forked child, or
        if the server was not started.

        Closing takes at least 0.6 seconds, so close many servers concurrently.
        """
        if self._shutdown is not None:
            self._shutdown.request(wait=_SERVING.get(None) is not self)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _guard(self, cluster: Cluster, tls: ssl.SSLContext | None) -> Guard:
        options = self._options
        return Guard(
            cluster._client,
            self.name,
            [*self._interface.methods, *self._interface.properties],
            always_identifies=options.acl is True,
            # The nodes check the certificates of a replicated object's clients.
            can_check_certificates=options.replicated or (tls is not None and tls.verify_mode != ssl.CERT_NONE),
            is_client_cert_optional=options.is_client_cert_optional,
        )

    def _dispatcher(self, guard: Guard | None = None, new: Callable[..., Dispatcher] = Dispatcher) -> Dispatcher:
        replica = self._replica
        return new(
            self.name,
            self._interface,
            self._as_own_method(replica.read) if replica else self._run,
            {GET_STATE: replica.get_state, "pc_set_state": replica.set_state} if replica else None,
            Capacity(self._options.max_concurrency, self._options.max_abandoned),
            self._options.max_oneway,
            self._interceptors,
            guard,
            self._as_own_method(replica.write) if replica else None,
            cancel_abandoned=self._options.cancel_abandoned,
            replicated=replica is not None,
            own_capacities=capacities_by_method(self._method_limits, self._options.max_abandoned),
            limits_oneway=self._limits_oneway,
        )

    def _on_loop(self, dispatcher: Dispatcher) -> OnLoop | None:
        """Return what a server needs for multiplexed connections. A replica has only the leader to serve."""
        if self._replica is not None:
            return None
        return OnLoop(dispatcher, self._runner, self._as_own_method(lambda operation: operation(self._object)))

    def _as_own_method(self, run: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap ``run`` so that ``close`` can tell when a served method, coroutine or iterator calls it."""

        def marked(*args: Any) -> Any:
            _SERVING.set(self)
            return run(*args)

        return marked

    def _run(self, operation: Operation) -> Any:
        _SERVING.set(self)  # _as_own_method would do the same, at the cost of another layer in each call.
        if self._turns and not has_own_thread():
            return self._turns.take(self._runner.run, operation, self._object)
        return self._runner.run(operation, self._object)

    def _role(self, cluster: Cluster, health: _health.Health | None, guard: Guard | None) -> Role:
        if self._replica is not None:
            role = ReplicaMember(cluster._client, self.name, self.uri, self._replica.new_token)
            self._replica.may_publish = role.may_publish
            return role
        contract = {
            name: contract_of(method).name.lower().replace("_", "-") for name, method in self._interface.methods.items()
        }
        zone, weight, id = self._options.zone or "", self._options.weight, self._options.member
        member = GroupMember(cluster._client, self.name, self.uri, contract, self._new_contract, zone, weight, id)
        return _health.CheckedMember(member, health, guard)

    def _drain(self, membership: Membership, daemon: Daemon) -> None:
        deadline = time.monotonic() + self._options.drain_timeout
        try:
            membership.close(deadline)
        finally:
            has_drained = daemon.drain(deadline)
        if not has_drained:
            log.warning(
                "%s: calls or iterators may have been cut off after the drain timeout of %g s",
                self.name,
                self._options.drain_timeout,
            )
