"""Publishers, streams and workers at a node that is cut off, and on a slow link."""

import time
import types
import uuid
from decimal import Decimal

import pytest
from Pyro5.errors import PyroError
from pyro_cluster._client._core import Client
from pyro_cluster._client._link import Link
from pyro_cluster._codec import _annotations, _codes
from pyro_cluster._services import _job_holder, _subscriber, _worker

BOUND = 20


@pytest.fixture
def topic():
    return f"faults-{uuid.uuid4().hex}"


@pytest.mark.parametrize("first", ["publish_events", "open_stream"])
def test_a_client_makes_do_with_nodes_that_are_all_cut_off(cluster, topic, monkeypatch, first):
    refused = []

    def refusing(call):
        async def refuse_if_asked(self, method, *args, **options):
            if _annotations.CUT_OFF not in (options.get("annotations") or ()):
                return await call(self, method, *args, **options)
            refused.append(method)
            error = PyroError("the node is cut off")
            setattr(error, _codes.ATTRIBUTE, "cut_off")
            raise error

        return refuse_if_asked

    monkeypatch.setattr(Link, "call", refusing(Link.call))
    monkeypatch.setattr(Client, "write", refusing(Client.write))
    if first == "publish_events":
        cluster.broadcast(topic, "unheard")
    with cluster.subscribe(topic) as events:
        cluster.broadcast(topic, "heard")
        event = events.get(BOUND)

    assert (event.data, event.lost) == ("heard", 0)
    assert [method for method in refused if method != "close_stream"] == [first]


def test_a_worker_keeps_a_job_that_takes_longer_than_ack_wait_to_arrive(cluster, topic, monkeypatch):
    downloads = 0
    call = _subscriber.Subscriber._call

    async def download_slowly(self, method, *args, **options):
        nonlocal downloads
        reply = await call(self, method, *args, **options)
        if method == "next_events" and b"large" in reply:
            downloads += 1
        return reply

    clock = types.SimpleNamespace(monotonic=lambda: time.monotonic() + 7200 * downloads)
    monkeypatch.setattr(_job_holder, "time", clock)
    monkeypatch.setattr(_worker, "time", clock)
    monkeypatch.setattr(_subscriber.Subscriber, "_call", download_slowly)
    cluster.create_topic(topic)
    cluster.publish(topic, "large", id="1")
    with cluster.subscribe(topic, durable="workers", ack_wait=3600) as jobs:
        assert jobs.get(BOUND).attempt == 1
    assert downloads == 1


def test_seconds_may_be_decimals(cluster, topic):
    cluster.create_topic(topic, retention=Decimal(3600))
    cluster.publish(topic, "job")
    with cluster.subscribe(topic, durable="workers", ack_wait=Decimal(30)) as jobs:
        assert jobs.get(BOUND).data == "job"
