"""A nested call carries the annotations of a trace and those that the program sets, but not those that were received."""

import asyncio
import copy
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5.api import current_context

TRACE = {"PCTP": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}


def seen():
    return {key: bytes(value).decode() for key, value in current_context.annotations.items()}


class Inner:
    def seen(self):
        return seen()


@Pyro5.api.expose
class Outer:
    def __init__(self, nodes, uri):
        self.nodes, self.uri = nodes, uri

    def plain(self):
        assert seen()["AUTH"] == "ann"
        return self._nested()

    def _nested(self):
        with pc.connect(self.nodes, timeout=60) as cluster:
            return cluster.proxy(self.uri).seen()

    def stock(self):
        with Pyro5.api.Proxy(self.uri) as inner:
            return inner.seen()

    async def in_task(self):
        async with await pc.aio.connect(self.nodes, timeout=60) as cluster:
            return await asyncio.create_task(cluster.proxy(self.uri).seen())

    def in_thread(self):
        with ThreadPoolExecutor(
            1, initializer=current_context.from_global, initargs=[current_context.to_global()]
        ) as pool:
            return pool.submit(self.plain).result()

    def after_copies(self):
        current_context.annotations = copy.copy(current_context.annotations).copy() | {}
        return self.plain()

    def after(self, statement):
        exec(statement, {"context": current_context, "received": current_context.annotations["AUTH"]})  # noqa: S102
        return self._nested(), self.stock()

    def items(self):
        yield self.plain()
        yield self.stock()
        current_context.annotations["AUTH"] = b"shop"
        yield self._nested()
        yield self._nested()


@pytest.fixture(scope="module")
def outer(shared_cluster):
    with pc.Server(f"inner-{uuid.uuid4().hex}", Inner(), cluster=shared_cluster.address) as inner:
        yield Outer(shared_cluster.address, inner.uri)


@pytest.fixture(params=["group", "replicated"])
def proxy(request, shared_cluster, outer, monkeypatch):
    name, is_replicated = f"outer-{uuid.uuid4().hex}", request.param == "replicated"
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(name, copy.copy(outer), cluster=cluster, replicated=is_replicated) as server,
    ):
        assert server.ready.wait(60)
        send_token(monkeypatch)
        yield cluster.proxy(name)


def send_token(monkeypatch):
    monkeypatch.setattr(current_context, "annotations", {"AUTH": b"ann", "PCTP": TRACE["PCTP"].encode()})


def test_received_annotations_are_dropped(proxy):
    for method in "plain", "stock", "in_task", "in_thread", "after_copies":
        for _ in range(3):  # A repeated call takes the fast path.
            assert (method, getattr(proxy, method)()) == (method, TRACE)


def test_annotations_that_the_program_sets_are_sent(proxy):
    for statement, sent in {
        "context.annotations['MINE'] = b'1'": TRACE | {"MINE": "1"},
        "context.annotations['AUTH'] = received": TRACE | {"AUTH": "ann"},
        "context.annotations.update(AUTH=received)": TRACE | {"AUTH": "ann"},
        "context.annotations |= {'AUTH': b'shop'}": TRACE | {"AUTH": "shop"},
        "del context.annotations['AUTH']; context.annotations.setdefault('AUTH', b'shop')": TRACE | {"AUTH": "shop"},
        "context.annotations = {'AUTH': received}": {"AUTH": "ann"},
    }.items():
        assert (statement, *proxy.after(statement)) == (statement, sent, sent)


@pytest.mark.parametrize("is_stock", [False, True])
def test_a_generator_follows_the_same_rule(shared_cluster, outer, monkeypatch, is_stock):
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(f"outer-{uuid.uuid4().hex}", outer, cluster=cluster) as server,
        Pyro5.api.Proxy(server.uri) if is_stock else cluster.proxy(server.uri) as proxy,
    ):
        send_token(monkeypatch)
        assert list(proxy.items()) == [TRACE, TRACE, TRACE | {"AUTH": "shop"}, TRACE | {"AUTH": "shop"}]


def test_a_proxy_in_a_stock_server_drops_them_too(outer, monkeypatch):
    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        uri = daemon.register(copy.copy(outer))
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        send_token(monkeypatch)
        with Pyro5.api.Proxy(uri) as proxy:
            assert proxy.plain() == TRACE
            assert proxy.after("context.annotations['AUTH'] = bytes(received)")[0] == TRACE | {"AUTH": "ann"}
        daemon.shutdown()
