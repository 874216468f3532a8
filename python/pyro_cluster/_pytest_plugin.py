"""The fixtures that pytest finds when this package is installed."""

import os
from collections.abc import Iterator

import pytest

from .testing import LocalCluster


@pytest.fixture
def local_cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalCluster]:
    """Three new nodes. ``pyro_cluster.connect()`` finds them, also in processes that the test starts."""
    with LocalCluster() as cluster:
        for name in list(os.environ):  # a secret or certificate of the user's is for another cluster
            if name.startswith(("PCLUSTER_TLS", "PCLUSTER_SECRET", "PCLUSTER_CONTEXT", "PCLUSTER_SERVE_")):
                monkeypatch.delenv(name)
        monkeypatch.setenv("PCLUSTER_NS", cluster.address)
        yield cluster
