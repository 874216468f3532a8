"""Highly available Pyro objects: proxies that fail over, and servers, locks and events on a pyro-cluster."""

from . import aio
from ._cluster import Cluster, connect
from ._context import CallInfo, current_call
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
from ._expose import typed
from ._interceptor import Invocation
from ._lease import Lease
from ._lock import Holder, Lock
from ._names import Change
from ._proxy import Proxy
from ._serve import Server, serve
from ._stream import Stream
from ._subscribe import Event
from ._table import Table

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
    "connect",
    "current_call",
    "idempotent",
    "read_only",
    "serve",
    "typed",
]
