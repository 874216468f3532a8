"""Events that commit with the calls of a replicated object: proxies, nodes and servers, all real."""

import asyncio
import contextlib
import dataclasses
import enum
import json
import subprocess
import sys
import threading
import uuid

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from replicas import restore, save_without_states, serve, status
from waiting import wait_until

BOUND = 60
hooks = []  # each runs once, in the next order
ended_calls = []


@dataclasses.dataclass
class Order:
    number: int


class Shop:
    def __init__(self, kind=dict):
        self.orders = kind()

    @pc.atomic(False)
    def order(self, topic, fail=False):
        number = uuid.uuid4().hex  # another attempt gets another
        self.orders[number] = topic
        pc.current_call().publish(topic, number)
        while hooks:
            hooks.pop()()
        if fail:
            raise KeyError(number)
        return number

    def order_atomically(self, topic, fail=False):
        return self.order(topic, fail)

    async def order_in_task_and_thread(self, topic):
        async def in_task():
            self.order(topic)

        await asyncio.create_task(in_task())
        await asyncio.to_thread(self.order, topic)

    def order_unsavably(self, topic):
        self.orders[self.order(topic)] = lambda: None

    def publish(self, topic, data, options):
        pc.current_call().publish(topic, data, **options)

    def publish_typed(self, topic, right):
        pc.current_call().publish(topic, Order(7) if right else "seven", type=Order)

    def publish_with_enums(self, topic):
        names = enum.Enum("Names", {"TOPIC": topic, "ID": "first", "KEY": "eu"}, type=str)
        pc.current_call().publish(names.TOPIC, 7, id=names.ID, key=names.KEY)

    def flood(self, topic, mebibytes):
        for _ in range(mebibytes):
            pc.current_call().publish(topic, "x" * 1_000_000)
        while hooks:
            hooks.pop()()

    def leak_call(self):
        ended_calls.append(pc.current_call())

    @pc.read_only
    def peek(self, topic):
        pc.current_call().publish(topic, "peeked")

    @pc.read_only
    def numbers(self):
        return list(self.orders)


def published(cluster, topic):
    """Return the events of a topic, up to one that is published now through the object of the same name."""
    end = uuid.uuid4().hex
    cluster.proxy(topic).publish(topic, end, {})
    events = []
    with cluster.subscribe(topic, durable=end) as stream:
        while (event := stream.get(BOUND)).data != end:
            events.append(event)
            event.ack()
    return events


def numbers_in(cluster, topic):
    return [event.data for event in published(cluster, topic)]


def cluster_status(nodes):
    return nodes._run("cluster", "status").stdout  # its exit code depends on all objects of the cluster


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        yield cluster


@pytest.fixture
def name(cluster):
    """The name of both a topic and an object."""
    name = f"events.{uuid.uuid4().hex}"
    cluster.create_topic(name)
    return name


@pytest.mark.parametrize("kind", [dict, pc.Table])
def test_events_commit_with_the_state(cluster, name, kind):
    shop = cluster.proxy(name)
    with serve(cluster, name, Shop(kind)):
        shop.order(name)
        shop.order_atomically(name)
        with pytest.raises(KeyError):
            shop.order(name, fail=True)  # keeps its change
        with pytest.raises(KeyError):
            shop.order_atomically(name, fail=True)
        with pytest.raises(pc.PyroError, match="rolled back"):
            shop.order_unsavably(name)
        shop.order_in_task_and_thread(name)
        assert len(shop.numbers()) == 5
        assert numbers_in(cluster, name) == shop.numbers()


def test_calls_of_one_batch_keep_their_own_events(cluster, name):
    def call(fail):
        for _ in range(20):
            with contextlib.suppress(KeyError):
                shop.order_atomically(name, fail)

    shop = cluster.proxy(name)
    with serve(cluster, name, Shop(pc.Table)):
        callers = [threading.Thread(target=call, args=[i % 2 == 0]) for i in range(6)]
        for caller in callers:
            caller.start()
        for caller in callers:
            caller.join()
        assert len(shop.numbers()) == 60
        assert numbers_in(cluster, name) == shop.numbers()


def test_members_of_a_string_enum_stand_for_their_values(cluster, name):
    with serve(cluster, name, Shop()):
        cluster.proxy(name).publish_with_enums(name)
        [event] = published(cluster, name)
    assert (event.id, event.key, event.data) == ("first", "eu", 7)


