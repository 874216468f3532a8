"""When a generator is closed, and which annotations it sees. tests/modes has what is the same for every client."""

import queue
import subprocess
import sys
import threading
import time
import uuid

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5.api import current_context
from waiting import WAIT_TIMEOUT


def context():
    annotations = {key: bytes(value).decode() for key, value in current_context.annotations.items()}
    return annotations, current_context.correlation_id.int


class Feed:
    def __init__(self):
        self.lock = threading.RLock()  # Only the thread that holds it can release it.
        self.events = queue.Queue()

    def locked(self, cleanup_time=0):
        try:
            with self.lock:
                yield from range(3)
        finally:
            self.events.put("cleaning up")
            time.sleep(cleanup_time)
            self.events.put("closed")

    def numbers(self):
        yield from range(3)

    def contexts(self):
        current_context.annotations.pop("AUTH")
        while True:
            yield context()

    async def async_contexts(self):
        for each in self.contexts():
            yield each


@pytest.fixture
def feed():
    return Feed()


@pytest.fixture
def server(shared_cluster, feed, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 3600)
    with pc.Server(f"feed-{uuid.uuid4().hex}", feed, cluster=shared_cluster.address) as server:
        yield server


def read_one_item_and_die(nodes, server, cleanup_time=0):
    program = f"""if True:
        import os, pyro_cluster as pc
        items = pc.connect({nodes.address!r}, timeout=60).proxy({server.name!r}).locked({cleanup_time})
        os._exit(next(items))
    """
    subprocess.run([sys.executable, "-c", program], check=True)


def test_the_generator_of_a_dead_reader_is_closed_in_its_own_thread(shared_cluster, server, feed):
    read_one_item_and_die(shared_cluster, server)
    assert feed.lock.acquire(timeout=WAIT_TIMEOUT)


@pytest.mark.long
def test_a_shutdown_waits_for_the_cleanup_after_a_dead_reader(shared_cluster, server, feed):
    read_one_item_and_die(shared_cluster, server, cleanup_time=3)
    assert feed.events.get(timeout=WAIT_TIMEOUT) == "cleaning up"
    server.close()
    assert feed.events.get_nowait() == "closed"


def test_a_stock_reader_goes_on_after_it_reconnects(server):
    with Pyro5.api.Proxy(server.uri) as proxy:
        items = proxy.numbers()
        assert next(items) == 0
        proxy._pyroReconnect()
        assert list(items) == [1, 2]


@pytest.mark.parametrize("method", ["contexts", "async_contexts"])
def test_the_own_context_of_a_step_wins_for_that_step(server, monkeypatch, method):
    def send(correlation, **annotations):
        monkeypatch.setattr(current_context, "annotations", annotations)
        monkeypatch.setattr(current_context, "correlation_id", correlation and uuid.UUID(int=correlation))

    with Pyro5.api.Proxy(server.uri) as proxy:
        send(1, USER=b"ann", LANG=b"en", AUTH=b"password")
        items = getattr(proxy, method)()
        send(2, LANG=b"nl", PAGE=b"1")
        assert next(items) == ({"USER": "ann", "LANG": "nl", "PAGE": "1"}, 2)
        send(None)
        # What the generator has removed does not come back.
        assert next(items) == ({"USER": "ann", "LANG": "en"}, 1)
        items.close()
