"""The client and the server for asyncio.

`connect` returns a `Cluster` with the methods of the blocking one, and you await those that talk to the nodes. Its
proxies, locks, leases, streams and events are `AsyncProxy`, `AsyncLock`, `AsyncLease`, `AsyncStream` and `AsyncEvent`.
All of them belong to the event loop that first used the connection. `Server` serves an object, and runs its `async`
methods on that loop.

The exceptions, the decorators, `Table` and `current_call` are the same for both forms, and come from `pyro_cluster`.
`docs/guide/calling.md` is the guide.

Example:
    ```python
    import asyncio

    import pyro_cluster as pc

    async def main() -> None:
        async with await pc.aio.connect() as cluster:
            greeter = cluster.proxy("greeter")
            print(await greeter.greet("Ann"))

    asyncio.run(main())
    ```
"""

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
