"""Highly available Pyro objects: proxies that fail over, and servers, locks and events on a pyro-cluster.

A cluster is a few nodes, each a `pyro-cluster server` process. Your servers register their objects there, and your
clients find the servers by name. Programs import the package as `pc`.

- **Call an object:** `connect` returns a `Cluster`, and `Cluster.proxy` returns a `Proxy`. `by_key` sends related
  calls to the same server.
- **Handle a failure:** `NotExecuted` means that no server ran the call. `OutcomeUnknown` means that it may have run.
  The marks `read_only` and `idempotent` let a proxy repeat such a call by itself.
- **Serve an object:** `serve` blocks, and `Server` works in the background. `current_call` describes the call that a
  method serves, and `typed` makes the checks of type hints strict.
- **Keep state:** `serve(..., replicated=True)` makes the state survive its servers. Each call is a transaction,
  unless `atomic` says otherwise, and a `Table` holds many records.
- **Coordinate programs:** `Cluster.lock` and `Cluster.elect` return a `Lock`, and `Cluster.lease` a `Lease`.
- **Send events and jobs:** `Cluster.publish` stores an event, and `Cluster.broadcast` sends one to the present
  subscribers. `Cluster.subscribe` returns a `Stream` of `Event`, and `work` runs a function for each job.

`pyro_cluster.aio` has the same for asyncio, `pyro_cluster.testing` starts a cluster for tests, `pyro_cluster.load`
declares load tests, and `pyro_cluster.otel` adds tracing. The manual begins with `docs/tutorial.md`.

Example:
    ```python
    import pyro_cluster as pc

    class Greeter:
        @pc.read_only
        def greet(self, name: str) -> str:
            return f"Hello, {name}!"

    with pc.Server("greeter", Greeter()), pc.connect() as cluster:
        print(cluster.proxy("greeter", Greeter).greet("Ann"))
    ```
"""

from . import aio
from ._client._cluster import Cluster, connect
from ._client._proxy import Proxy, by_key
from ._codec._event_wire import DeadLetter
from ._contract import idempotent, read_only
from ._errors import (
    CommunicationError,
    InvalidArgument,
    LockLost,
    MessageTooLargeError,
    NamingError,
    NotExecuted,
    OutcomeUnknown,
    PyroError,
    RemoteError,
    SecurityError,
    SerializeError,
    Unavailable,
)
from ._interceptor import Invocation
from ._log_lines import install as _install_log_filter
from ._server._atomic import atomic
from ._server._context import CallInfo, current_call
from ._server._expose import typed
from ._server._serve import Server, serve
from ._server._work import work
from ._services._lease import Lease
from ._services._lock import Holder, Lock
from ._services._names import Change, Member
from ._services._stream import Stream
from ._services._subscribe import Event
from ._state._storing._table import Table

__version__ = "0.11.0.dev0"  # as in internal/base/protocol/versions/product.go

__all__ = [
    "CallInfo",
    "Change",
    "Cluster",
    "CommunicationError",
    "DeadLetter",
    "Event",
    "Holder",
    "InvalidArgument",
    "Invocation",
    "Lease",
    "Lock",
    "LockLost",
    "Member",
    "MessageTooLargeError",
    "NamingError",
    "NotExecuted",
    "OutcomeUnknown",
    "Proxy",
    "PyroError",
    "RemoteError",
    "SecurityError",
    "SerializeError",
    "Server",
    "Stream",
    "Table",
    "Unavailable",
    "aio",
    "atomic",
    "by_key",
    "connect",
    "current_call",
    "idempotent",
    "read_only",
    "serve",
    "typed",
    "work",
]

_install_log_filter()
