import pytest
from pyro_cluster.testing import LocalCluster
from world import MODES, TIMEOUT, World


@pytest.fixture(scope="module")
def nodes():
    """Not shared_cluster, since these tests kill nodes.  They start them again."""
    with LocalCluster(env={"PCLUSTER_TIMEOUT": f"{TIMEOUT}s"}) as cluster:
        yield cluster


@pytest.fixture(params=MODES)
def world(request, nodes, tmp_path):
    world = World(nodes, request.param, tmp_path)
    yield world
    world.close()
