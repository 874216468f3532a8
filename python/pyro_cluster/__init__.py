"""Highly available Pyro objects: proxies that fail over, and servers, locks and events on a pyro-cluster."""

from . import aio
from ._cluster import Cluster, connect
from ._contract import idempotent, read_only
from ._errors import NotExecuted, OutcomeUnknown, RemoteError
from ._proxy import Proxy

__all__ = ["Cluster", "NotExecuted", "OutcomeUnknown", "Proxy", "RemoteError", "aio", "connect", "idempotent", "read_only"]
