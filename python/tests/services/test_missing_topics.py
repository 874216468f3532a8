"""Only create_topic makes a topic durable: without it, publish raises, broadcast works, and a worker waits."""

import enum
import gc
import json
import threading
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor

import pytest
from pyro_cluster.testing import LocalCluster
from runtimes import blocking_only
from waiting import wait_until

BOUND = 60
WAITS = "waits for the durable topic"


@pytest.fixture
def topic():
    return f"missing-{uuid.uuid4().hex}"


def groups_of(nodes, topic):
    status = json.loads(nodes.run("events", "info", topic, "--output", "json"))
    return [group["name"] for group in status["subscriptions"]]


@pytest.mark.parametrize("options", [{}, {"id": "a"}, {"key": "k"}, {"delay": 0}, {"delay": 60}])
def test_publish_without_a_durable_topic_names_both_remedies(cluster, topic, options):
    with cluster.subscribe(topic) as events:
        for data in "job", "x" * 200_000:
            with pytest.raises(ValueError, match=rf"create_topic\('{topic}'\).*cluster\.broadcast"):
                cluster.publish(topic, data, **options)
        cluster.broadcast(topic, "live")
        assert events.get(BOUND).data == "live"


def test_publish_raises_once_its_topic_is_removed(cluster, shared_cluster, topic):
    cluster.create_topic(topic)
    cluster.publish(topic, "stored")
    shared_cluster.run("events", "remove", topic)
    with pytest.raises(ValueError, match="no durable topic"):
        cluster.publish(topic, "refused")


def test_a_durable_topic_stores_and_delivers_the_events_of_both_verbs(cluster, topic):
    member = enum.Enum("Topic", {"JOBS": topic}, type=str).JOBS
    cluster.create_topic(topic)
    with cluster.subscribe(topic) as events, cluster.subscribe(topic, durable="workers") as jobs:
        cluster.publish(member, 1)
        cluster.broadcast(member, 2)
        for stream in events, jobs:
            assert [stream.get(BOUND).data for _ in range(2)] == [1, 2]


@pytest.mark.faults
def test_a_broadcast_needs_no_quorum(connect):
    with LocalCluster(3) as nodes, connect(nodes.addresses[0], timeout=BOUND) as cluster:
        nodes.kill(1)
        nodes.kill(2)
        with cluster.subscribe("news") as events:
            cluster.broadcast("news", "hello")
            assert events.get(BOUND).data == "hello"


@pytest.mark.parametrize("start", ["first", "new"])
def test_a_worker_waits_for_its_topic_and_misses_no_job(cluster, topic, caplog, start):
    with cluster.subscribe(topic, durable="workers", start=start) as jobs:
        for timeout in 0, 0.1:
            with pytest.raises(TimeoutError):
                jobs.get(timeout)
        with pytest.raises(ValueError, match="no durable topic"):
            cluster.publish(topic, "refused")
        cluster.create_topic(topic)
        cluster.publish(topic, "first")
        assert jobs.get(BOUND).data == "first"
    assert caplog.text.count(f"{WAITS} {topic!r}") == 1


def test_a_worker_joins_in_the_background_and_fails_after_a_removal(cluster, shared_cluster, topic):
    with cluster.subscribe(topic, durable="workers") as jobs:
        cluster.create_topic(topic)
        wait_until(lambda: groups_of(shared_cluster, topic) == ["workers"])
        cluster.publish(topic, "job")
        jobs.get(BOUND).ack()
        shared_cluster.run("events", "remove", topic)
        with pytest.raises(ValueError, match=topic):
            jobs.get(BOUND)


@pytest.mark.parametrize("closed", ["stream", "cluster"])
def test_closing_ends_the_wait_for_a_topic(cluster, topic, closed):
    jobs = cluster.subscribe(topic, durable="workers").__enter__()
    with ThreadPoolExecutor(1) as pool:
        loop = pool.submit(list, jobs)
        wait_until(loop.running)
        (jobs if closed == "stream" else cluster).close()
        assert loop.result(BOUND) == []


@blocking_only
def test_a_stream_that_is_dropped_stops_waiting(cluster, topic):
    def is_gone():
        gc.collect()
        return stream() is None and not any(topic in thread.name for thread in threading.enumerate())

    stream = weakref.ref(cluster.subscribe(topic, durable="workers"))
    wait_until(is_gone)


def test_only_replace_changes_the_limits_of_a_topic(cluster, topic):
    cluster.create_topic(topic, retention=3600)
    for job in range(3):
        cluster.publish(topic, job)
    cluster.create_topic(topic)
    cluster.create_topic(topic, retention=3600)
    with pytest.raises(ValueError, match=r"3600 seconds.*at most 1 events.*replace=True"):
        cluster.create_topic(topic, max_events=1)
    cluster.create_topic(topic, max_events=2, replace=True)
    cluster.create_topic(topic, max_events=2)
    with cluster.subscribe(topic, durable="workers") as jobs:
        assert jobs.get(BOUND).data == 1
