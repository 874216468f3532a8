import os
from pathlib import Path

import pytest
from pyro_cluster._pytest_plugin import local_cluster  # noqa: F401 (the package is not installed)
from pyro_cluster.testing import LocalCluster

ROOT = Path(__file__).parents[2]

os.environ.setdefault("PCLUSTER_PROGRAM", str(ROOT / "bin" / "pyro-cluster"))
os.environ["PYTHONPATH"] = str(ROOT / "python")  # for the programs that tests start


@pytest.fixture(scope="session")
def shared_cluster():
    """One cluster for all tests that kill no node. Each uses names of its own."""
    with LocalCluster() as cluster:
        yield cluster
