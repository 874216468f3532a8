"""Members and nodes that are slow, failing, silent or replaced."""

import asyncio
import contextlib
import math
import random
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _nodes
from pyro_cluster._client._outlier import FailureRate
from pyro_cluster._services import _lock
from pyro_cluster.testing import LocalCluster
from things import BOUND, Thing, daemon_of, group_of
from waiting import wait_until


@Pyro5.api.expose
class Node:
    """Stands in for a node. Its revision is its id."""

    def __init__(self, id, daemon):
        self.id, self.daemon, self.address = id, daemon, daemon.locationStr
        self.peers, self.asked, self.up = {id: self.address}, 0, True

    def ping(self):
        if not self.up:
            Pyro5.api.current_context.client.sock.shutdown(socket.SHUT_RDWR)

    def revision(self):
        self.ping()
        return self.id

    def nodes(self):
        self.ping()
        self.asked += 1
        return [{"id": id, "pyro": address} for id, address in self.peers.items()]


@pytest.fixture
def nodes(monkeypatch):
    monkeypatch.setattr(_nodes, "_REFRESH_INTERVAL", 0.01)
    monkeypatch.setattr(_nodes, "_MIN_INTERVAL", 0.01)
    with contextlib.ExitStack() as stack:
        nodes = []
        for id in range(3):
            stack.enter_context(daemon_of(thing := Thing()))
            nodes.append(node := Node(id, thing._pyroDaemon))
            for name in ("Pyro.NameServer", "Pyro.Cluster"):
                node.daemon.register(node, name, force=True)
        yield nodes


def test_follows_replaced_nodes_and_keeps_the_configured_one(connect, nodes):
    first, second, third = nodes
    first.peers = second.peers = first.peers | second.peers
    with connect(first.address, timeout=BOUND) as cluster:
        wait_until(lambda: second.asked)
        first.up = False
        assert cluster.revision() == second.id
        second.peers = third.peers = {second.id: second.address} | third.peers
        wait_until(lambda: third.asked)
        second.up = False
        assert cluster.revision() == third.id
        first.up, third.up = True, False
        assert cluster.revision() == first.id


def test_ignores_an_address_that_leads_to_another_cluster(connect, nodes):
    own, foreign, _ = nodes
    own.peers = {own.id: foreign.address}  # as behind a port forward
    with connect(own.address, timeout=BOUND) as cluster:
        wait_until(lambda: foreign.asked)
        own.up, cluster._client.timeout = False, 0.3
        with pytest.raises(Pyro5.errors.CommunicationError):
            cluster.revision()


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux for the address 127.0.0.2")
def test_each_address_of_a_name_is_a_server(connect, nodes, monkeypatch):
    real, port = socket.getaddrinfo, nodes[0].daemon.sock.getsockname()[1]

    def getaddrinfo(host, *args, **kwargs):
        hosts = ["127.0.0.2", "127.0.0.1"] if host == "nodes.test" else [host]
        return [entry for each in hosts for entry in real(each, *args, **kwargs)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr("pyro_cluster._client._connect.CONNECT_TIMEOUT", 0.1)
    with socket.create_server(("127.0.0.2", port)), connect(f"nodes.test:{port}", timeout=BOUND) as cluster:
        assert cluster.proxy(f"PYRO:Pyro.Cluster@nodes.test:{port}").revision() == 0


def test_the_earlier_attempt_can_still_win(cluster, shared_cluster):
    things, entered = [Thing(), Thing()], []

    def freeze(thing):
        def hold():
            entered.append(thing)
            thing._pyroDaemon.validateHandshake = lambda *_: thing.proceed.wait(BOUND)
            return Thing.hold(thing)

        thing.hold = Pyro5.api.expose(hold)
        return daemon_of(thing, b"hold=2\n")

    with ThreadPoolExecutor(1) as pool, freeze(things[0]) as one, freeze(things[1]) as other:
        held = pool.submit(cluster.proxy(group_of(shared_cluster, one, other)).hold)
        wait_until(lambda: len(entered) == 2)
        entered[0].proceed.set()
        assert held.result(BOUND / 2) == "held"
        assert len(entered) == len(set(entered)) == 2


@pytest.mark.long
def test_a_failing_member_gets_few_calls_until_it_recovers(cluster, shared_cluster):
    broken = Thing()
    broken.runs = None
    with daemon_of(broken) as one, daemon_of(Thing()) as other:
        proxy = cluster.proxy(group_of(shared_cluster, one, other))
        failures = 0
        for _ in range(300):
            try:
                proxy.change()
            except AttributeError:
                failures += 1
        assert failures < 75
        broken.runs = []
        wait_until(lambda: proxy.change() and len(broken.runs) > 10)


@pytest.mark.parametrize("share", [0.1, 0.3, 0.5, 1])
def test_exceptions_of_all_members_eject_nobody(share):
    rng, group = random.Random(1), [FailureRate() for _ in range(3)]
    for i in range(3000):
        member = rng.choice(group)
        if i > 100 and rng.random() < share:
            member.fail(time.monotonic(), group)
        else:
            member.succeed(time.monotonic())
        assert not member.outlier


@pytest.mark.parametrize("holding", [False, True])
def test_repeated_cancellation_gives_the_lock_up(shared_cluster, holding):
    name = f"cancelled-{holding}"

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            first, inside = cluster.lock(name), asyncio.Event()

            async def request():
                async with cluster.lock(name, ttl=10 * BOUND):
                    inside.set()
                    await asyncio.Future()

            assert await first.acquire(timeout=-1)
            task = asyncio.create_task(request())
            while not (await cluster.holder(name)).waiting:
                await asyncio.sleep(0.01)
            if holding:
                await first.release()
                await inside.wait()
            while task.cancel():  # as a cancel scope of anyio does
                await asyncio.sleep(0)
            if not holding:
                await first.release()
            assert await first.acquire(timeout=BOUND)

    asyncio.run(main())


@pytest.mark.faults
def test_the_timeout_of_a_lock_holds_in_an_outage(connect, monkeypatch):
    monkeypatch.setattr(_lock, "_MIN_TIME", 0)
    monkeypatch.setattr(_lock, "_REPLY_GRACE", 0.1)
    with LocalCluster(1) as nodes, connect(nodes.address, timeout=math.inf) as cluster:
        nodes.pause(0)
        watchdog = threading.Timer(BOUND, cluster.close)
        watchdog.start()
        try:
            assert not cluster.lock("a").acquire(blocking=False)
            with pytest.raises(TimeoutError), cluster.lock("a", timeout=0.1):
                pass
        finally:
            watchdog.cancel()


@pytest.mark.faults
@pytest.mark.parametrize("fault", ["transfer", "pause"])
def test_a_running_job_stays_with_its_worker(connect, local_cluster, fault):
    with connect(local_cluster.address, timeout=BOUND) as cluster:
        cluster.create_topic("jobs")
        cluster.publish("jobs", "running", id="1")
        with cluster.subscribe("jobs", durable="workers", ack_wait=600) as busy:
            job, key = busy.get(BOUND), busy._source._key
            if fault == "transfer":
                local_cluster.run("cluster", "transfer")
            else:
                local_cluster.pause(local_cluster.leader())
            wait_until(lambda: busy._source._key != key)
            cluster.publish("jobs", "next", id="2")
            with cluster.subscribe("jobs", durable="workers") as other:
                assert other.get(BOUND).data == "next"
            job.ack()
