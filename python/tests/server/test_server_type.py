"""With PYRO_SERVERTYPE=multiplex, a server runs one call at a time, as a stock server does."""

import asyncio
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from things import BOUND


class Meter:
    def read(self, channel):
        self.channel = channel
        time.sleep(0.02)
        return self.channel

    async def read_async(self, channel):
        self.channel = channel
        await asyncio.sleep(0.02)
        return self.channel

    def stream(self, channel):
        for _ in range(2):
            yield self.read(channel)

    async def stream_async(self, channel):
        for _ in range(2):
            yield await self.read_async(channel)


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        yield cluster


@pytest.mark.parametrize("source", ["variable", "config"])
def test_calls_and_streams_take_turns(monkeypatch, cluster, source):
    if source == "variable":
        monkeypatch.setenv("PYRO_SERVERTYPE", "multiplex")
    else:
        monkeypatch.setattr(Pyro5.config, "SERVERTYPE", "multiplex")
    name = f"meter.{uuid.uuid4().hex}"
    meter = cluster.proxy(name)

    def readings(channel):
        return {meter.read(channel), *meter.stream(channel), meter.read_async(channel), *meter.stream_async(channel)}

    with pc.Server(name, Meter(), cluster=cluster), ThreadPoolExecutor(4) as pool:
        assert list(pool.map(readings, range(4))) == [{channel} for channel in range(4)]


def test_a_one_way_call_runs_beside_the_others(monkeypatch, cluster):
    monkeypatch.setenv("PYRO_SERVERTYPE", "multiplex")
    both, has_begun = threading.Barrier(2), threading.Event()

    class Motor:
        @Pyro5.api.oneway
        def run(self):
            has_begun.set()
            both.wait(BOUND)

        def stop(self):
            both.wait(BOUND)

    name = f"motor.{uuid.uuid4().hex}"
    with pc.Server(name, Motor(), cluster=cluster):
        cluster.proxy(name).run()
        assert has_begun.wait(BOUND)
        cluster.proxy(name).stop()
    assert not both.broken


def test_calls_of_the_threaded_type_overlap(monkeypatch, cluster):
    monkeypatch.setenv("PYRO_SERVERTYPE", "thread")
    both = threading.Barrier(2)

    class Meeting:
        def meet(self, _):
            return both.wait(BOUND)

    name = f"meeting.{uuid.uuid4().hex}"
    with pc.Server(name, Meeting(), cluster=cluster), ThreadPoolExecutor(2) as pool:
        assert sorted(pool.map(cluster.proxy(name).meet, range(2))) == [0, 1]


@pytest.mark.parametrize("options", [{"max_concurrency": 4}, {"max_concurrency_of": {"read": 1}}])
def test_a_limit_that_contradicts_the_type_is_refused(monkeypatch, options):
    monkeypatch.setenv("PYRO_SERVERTYPE", "multiplex")
    with pytest.raises(ValueError, match=f"{min(options)}.*PYRO_SERVERTYPE=multiplex"):
        pc.Server("meter", Meter(), **options)
    pc.Server("meter", Meter(), max_concurrency=1)
    pc.Server("meter", Meter(), replicated=True)
