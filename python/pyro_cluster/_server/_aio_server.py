"""A server within an asyncio program."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor

from .._client import _aio_cluster, _cluster
from .._client._shared_cluster import shared_cluster
from .._codec._wire import MAX_HANDSHAKE_BYTES
from .._interceptor import Interceptor
from .._state._replica_state import MAX_TABLE_BYTES
from .._state._storing._allowlist import Allowed
from . import _serve
from ._capacity import MAX_ABANDONED
from ._daemon import MAX_CONNECTIONS
from ._dispatch import MAX_ONEWAY


class Server:
    """Serves an object within `async with`.

    `async` methods run on the current event loop, and plain methods run in threads. Entering the block listens and
    joins. Leaving it shuts the server down gracefully, also when its task is cancelled. A server can be entered only
    once, and installs no signal handler. `docs/python-server.md` is the guide.

    Args:
        name: The name under which clients find the object, without spaces and `@`.
        obj: The instance to serve. With `replicated`, it is only the initial state.
        replicated: Whether all servers of this name are one object, whose state the nodes store. By default they form a
            group and share no state.
        cluster: An asyncio or a blocking connection, or the address of the nodes. By default the server finds the nodes
            as `connect()` does.
        host: The address to listen on. The default is `PYRO_HOST`, then `POD_IP`, and then the interface that leads to
            the nodes.
        port: The port to listen on. The default of 0 takes a free port.
        advertise: The `host` or `host:port` to publish. The default is `PYRO_NATHOST`, and then the address on which
            the server listens.
        http_port: A port that serves `/livez`, `/readyz` and `/metrics`. By default there is none.
        ttl: Seconds after which the nodes remove a server that has died, at least 1. The default is 10.
        drain_timeout: Seconds that the calls in progress get to end at shutdown. The default is 20.
        allow: Further classes, functions and names of packages that a replicated state may contain. By default there
            are none. This needs `replicated`.
        new_contract: Whether to join a group whose members have other `read_only` and `idempotent` marks. By default
            such a server is refused, unless `PCLUSTER_NEW_CONTRACT=1` is set. This excludes `replicated`.
        tls: A server-side context to listen with. By default it is made from the `PCLUSTER_TLS_*` files or the
            `PYRO_SSL` settings, if any.
        acl: Whether the server enforces the `call:` rules of the cluster's ACL. By default it does not.
        max_concurrency: The number of calls that run at a time. By default there is no limit. This excludes
            `replicated`.
        max_connections: The number of open connections, beyond which a new one replaces the one that has been idle
            longest. The default is 10,000.
        max_request_bytes: The size in bytes above which a request is refused. The default is Pyro5's
            `PYRO_MAX_MESSAGE_SIZE`. This excludes `replicated`.
        max_handshake_bytes: The size in bytes above which a handshake is refused, at least 1024. The default is 64 KiB.
        max_oneway: The number of one-way calls that run at a time. The default is 1,000.
        max_abandoned: The number of calls of one method that may run past their deadlines before further ones are
            refused. The default is 100.
        interceptors: Functions that take an `Invocation` and return a plain context manager, which surrounds each call.
            By default there are none.
        health: A plain or `async` function without arguments. While it returns a false value other than None, raises or
            hangs, the server is not ready. By default there is no such check. This excludes `replicated`.
        max_table_bytes: The size in bytes of the keys and entries of all tables together. The default is 256 MiB. This
            needs `replicated`.
        cancel_abandoned: Whether an `async` method is cancelled when its caller hangs up or its deadline passes. By
            default every method runs to its end.
        state_version: A number that you raise when older programs would misread what this one stores. A server stays
            unready once one with a higher number has committed a write. The default is 0. This needs `replicated`.

    Attributes:
        name: The name under which the object is served.
        ready: A `threading.Event` that is set while the server can take calls. Its `wait` blocks, so call that in a
            thread.

    Raises:
        TypeError: An argument has the wrong type, or `obj` is a class, has no public methods, has an unsupported type
            hint, or has a state that cannot be saved.
        ValueError: An argument is invalid or does not go with `replicated`, or `obj` is `atomic` without `replicated`.

    Example:
        ```python
        class Prices:
            async def fetch(self, item: str) -> int:
                return await backend.get(item)

        async with pc.aio.Server("prices", Prices(), cancel_abandoned=True):
            await asyncio.Event().wait()  # serves until the task is cancelled
        ```
    """

    def __init__(
        self,
        name: str,
        obj: object,
        *,
        replicated: bool = False,
        cluster: _aio_cluster.Cluster | _cluster.Cluster | str | None = None,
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
        state_version: int = 0,
    ) -> None:
        self.name = name
        self._cluster = cluster
        self._server = _serve.Server(
            name,
            obj,
            replicated=replicated,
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
            state_version=state_version,
        )
        self.ready = self._server.ready
        self._stack = contextlib.ExitStack()
        self._thread = ThreadPoolExecutor(1, "pyro-cluster server")  # so a stop follows even a cancelled start
        self._starting: Future[None] | None = None

    @property
    def uri(self) -> str:
        """The URI that the server has published. It exists once the server has been entered."""
        return self._server.uri

    async def __aenter__(self) -> Server:  # noqa: PYI034 (typing.Self needs Python 3.11)
        """Listen, and join the group or the replicated object.

        Returns:
            This server.

        Raises:
            RuntimeError: The server was entered before.
            ValueError: `advertise`, the address of the nodes or a TLS setting is invalid.
            CommunicationError: No node answered in time, or the nodes refused the credentials.
            NamingError: The nodes refused the server, for example because the group has other contracts.
            PermissionError: The ACL does not let this server join.
            OSError: The server cannot listen on its address, or cannot read a certificate or a secret.
        """
        if self._starting is not None:
            raise RuntimeError("a server can be started only once")
        self._server._runner.borrow(asyncio.get_running_loop())
        self._starting = self._thread.submit(self._start)
        try:
            await asyncio.wrap_future(self._starting)
        except BaseException:
            self._stop()
            raise
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        stopped = asyncio.wrap_future(self._stop())
        cancellation = None
        # Outside of a shield of its own, anyio would cancel each await again, and keep a core busy with that.
        anyio = sys.modules.get("anyio")
        with anyio.CancelScope(shield=True) if anyio else contextlib.nullcontext():
            while not stopped.done():
                try:
                    await asyncio.shield(stopped)
                except asyncio.CancelledError as error:
                    cancellation = error  # the loop must outlast the calls, and drain_timeout bounds the wait
        if cancellation is not None:
            raise cancellation

    def _start(self) -> None:
        cluster = self._cluster
        if isinstance(cluster, _aio_cluster.Cluster):
            # The lease is renewed in threads, so that a busy loop does not cost the membership.
            cluster = self._stack.enter_context(shared_cluster(cluster._client.config, cluster._client.timeout))
        self._server._cluster = cluster
        self._stack.enter_context(self._server)

    def _stop(self) -> Future[None]:
        stopping = self._thread.submit(self._stack.close)
        self._thread.shutdown(wait=False)
        return stopping
