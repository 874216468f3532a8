"""Watches whose position may belong to another cluster."""

import shutil

import pytest
from Pyro5.errors import NamingError
from pyro_cluster.testing import LocalCluster

URI = "PYRO:thing@127.0.0.1:1"
LONG = 20


def register(cluster, count):
    for number in range(count):
        cluster.register(f"shop.{number}", URI)


@pytest.mark.long
@pytest.mark.parametrize("new_names", [1, 30], ids=["behind", "ahead"])
def test_a_watch_survives_a_restart_and_notices_a_rebuilt_cluster(connect, new_names):
    with LocalCluster(1) as nodes, connect(nodes.address, timeout=LONG) as cluster:
        register(cluster, 10)
        with cluster.watch(prefix="shop.") as read, cluster.watch(prefix="shop.") as unread:
            nodes.kill(0)
            nodes.start(0)
            cluster.register("shop.restarted", URI)
            assert read.get(LONG).name == "shop.restarted"

            nodes.kill(0)
            shutil.rmtree(nodes._dir / "0")
            nodes.start(0)
            register(cluster, new_names)
            for watch in read, unread, read:
                with pytest.raises(NamingError, match="restored or set up anew"):
                    watch.get(LONG)


@pytest.mark.parametrize("ahead", [0, 1_000_000])
def test_a_watch_of_a_future_revision_warns(cluster, caplog, ahead):
    with cluster.watch(name="never registered", after=cluster.revision() + ahead) as watch:
        while watch._source._may_be_ahead:
            with pytest.raises(TimeoutError):
                watch.get(0)
    assert ("has not reached" in caplog.text) == bool(ahead)
