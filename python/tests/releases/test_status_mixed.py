"""Nodes of release 0.5 ignore what clients and servers report for the status."""

import time

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._io._runtime import run
from released import cluster_of

pytestmark = pytest.mark.releases

BOUND = 120


class Shop:
    def pay(self):
        raise LookupError("no such card")


def test_old_nodes_ignore_the_reports():
    with (
        cluster_of("0.5") as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        pc.Server("shop", Shop(), cluster=cluster, host="127.0.0.1") as server,
        Pyro5.api.Proxy(f"PYRO:Pyro.Cluster@{nodes.address}") as admin,
    ):
        assert server.ready.wait(BOUND)
        shop = cluster.proxy("shop")
        with pytest.raises(LookupError):
            shop.pay()

        report = b'{"failed": {"AttributeError": 3}, "unreadable": 0}'
        for version in None, 0:
            group = run(cluster._client._members("shop", version, BOUND, report))
            assert [member["uri"] for member in group["members"]] == [str(server.uri)]

        deadline = time.monotonic() + BOUND
        while not any(member["total"]["errors"] for member in admin.member_stats("shop")):
            assert time.monotonic() < deadline
            time.sleep(0.1)
