"""The gateway and the command line of each release read the metadata of today's Python servers."""

import json
import urllib.request

import pyro_cluster as pc
import pytest
from released import PACKAGES, cluster_of

pytestmark = pytest.mark.releases


@pc.typed
class Shop:
    def double(self, count: int = 1) -> int:
        return 2 * count


@pytest.mark.parametrize("release", PACKAGES)
def test_the_signatures_disturb_no_release(release):
    with cluster_of(release) as nodes, pc.Server("http.shop", Shop(), cluster=nodes.address):
        assert "double(" in nodes.run("describe", "PYRONAME:http.shop")

        host, port = nodes.address.split(":")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{host}:{int(port) + 3}/pyro/http.shop/double") as reply:
            assert json.load(reply) == 2
