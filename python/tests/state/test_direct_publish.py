"""A call of a replicated object may not use cluster.publish, whose event would outlive a rollback."""

import asyncio
import contextvars
import multiprocessing
import sys
import threading
import uuid

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica
from replicas import BOUND, serve

REMEDY = r"current_call\(\)\.publish"
clusters = []
left_behind = []


class Shop:
    def order(self, topic):
        return clusters[0].publish(topic, "order")

    @pc.read_only
    def look(self, topic):
        self.order(topic)

    async def order_with_asyncio(self, topic, address):
        async with await pc.aio.connect(address, timeout=BOUND) as cluster:
            await asyncio.create_task(cluster.publish(topic, "order"))

    async def order_in_thread(self, topic):
        await asyncio.to_thread(self.order, topic)

    def order_elsewhere(self, name, topic):
        return clusters[0].proxy(name).order(topic)

    def order_in_child(self, topic):
        child = multiprocessing.get_context("fork").Process(target=self.order, args=[topic])
        child.start()
        child.join(BOUND)
        return child.exitcode

    def announce(self, topic):
        clusters[0].broadcast(topic, "news")

    async def order_later(self, topic):
        go = threading.Event()

        def order():
            assert go.wait(BOUND)
            clusters[0].publish(topic, "later")

        thread = threading.Thread(target=contextvars.copy_context().run, args=[order])
        thread.start()
        left_behind[:] = go, thread, asyncio.create_task(asyncio.to_thread(order))


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        clusters[:] = [cluster]
        yield cluster


@pytest.fixture
def topic(cluster):
    topic = f"direct.{uuid.uuid4().hex}"
    cluster.create_topic(topic)
    return topic


@pytest.fixture(params=["server", "local"])
def shop(request, cluster, topic):
    if request.param == "server":
        with serve(cluster, topic, Shop()):
            yield cluster.proxy(topic)
    else:
        with LocalReplica(Shop()) as replica:
            yield replica.proxy()


def first_events(cluster, topic, count):
    with cluster.subscribe(topic, durable="test") as events:
        return [events.get(timeout=BOUND).data for _ in range(count)]


def test_call_is_refused(shared_cluster, cluster, topic, shop):
    for call in shop.order, shop.order_in_thread, lambda topic: shop.order_with_asyncio(topic, shared_cluster.address):
        with pytest.raises(RuntimeError, match=REMEDY + "$"):
            call(topic)
    with pytest.raises(RuntimeError, match=REMEDY + ", in a method that is not read-only"):
        shop.look(topic)
    cluster.publish(topic, "end")
    assert first_events(cluster, topic, 1) == ["end"]


def test_call_may_broadcast(cluster, topic, shop):
    with cluster.subscribe(topic + ".live") as news:
        shop.announce(topic + ".live")
        assert news.get(timeout=BOUND).data == "news"


def test_task_and_thread_may_publish_after_the_call(cluster, topic, shop):
    shop.order_later(topic)
    go, thread, _task = left_behind
    go.set()
    assert first_events(cluster, topic, 2) == ["later", "later"]
    thread.join(BOUND)


def test_plain_server_may_publish_also_for_a_replicated_caller(cluster, topic, shop):
    with pc.Server(topic + ".plain", Shop(), cluster=cluster):
        assert shop.order_elsewhere(topic + ".plain", topic)
    assert first_events(cluster, topic, 1) == ["order"]


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_process_belongs_to_no_call(cluster, topic):
    with LocalReplica(Shop()) as replica:
        assert replica.proxy().order_in_child(topic) == 0
    assert first_events(cluster, topic, 1) == ["order"]
