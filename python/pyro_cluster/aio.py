"""The client and server for asyncio: ``async with await pyro_cluster.aio.connect() as cluster``."""

from ._aio_cluster import Cluster, connect
from ._aio_server import Server
from ._lease import AsyncLease
from ._lock import AsyncLock
from ._proxy import AsyncProxy
from ._stream import AsyncStream
from ._subscribe import AsyncEvent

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
