"""A server within an asyncio program."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import sys
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Literal, Self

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
from ._options import options_among


class Server:
    """Serves an object within `async with`.

    `async` methods run on the current event loop, and plain methods run in threads. Entering the block listens and
    joins. Leaving it shuts the server down gracefully, also when its task is cancelled. A server can be entered only
    once, and installs no signal handler. `docs/guide/serving.md` is the guide.

    It takes the arguments of `serve`, which explains them. Interceptors return plain context managers here too. Pyro5's
    `current_context` works in the methods, but not in the tasks that they start.

    Args:
        cluster: An asyncio or a blocking connection, or the address of the nodes. By default the server finds the nodes
            as `connect()` does.

    Attributes:
        name: The name under which the object is served.
        ready: A `threading.Event` that is set while the server can take calls. Its `wait` blocks, so call that in a
            thread.

    Raises:
        TypeError: An argument has the wrong type, or `obj` is a class, has no public methods, has an unsupported type
            hint, declares the instance mode `session` or `percall`, or has a state that cannot be saved.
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
        self.name = name
        self._cluster = cluster
        self._server = _serve.Server(name, obj, **options_among(locals()))
        self.ready = self._server.ready
        self._stack = contextlib.ExitStack()
        self._starting: Future[None] | None = None

    @property
    def uri(self) -> str:
        """The URI that the server has published. It exists once the server has been entered."""
        return self._server.uri

    async def __aenter__(self) -> Self:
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
        # A single thread runs the start and then the stop, so the server stops even if its start was cancelled.
        # The executor is new, because one whose thread could not start would still have that start in its queue.
        self._thread = ThreadPoolExecutor(1, "pyro-cluster server")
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
        # Without anyio's own shield, anyio would cancel every await below, and the loop would spin.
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
