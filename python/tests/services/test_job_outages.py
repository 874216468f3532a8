"""Neither an outage, nor silence, nor a missing await changes what becomes of a job."""

import asyncio
import contextlib
import inspect
import itertools
import time

import pyro_cluster as pc
import pytest
from dead_letters import BOUND, first_letter
from pyro_cluster._client._core import Client
from pyro_cluster._io._runtime import run
from pyro_cluster._services._worker import Durable
from runtimes import blocking_only

_topics = itertools.count()


@pytest.fixture
def topic(cluster):
    name = f"outage-{next(_topics)}"
    cluster.create_topic(name)
    cluster.publish(name, "job")
    return name


@contextlib.contextmanager
def outage(cluster):
    """Let no call of a worker reach a node."""

    async def find_no_node(self, *args, **kwargs):
        if isinstance(self, Durable):
            self._disconnect()
        raise pc.NotExecuted("no node answers")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "write", find_no_node)
        patch.setattr(Durable, "_call", find_no_node)
        patch.setattr(cluster._client, "timeout", 0.1)
        yield


@blocking_only
def test_an_outage_fails_extend_only_outside_a_block(cluster, topic):
    with cluster.subscribe(topic, durable="workers", ack_wait=3600) as jobs:
        job = jobs.get(BOUND)
        with outage(cluster), pytest.raises(pc.NotExecuted):
            job.extend()
        with job, outage(cluster):
            before = time.monotonic()
            job.extend()
            assert job._job.taken >= before
            cluster._client.timeout = 3600  # only the first call of an outage waits
            job.extend()


@blocking_only
@pytest.mark.parametrize("ending", ["raise", "retry", "reject"])
def test_a_failure_in_an_outage_is_reported_afterwards(cluster, topic, ending):
    max_attempts = 5 if ending == "reject" else 1
    with cluster.subscribe(topic, durable="workers", ack_wait=3600, max_attempts=max_attempts) as jobs:
        job = jobs.get(BOUND)
        with outage(cluster), pytest.raises(KeyError if ending == "raise" else pc.NotExecuted), job:
            try:
                raise KeyError("customer")
            except KeyError:
                if ending == "raise":
                    raise
                getattr(job, ending)()
        assert job._job.is_owed
        letter = first_letter(cluster, topic).letter
    assert letter.attempts == 1
    assert letter.error.endswith("KeyError: 'customer'")


@blocking_only
def test_the_leader_keeps_a_block_for_ack_wait_beyond_its_next_extension(cluster, topic, monkeypatch):
    asked = {}
    call = Durable._call

    async def record(self, method, *args, **kwargs):
        asked[method] = args
        return await call(self, method, *args, **kwargs)

    monkeypatch.setattr(Durable, "_call", record)
    with cluster.subscribe(topic, durable="workers", ack_wait=3600) as jobs, jobs.get(BOUND) as job:
        margin = asked["open_subscription"][2]["ack_wait"] - 3600
        assert 0 < margin <= 1  # the leader adds at most a second to what an extension asks for
        with jobs._source._turn.ticket() as ticket:
            assert run(jobs._source._turn.acquire(ticket, time.monotonic() + BOUND))
            asked.clear()
            job._job.extended = time.monotonic() - margin
            run(jobs._source._send_extensions())
        assert "extend_events" in asked


@blocking_only
@pytest.mark.parametrize("method", ["retry", "reject"])
def test_a_missing_await_fails_the_attempt(shared_cluster, cluster, topic, method):
    async def work():
        async with (
            await pc.aio.connect(shared_cluster.address, timeout=BOUND) as connection,
            connection.subscribe(topic, durable="workers", max_attempts=3, backoff=0) as jobs,
        ):
            async with await jobs.get(BOUND) as job:
                assert inspect.iscoroutinefunction(job.retry)
                await job.retry(0)
            async with await jobs.get(BOUND) as job:
                task = asyncio.create_task(job.retry(0))
            await task
            with pytest.raises(RuntimeError, match=f"await job.{method}"):
                async with await jobs.get(BOUND) as job:
                    getattr(job, method)()

    asyncio.run(work())
    letter = first_letter(cluster, topic).letter
    assert letter.attempts == 3
    assert f"await job.{method}" in letter.error
