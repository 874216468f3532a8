"""The servers of a process share their connection to a cluster, and with it its background threads."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from .._io._blocking import BlockingRuntime
from .._io._process import PerProcess
from .._io._runtime import run
from .._settings._config import Config
from ._cluster import Cluster
from ._core import Client


class _Connections:
    _lock = PerProcess(lambda _: threading.RLock())
    _users = PerProcess[dict[object, list[Cluster]]](lambda _: {})  # the same connection, once for each user

    @contextlib.contextmanager
    def share(self, config: Config, timeout: float) -> Iterator[Cluster]:
        """Return the connection for these settings, or raise a CommunicationError. The last user closes it."""
        key = config.settings, timeout
        with self._lock:
            users = self._users.setdefault(key, [])
            cluster = users[0] if users else Cluster(Client(config, BlockingRuntime(), timeout=timeout))
            users.append(cluster)
        try:
            run(cluster._client.read("ping"))
            yield cluster
        finally:
            with self._lock:
                users.pop()
                last = not users
                if last:
                    self._users.pop(key, None)
            if last:
                cluster.close()


shared_cluster = _Connections().share
