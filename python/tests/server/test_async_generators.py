"""A served async generator runs in one task, as it would in a local loop."""

import asyncio
import contextvars
import queue
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest

TENANT = contextvars.ContextVar("tenant", default="public")


class Rows:
    def __init__(self):
        self.events = queue.Queue()

    async def rows(self):
        token = TENANT.set("acme")
        try:
            while True:
                yield TENANT.get()
        finally:
            await asyncio.sleep(0.001)
            TENANT.reset(token)
            self.events.put("released")

    async def feed(self):
        try:
            self.events.put("waiting")
            yield await asyncio.Queue().get()
        finally:
            self.events.put("released")

    async def timed(self):
        try:
            asyncio.current_task().cancel()  # as asyncio.timeout does
            yield "first"
        except asyncio.CancelledError:
            yield "timed out"
        raise KeyError("end")


@pc.typed
class TypedRows(Rows):
    pass


@pytest.mark.parametrize("cls", [Rows, TypedRows])
def test_context_cancellation_and_cleanup(shared_cluster, cls):
    name, served = f"generators.{cls.__name__}", cls()
    with pc.connect(shared_cluster.address, timeout=60) as cluster, pc.Server(name, served, cluster=cluster):
        rows = cluster.proxy(name).rows()
        assert [next(rows), next(rows)] == ["acme", "acme"]
        rows.close()
        assert served.events.get(timeout=60) == "released"

        items = cluster.proxy(name).timed()
        assert [next(items), next(items)] == ["first", "timed out"]
        with pytest.raises(KeyError):
            next(items)


@pytest.mark.parametrize("cls", [Rows, TypedRows])
def test_a_waiting_generator_ends_with_its_reader(shared_cluster, cls):
    served = cls()
    with pc.Server("generators.feed", served, cluster=shared_cluster.address) as server, ThreadPoolExecutor() as pool:
        with pc.connect(shared_cluster.address, timeout=60) as cluster:
            pool.submit(next, cluster.proxy(server.uri).feed())
            assert served.events.get(timeout=60) == "waiting"
        assert served.events.get(timeout=30) == "released"
