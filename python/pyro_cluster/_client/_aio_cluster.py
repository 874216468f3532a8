"""The asyncio API."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, TypeVar, cast, overload

from .._interceptor import Interceptor
from .._io._asyncio import AsyncioRuntime
from .._services import _lock, _names, _publish
from .._services._lease import DEFAULT_TTL, AsyncLease, Renewer
from .._services._lock import AsyncLock, Holder
from .._services._names import Change, Watch
from .._services._stream import AsyncStream
from .._services._subscribe import AsyncEvent, Start, subscription
from .._settings import _config
from ._core import DEFAULT_MAX_CONNECTIONS, DEFAULT_TIMEOUT, Client
from ._proxy import AsyncProxy, stub

if TYPE_CHECKING:
    from typing_extensions import Self

T = TypeVar("T")


async def connect(
    address: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    tls: ssl.SSLContext | None = None,
    secret: str | None = None,
    timeout: float = DEFAULT_TIMEOUT,
    max_connections: int = DEFAULT_MAX_CONNECTIONS,
    interceptors: Iterable[Interceptor] = (),
) -> Cluster:
    """Connect to a cluster. The arguments are those of :func:`pyro_cluster.connect`."""
    executor = ThreadPoolExecutor(1)  # the application may keep the default one busy
    loading = executor.submit(_config.load, address, context=context, tls=tls, secret=secret)
    executor.shutdown(wait=False)
    config = await asyncio.wrap_future(loading)
    client = Client(
        config, AsyncioRuntime(), timeout=timeout, max_connections=max_connections, interceptors=interceptors
    )
    try:
        await client.read("ping")
    except BaseException:
        await client.close()
        raise
    return Cluster(client)


class Cluster:
    """A connection to a cluster, made by :func:`connect`. It belongs to one event loop."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._renewer = Renewer(client)
        self._publisher = _publish.Publisher(client)

    @overload
    def proxy(
        self,
        name: str,
        cls: None = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> AsyncProxy: ...

    @overload
    def proxy(
        self,
        name: str,
        cls: Callable[..., T],
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> AsyncProxy[T]: ...

    def proxy(
        self,
        name: str,
        cls: object = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> AsyncProxy:
        """Return a proxy whose calls are awaited. The arguments are those of :meth:`pyro_cluster.Cluster.proxy`."""
        return AsyncProxy(self._client, name, cls, timeout, serializer, handshake)

    def stub(
        self,
        name: str,
        cls: Callable[..., T],
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> T:
        """Like :meth:`proxy`, for a class or a Protocol whose methods are async. Type checkers see an instance of it."""
        return cast(T, stub(AsyncProxy(self._client, name, cls, timeout, serializer, handshake), cls))

    async def lookup(self, name: str) -> str:
        """See :meth:`pyro_cluster.Cluster.lookup`."""
        return str(await self._client.read("lookup", name))

    async def list(self, prefix: str = "", *, regex: str = "", tag: str = "") -> dict[str, str]:
        """See :meth:`pyro_cluster.Cluster.list`."""
        return await _names.list_names(self._client, prefix, regex, tag)

    async def register(
        self, name: str, uri: object, *, tags: Iterable[str] = (), safe: bool = False, lease: AsyncLease | None = None
    ) -> None:
        """See :meth:`pyro_cluster.Cluster.register`."""
        await _names.register(self._client, name, uri, tags, safe, lease.id if lease else None)

    async def remove(self, name: str) -> bool:
        """See :meth:`pyro_cluster.Cluster.remove`."""
        return bool(await self._client.write("remove", name))

    async def revision(self) -> int:
        """See :meth:`pyro_cluster.Cluster.revision`."""
        return int(await self._client.read("revision"))

    def watch(
        self, name: str = "", *, prefix: str = "", tag: str = "", after: int | None = None
    ) -> AsyncStream[Change]:
        """See :meth:`pyro_cluster.Cluster.watch`."""
        return AsyncStream(Watch(self._client, name, prefix, tag, after))

    async def create_topic(
        self, topic: str, *, retention: float | None = None, max_bytes: int | None = None, max_events: int | None = None
    ) -> None:
        """See :meth:`pyro_cluster.Cluster.create_topic`."""
        await _publish.create_topic(self._client, topic, retention, max_bytes, max_events)

    async def publish(self, topic: str, data: object, *, id: str = "", key: str = "", type: object = None) -> None:
        """See :meth:`pyro_cluster.Cluster.publish`."""
        await self._publisher.publish(topic, data, id, key, type)

    @overload
    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: Callable[..., T],
    ) -> AsyncStream[AsyncEvent[T]]: ...

    @overload
    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: Any = None,
    ) -> AsyncStream[AsyncEvent]: ...

    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: object = None,
    ) -> AsyncStream[AsyncEvent]:
        """See :meth:`pyro_cluster.Cluster.subscribe`."""
        return AsyncStream(subscription(self._client, AsyncEvent, topics, durable, start, ack_wait, max_attempts, type))

    async def lease(self, ttl: float = DEFAULT_TTL) -> AsyncLease:
        """See :meth:`pyro_cluster.Cluster.lease`."""
        lease = AsyncLease(self._renewer, ttl, asyncio.Event)
        await lease._open()
        return lease

    def lock(self, name: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> AsyncLock:
        """Return a lock to use in ``async with``. See :meth:`pyro_cluster.Cluster.lock`."""
        return AsyncLock(self._renewer, asyncio.Event, name, "", ttl, timeout)

    def elect(self, name: str, value: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> AsyncLock:
        """Like :meth:`lock`, with a value, such as an address, that :meth:`holder` shows to others.

        Without a timeout, it waits through an outage of any length, also one that has begun before the call.
        """
        return AsyncLock(self._renewer, asyncio.Event, name, value, ttl, timeout, is_election=True)

    async def holder(self, name: str) -> Holder | None:
        """Return who holds a lock or is elected, or None."""
        return await _lock.holder(self._client, name)

    async def close(self) -> None:
        """Close all connections. Calls in flight fail. Open leases and locks are lost, and expire after their TTL."""
        try:
            await self._renewer.flush()
        finally:
            with contextlib.closing(self._renewer):
                await self._client.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()
