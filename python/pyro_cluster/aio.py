"""The client for asyncio: ``async with await pyro_cluster.aio.connect() as cluster``."""

from ._aio_cluster import Cluster, connect
from ._proxy import AsyncProxy

__all__ = ["AsyncProxy", "Cluster", "connect"]
