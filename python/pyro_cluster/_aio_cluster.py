"""The asyncio API."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence
from typing import TYPE_CHECKING

from . import _config
from ._asyncio import AsyncioRuntime
from ._client import DEFAULT_MAX_CONNECTIONS, DEFAULT_TIMEOUT, Client
from ._proxy import AsyncProxy

if TYPE_CHECKING:
    from typing_extensions import Self


async def connect(
    address: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    tls: ssl.SSLContext | None = None,
    secret: str | None = None,
    timeout: float = DEFAULT_TIMEOUT,
    max_connections: int = DEFAULT_MAX_CONNECTIONS,
) -> Cluster:
    """Connect to a cluster. The arguments are those of :func:`pyro_cluster.connect`."""
    config = await asyncio.to_thread(_config.load, address, context=context, tls=tls, secret=secret)
    client = Client(config, AsyncioRuntime(), timeout=timeout, max_connections=max_connections)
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

    def proxy(
        self,
        name: str,
        cls: type | None = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> AsyncProxy:
        """Return a proxy whose calls are awaited. The arguments are those of :meth:`pyro_cluster.Cluster.proxy`."""
        return AsyncProxy(self._client, name, cls, timeout, serializer, handshake)

    async def close(self) -> None:
        """Close all connections. Calls in flight fail."""
        await self._client.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()
