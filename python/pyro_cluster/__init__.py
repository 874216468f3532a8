"""Highly available Pyro objects: proxies that fail over, and servers, locks and events on a pyro-cluster."""

from . import aio
from ._client._cluster import Cluster, connect
from ._client._proxy import Proxy
from ._contract import idempotent, read_only
from ._errors import (
    CommunicationError,
    MessageTooLargeError,
    NamingError,
    NotExecuted,
    OutcomeUnknown,
    PyroError,
    RemoteError,
    SecurityError,
    SerializeError,
)
from ._interceptor import Invocation
from ._server._atomic import atomic
from ._server._context import CallInfo, current_call
from ._server._expose import typed
from ._server._serve import Server, serve
from ._services._lease import Lease
from ._services._lock import Holder, Lock
from ._services._names import Change
from ._services._stream import Stream
from ._services._subscribe import Event
from ._state._table import Table

__version__ = "0.5.0.dev0"  # as in internal/versions/product.go

__all__ = [
    "CallInfo",
    "Change",
    "Cluster",
    "CommunicationError",
    "Event",
    "Holder",
    "Invocation",
    "Lease",
    "Lock",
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
    "aio",
    "atomic",
    "connect",
    "current_call",
    "idempotent",
    "read_only",
    "serve",
    "typed",
]
