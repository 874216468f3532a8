"""Events that commit with calls, beside the nodes and servers of the last release without them."""

import contextlib
import json
import subprocess
import sys
import time

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from released import TODAY, environment, program

pytestmark = pytest.mark.releases

RELEASE = "0.4"
BOUND = 120


class Shop:
    def __init__(self):
        self.orders = pc.Table()

    def order(self, remove_topic=()):
        pc.current_call().publish("orders", len(self.orders))
        if remove_topic:
            subprocess.run(remove_topic, check=True, capture_output=True)
        self.add()

    def add(self):
        self.orders[len(self.orders)] = None
        return len(self.orders)


@contextlib.contextmanager
def serving(nodes, version):
    env = environment(nodes, version)
    with subprocess.Popen([sys.executable, __file__], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline() == b"ready\n"
            yield
            server.communicate(timeout=BOUND)
        finally:
            server.kill()


def test_released_standby_neither_loses_nor_repeats_events():
    with LocalCluster(1) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, contextlib.ExitStack() as later:
        shop = cluster.proxy("shop")
        cluster.create_topic("orders")
        with serving(nodes, TODAY):
            later.enter_context(serving(nodes, RELEASE))
            shop.order([str(program(TODAY)), "events", "remove", "orders"])
        assert shop.add() == 2
        with pytest.raises(AttributeError, match="publish"):
            shop.order()
        cluster.create_topic("orders")
        with serving(nodes, TODAY):
            later.close()
            shop.order()
        with cluster.subscribe("orders", durable="check") as events:
            assert [events.get(BOUND).data for _ in range(2)] == [0, 2]
        assert json.loads(nodes.run("events", "info", "orders", "-o", "json"))["last"] == 2


def test_line_raises_until_all_nodes_are_upgraded():
    nodes = LocalCluster(3)
    nodes._program = str(program(RELEASE))
    with nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, serving(nodes, TODAY):
        shop = cluster.proxy("shop")
        cluster.create_topic("orders")
        nodes._program = str(program(TODAY))
        for node in range(3):
            for member in json.loads(nodes.run("cluster", "members", "-o", "json")):
                if member["pyro"] != nodes.addresses[nodes.leader()]:
                    nodes.run("cluster", "transfer", "--to", member["id"])
                with pytest.raises(RuntimeError, match="all nodes"):
                    shop.order()
            assert shop.add() == node + 1
            nodes.kill(node)
            nodes.start(node)
        deadline = time.monotonic() + BOUND
        while not succeeds(shop.order):  # the leader raises the log format soon
            assert time.monotonic() < deadline
            time.sleep(0.1)
        with cluster.subscribe("orders", durable="check") as events:
            assert events.get(BOUND).data == 3


def succeeds(call):
    try:
        call()
    except RuntimeError:
        return False
    return True


if __name__ == "__main__":
    with pc.Server("shop", Shop(), replicated=True) as server:
        server.ready.wait()
        print("ready", flush=True)
        sys.stdin.read()