def test_arguments_are_those_of_cluster_publish(cluster, name):
    shop = cluster.proxy(name)
    with serve(cluster, name, Shop()):
        shop.publish(name.upper(), "first", {"id": "1", "key": "tea"})
        shop.publish(name, "second", {"id": "1"})
        shop.publish_typed(name, True)
        with pytest.raises(TypeError, match="Expected `object`"):
            shop.publish_typed(name, False)
        first, typed = published(cluster, name)
        assert (first.data, first.id, first.key, typed.data) == ("first", "1", "tea", {"number": 7})


def test_a_delay_commits_with_the_call(cluster, name):
    cluster.create_topic(name, retention=7200, replace=True)
    shop = cluster.proxy(name)
    with serve(cluster, name, Shop()):
        shop.publish(name, "in an hour", {"delay": 3600})
        shop.publish(name, "now", {"delay": 0})
        for delay in -1, 7201:
            with pytest.raises(ValueError, match="delay"):
                shop.publish(name, "never", {"delay": delay})
        assert numbers_in(cluster, name) == ["now"]


def test_line_raises(cluster, name):
    shop = cluster.proxy(name)
    with serve(cluster, name, Shop()):
        with pytest.raises(TypeError, match="read-only"):
            shop.peek(name)
        with cluster.subscribe("events.ordinary"), pytest.raises(ValueError, match="no durable topic"):
            shop.publish("events.ordinary", 1, {})
        with pytest.raises(ValueError, match="no durable topic"):
            shop.publish("events.missing", 1, {"id": "1"})
        with pytest.raises(ValueError, match="wildcard"):
            shop.publish("events.*", 1, {})
        with pytest.raises(TypeError, match="key must be a string"):
            shop.publish(name, 1, {"key": 1})
        shop.leak_call()
        with pytest.raises(RuntimeError, match="the call has ended"):
            ended_calls.pop().publish(name, 1)
        assert published(cluster, name) == []


def test_line_raises_without_replication(cluster, name):
    class Plain:
        publish = Shop.publish

    with pc.Server(name, Plain(), cluster=cluster), pytest.raises(RuntimeError, match="replicated=True"):
        cluster.proxy(name).publish(name, 1, {})


def test_line_raises_where_the_leader_commits_nothing(shared_cluster, cluster, name):
    shop = cluster.proxy(name)
    with serve(cluster, name, Shop()):
        state = "pc_get_state,pc_set_state"
        shared_cluster.run("replicate", name, "--group", name, "--state", state, "--read", "publish")
        with pytest.raises(TypeError, match="read-only"):
            shop.publish(name, 1, {})
        shared_cluster.run("replicate", name, "--mode", "active")
        with pytest.raises(RuntimeError, match="primary mode"):
            shop.flood(name, 1)


@pytest.mark.faults
def test_events_wait_for_their_topic(shared_cluster, cluster, name):
    nodes, shop = shared_cluster, cluster.proxy(name)
    cluster.create_topic(name + ".other")
    with serve(cluster, name, Shop()):
        hooks.append(lambda: nodes.run("events", "remove", name))
        shop.flood(name, 25)
        with pytest.raises(ValueError, match="no durable topic"):
            shop.flood(name, 1)
        with pytest.raises(BufferError, match="too many events"):
            shop.flood(name + ".other", 25)
        wait_until(lambda: f"pyro-cluster events create {name}" in cluster_status(nodes))
        assert f"the durable topic {name} does not exist" in nodes.run("replicate", "status", name)
        nodes.run("events", "create", name)
        wait_until(lambda: "waiting" not in status(nodes, name))
        wait_until(lambda: json.loads(nodes.run("events", "info", name, "-o", "json"))["last"] == 25)
        wait_until(lambda: f"events create {name}" not in cluster_status(nodes))


def test_call_that_publishes_too_much_learns_the_limit(cluster, name):
    with serve(cluster, name, Shop()):
        sizes = r"this call needs 4\d,\d{3},\d{3} bytes, and 41,943,040 are free, of at most 40 MiB"
        with pytest.raises(BufferError, match=sizes):
            cluster.proxy(name).flood(name, 45)


def test_notes_are_in_the_status(shared_cluster, cluster, name):
    with serve(cluster, name, Shop(dict)):
        cluster.proxy(name).order(name)
    with serve(cluster, name, Shop(pc.Table)):
        note = "orders is stored as a dict"
        wait_until(lambda: any(note in text for text in status(shared_cluster, name).get("notes", [])))
        assert note in shared_cluster.run("replicate", "status", name)
        wait_until(lambda: note in cluster_status(shared_cluster))
        problems = json.loads(shared_cluster._run("cluster", "status", "-o", "json").stdout)["problems"]
        assert not any(note in problem["what"] for problem in problems or [])


