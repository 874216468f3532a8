import asyncio
import math
import os
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pyro_cluster as pc
import pytest
from Pyro5.errors import NamingError
from pyro_cluster._services import _lock, _publish
from pyro_cluster.testing import LocalCluster
from runtimes import blocking_only

URI = "PYRO:thing@127.0.0.1:1"
LONG = 60


@pytest.fixture(scope="module")
def second_cluster():
    with LocalCluster(1) as nodes:
        yield nodes


@pytest.fixture
def cluster(connect, second_cluster, shared_cluster):
    """The runtimes use the same topics, and so have a cluster each."""
    with connect((shared_cluster if connect is pc.connect else second_cluster).address, timeout=LONG) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def withdrawals_finish(monkeypatch):
    """A waiter that gives up has left the queue when it returns, however long that commit takes."""
    monkeypatch.setattr(_lock, "_WITHDRAW_TIMEOUT", LONG)
    monkeypatch.setattr(_lock, "_MIN_TIME", LONG)


def test_names_and_watch(cluster):
    with cluster.watch(prefix="shop.") as watch, cluster.lease(LONG) as lease:
        cluster.register("shop.a", URI, tags=["shop-tag"], lease=lease)
        assert cluster.lookup("shop.a") == URI
        assert cluster.list("shop.") == cluster.list(tag="shop-tag") == {"shop.a": URI}
        lease.close()
        assert [watch.get(LONG).action for _ in range(2)] == ["registered", "removed"]
        with pytest.raises(TimeoutError):
            watch.get(0)
    assert list(watch) == []
    assert not lease.lost.is_set()
    with pytest.raises(NamingError):
        cluster.lookup("shop.a")


def test_threads_exclude_each_other(cluster):
    shared, inside, fences = cluster.lock("counter"), threading.Lock(), []

    def work(i):
        with shared if i % 2 else cluster.lock("counter") as lock:
            assert inside.acquire(blocking=False)
            fences.append(lock.fence)
            cluster.revision()
            inside.release()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(8)))
    assert fences == sorted(set(fences))


@blocking_only
def test_a_lock_names_the_process_of_its_holder(cluster):
    with cluster.lock("named"):
        holder = cluster.holder("named")
    assert (holder.process, holder.value) == (f"{socket.gethostname()}, pid {os.getpid()}", "")


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
@blocking_only
def test_a_forked_child_leaves_the_lock_alone(cluster):
    with cluster.elect("office", "parent") as lock:
        if (pid := os.fork()) == 0:
            try:
                lock.release()
                os._exit(0 if lock.lost.is_set() and not lock.held else 1)
            finally:
                os._exit(2)
        assert os.waitpid(pid, 0)[1] == 0
        assert cluster.holder("office").value == "parent"
        with pytest.raises(TimeoutError), cluster.lock("office", timeout=0):
            pass
    assert cluster.holder("office") is None


def test_live_events(cluster):
    with cluster.subscribe("news.*") as news:
        cluster.broadcast("news.a", {1: (2, 3)})
        cluster.broadcast("news.b", b"\xff")
        events = [news.get(LONG) for _ in range(2)]
    assert [(e.topic, e.data, e.lost) for e in events] == [("news.a", {1: (2, 3)}, 0), ("news.b", b"\xff", 0)]
    with pytest.raises(ValueError, match="128 KiB.*cluster.publish"):
        cluster.broadcast("news.a", "x" * 200_000)


def test_consumer_group_and_dead_letters(cluster):
    cluster.create_topic("orders")
    for data in ("first", "duplicate"):
        cluster.publish("orders", data, id="order-1")
    cluster.publish("orders", "poison")
    with cluster.subscribe("orders", durable="billing", max_attempts=1) as orders:
        event = orders.get(LONG)
        assert (event.data, event.offset, event.id) == ("first", 1, "order-1")
        event.ack()
        assert orders.get(LONG).data == "poison"
    with cluster.subscribe("orders", durable="billing") as orders:
        cluster.publish("orders", "third")
        assert orders.get(LONG).data == "third"
    assert cluster.subscribe("dead.orders.billing", durable="audit").get(LONG).data == "poison"


