"""The client and server for asyncio: ``async with await pyro_cluster.aio.connect() as cluster``."""

from ._client._aio_cluster import Cluster, connect
from ._client._proxy import AsyncProxy
from ._server._aio_server import Server
from ._services._lease import AsyncLease
from ._services._lock import AsyncLock
from ._services._stream import AsyncStream
from ._services._subscribe import AsyncEvent

__all__ = [
    "AsyncEvent",
    "AsyncLease",
    "AsyncLock",
    "AsyncProxy",
    "AsyncStream",
    "Cluster",
    "Server",
    "connect",
]