@pytest.mark.faults
def test_the_servers_permission_counts(tmp_path):
    ann, server = "ann:" + "a" * 16, "shop:" + "s" * 16

    def allow(permissions):
        rules = f"rules:\n  - {{who: ann, may: all}}\n  - {{who: shop, may: [register, lookup{permissions}]}}\n"
        (tmp_path / "rules").write_text(rules)
        nodes.run("acl", "set", str(tmp_path / "rules"))

    (tmp_path / "secrets").write_text(f"{ann}\n{server}\n")
    with (
        LocalCluster(1, env={"PCLUSTER_SECRET_FILE": str(tmp_path / "secrets")}) as nodes,
        pc.connect(nodes.address, secret=ann, timeout=BOUND) as cluster,
        pc.connect(nodes.address, secret=server, timeout=BOUND) as servers_cluster,
        serve(servers_cluster, "shop", Shop()),
    ):
        shop = cluster.proxy("shop")
        cluster.create_topic("shop")
        allow("")
        with pytest.raises(PermissionError, match="shop may not publish:shop"):
            shop.order_atomically("shop")
        allow(", publish")
        hooks.append(lambda: allow(""))
        number = shop.order("shop")
        assert (
            wait_until(lambda: status(nodes, "shop").get("waiting"))["reason"] == "the server shop may not publish:shop"
        )
        with pytest.raises(PermissionError):
            shop.order_atomically("shop")
        allow(", publish")
        assert numbers_in(cluster, "shop") == [number]


@pytest.mark.faults
def test_topic_matches_the_state_after_a_restore(tmp_path):
    full, small, stateless = str(tmp_path / "full"), str(tmp_path / "small"), tmp_path / "stateless"
    with (
        LocalCluster(1, env={"PCLUSTER_TIMEOUT": f"{BOUND}s"}) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        serve(cluster, "shop", Shop(pc.Table), ttl=3),
    ):
        shop = cluster.proxy("shop")
        cluster.create_topic("shop")
        cluster.create_topic("gone")
        delivered = shop.order("shop")
        hooks.append(lambda: nodes.run("events", "remove", "gone"))
        blocking = shop.order("gone")
        waiting = shop.order("shop")
        nodes.run("backup", "save", full)
        nodes.run("backup", "save", small, "--no-events")
        save_without_states(nodes, stateless)
        shop.order("shop")

        restore(nodes, full)
        nodes.run("replicate", "resume", "shop")
        cluster.create_topic("gone")
        assert shop.numbers() == [delivered, blocking, waiting]
        assert numbers_in(cluster, "shop") == [delivered, waiting]

        restore(nodes, small)
        nodes.run("replicate", "resume", "shop")
        cluster.create_topic("gone")
        assert shop.numbers() == [delivered, blocking, waiting]
        assert numbers_in(cluster, "shop") == [waiting]

        restore(nodes, stateless)
        assert "events that waited for their topics are lost" in nodes.run("replicate", "resume", "shop")
        later = shop.order("shop")
        assert numbers_in(cluster, "shop") == [later]


@pytest.mark.faults
def test_events_equal_commits_through_kills():
    def start_server():
        server = subprocess.Popen([sys.executable, __file__, nodes.address])
        stack.callback(server.wait)
        stack.callback(server.kill)
        return server

    def keep_ordering(fail):
        while not done.is_set():
            with contextlib.suppress(KeyError, pc.PyroError):
                acknowledged.append(shop.order_atomically("shop", fail))

    def await_orders():
        count = len(acknowledged)
        wait_until(lambda: len(acknowledged) > count + 50)

    with LocalCluster() as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, contextlib.ExitStack() as stack:
        cluster.create_topic("shop")
        servers = [start_server(), start_server()]
        shop, done, acknowledged = cluster.proxy("shop"), threading.Event(), []
        with contextlib.ExitStack() as callers:
            for fail in False, False, False, True:
                caller = threading.Thread(target=keep_ordering, args=[fail])
                caller.start()
                callers.callback(caller.join)
            callers.callback(done.set)
            for _ in range(3):
                await_orders()
                servers.pop(0).kill()
                servers.append(start_server())
                await_orders()
                leader = nodes.kill_leader()
                await_orders()
                nodes.start(leader)
        numbers = shop.numbers()
        assert set(acknowledged) <= set(numbers)
        assert numbers_in(cluster, "shop") == numbers


if __name__ == "__main__":
    pc.serve("shop", Shop(pc.Table), replicated=True, cluster=sys.argv[1], ttl=3)