def test_cancellation_loses_nothing(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=LONG) as cluster:
            async with cluster.lock("cancel"):
                waiter = asyncio.create_task(cluster.lock("cancel").acquire())
                while not (await cluster.holder("cancel")).waiting:
                    await asyncio.sleep(0.01)
                waiter.cancel()
                await asyncio.wait([waiter])
                assert (await cluster.holder("cancel")).waiting == 0
            async with cluster.subscribe("ticks") as ticks:
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(anext(ticks), 0.01)
                await cluster.broadcast("ticks", 1)
                event = await ticks.get(LONG)
                assert (event.data, event.lost) == (1, 0)

    asyncio.run(main())


@pytest.mark.faults
def test_everything_survives_the_leader(connect, local_cluster):
    with connect(local_cluster.address, timeout=LONG) as cluster, cluster.lock("job", ttl=LONG) as lock:
        cluster.create_topic("jobs")
        watch, jobs = cluster.watch("name"), cluster.subscribe("jobs", durable="workers")
        for i in range(3):
            cluster.publish("jobs", i)
            node = local_cluster.kill_leader()
            cluster.publish("jobs", i + 10)
            cluster.register("name", f"PYRO:o{i}@127.0.0.1:1")
            for want in (i, i + 10):
                event = jobs.get(LONG)
                event.ack()
                assert event.data == want
            assert watch.get(LONG).uri == f"PYRO:o{i}@127.0.0.1:1"
            local_cluster.start(node)
        assert cluster.holder("job").fence == lock.fence


@pytest.mark.faults
def test_a_lock_is_renewed_and_lost_without_a_quorum(local_cluster):
    with (
        pc.connect(local_cluster.address, timeout=LONG) as cluster,
        pytest.raises(pc.LockLost),
        cluster.lock("job", ttl=10) as lock,
    ):
        assert not lock.lost.wait(11)
        assert lock.held and cluster.holder("job").fence == lock.fence
        local_cluster.kill(0)
        local_cluster.kill(1)
        assert lock.lost.wait(LONG) and not lock.held


@pytest.mark.faults
def test_an_election_that_begins_in_an_outage_outlasts_it(connect, caplog):
    with (
        LocalCluster(nodes=1) as nodes,
        ThreadPoolExecutor(1) as pool,
        connect(nodes.address, timeout=1, lazy=True) as cluster,  # a busy machine needs over a second to connect
    ):
        nodes.kill(0)
        with pytest.raises(pc.NotExecuted):
            cluster.lock("job").acquire()
        with pytest.raises(TimeoutError):
            cluster.elect("scheduler", "host1", timeout=2).__enter__()

        caplog.clear()
        office = cluster.elect("scheduler", "host1")
        elected = pool.submit(office.acquire)
        while caplog.text.count("still waiting for lock") < 2 and not elected.done():
            time.sleep(0.05)
        nodes.start(0)
        assert elected.result(LONG) and office.held
        office.release()


@pytest.mark.faults
@pytest.mark.parametrize("verb", ["publish", "broadcast"])
def test_a_publisher_gives_up_on_a_node_that_hangs(local_cluster, monkeypatch, verb):
    monkeypatch.setattr(_publish, "_ATTEMPT_TIMEOUT", 0.2)
    with pc.connect(local_cluster.address, timeout=math.inf) as cluster, ThreadPoolExecutor(1) as pool:
        cluster.create_topic("jobs")
        send = getattr(cluster, verb)
        send("jobs", "first")
        events = cluster._client.nodes.service("Pyro.EventService", "msgpack")
        node = local_cluster.addresses.index(events.policy.preferred)
        local_cluster.pause(node)
        try:
            pool.submit(send, "jobs", "second").result(LONG)
        finally:
            local_cluster.resume(node)
        send("jobs", "last")
        jobs = cluster.subscribe("jobs", durable="workers")
        assert [jobs.get(LONG).data for _ in range(3)] == ["first", "second", "last"]


def test_seconds_may_be_decimals(cluster, shared_cluster):
    minute = Decimal(60)
    cluster.proxy(f"PYRO:Pyro.NameServer@{shared_cluster.addresses[0]}", timeout=minute).ping()
    with cluster.lock("decimal", ttl=minute, timeout=minute) as lock:
        assert lock.held
