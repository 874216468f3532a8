"""Interceptors, metrics, traces and the ids of calls."""

import contextlib
import contextvars
import queue
import threading
import time

import Pyro5.api
import pyro_cluster as pc
import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from prometheus_client import REGISTRY
from Pyro5.api import current_context
from pyro_cluster import otel

TENANT = contextvars.ContextVar("tenant", default=None)
seen = queue.Queue()


class Shop:
    def tenant(self, *args):
        return TENANT.get()

    async def tenant_later(self):
        return TENANT.get()

    def tenants(self):
        try:
            while True:
                yield TENANT.get()
        finally:
            seen.put(("cleanup", TENANT.get()))

    @Pyro5.api.oneway
    def notify(self):
        seen.put(("notified", TENANT.get()))

    def fail(self):
        raise KeyError("tea")

    def fail_late(self):
        yield pc.current_call().id
        yield pc.current_call().id
        raise KeyError("tea")

    def id(self):
        return pc.current_call().id

    @pc.idempotent
    def ids(self):
        """Lose the reply of each first attempt."""
        if seen.empty():
            seen.put(pc.current_call().id)
            return current_context.client.hang_up()
        with Pyro5.api.Proxy(self.uri) as nested:
            return seen.get(), pc.current_call().id, nested.id()


@pytest.fixture
def serve(shared_cluster, request):
    def serve(suffix="", **options):
        shop = Shop()
        name = request.node.name + suffix
        server = stack.enter_context(pc.Server(name, shop, cluster=shared_cluster.address, drain_timeout=0, **options))
        shop.uri = server.uri
        return server

    with contextlib.ExitStack() as stack:
        yield serve
    seen.queue.clear()


@contextlib.contextmanager
def send_tenant(call):
    call.annotations["TNNT"] = b"acme"
    yield


@contextlib.contextmanager
def receive_tenant(call):
    if "TNNT" not in call.annotations:
        raise PermissionError(f"{call.method}{call.args} has no tenant")
    token = TENANT.set(call.annotations["TNNT"].decode())
    try:
        yield
    finally:
        TENANT.reset(token)


def test_interceptors_surround_every_kind_of_call(serve, connect, shared_cluster):
    server = serve(interceptors=[receive_tenant])
    with connect(shared_cluster.address, timeout=60, interceptors=[send_tenant]) as cluster:
        shop = cluster.proxy(server.name)
        assert shop.tenant() == shop.tenant_later() == "acme"
        shop.notify()
        assert seen.get(timeout=60) == ("notified", "acme")
    with Pyro5.api.Proxy(server.uri) as stock:
        batch = Pyro5.api.BatchProxy(stock)
        batch.tenant(7)
        with pytest.raises(PermissionError, match=r"tenant\(7,\) has no tenant"):
            list(batch())


def test_interceptors_stay_entered_until_an_iterator_ends(serve, shared_cluster):
    @contextlib.contextmanager
    def outer(call):
        yield
        seen.put(("left", TENANT.get()))

    server = serve(interceptors=[outer, receive_tenant])
    with pc.connect(shared_cluster.address, timeout=60, interceptors=[send_tenant]) as cluster:
        items = cluster.proxy(server.name).tenants()
        assert [next(items), next(items)] == ["acme", "acme"]
        assert seen.empty()
        items.close()
        assert [seen.get(timeout=60), seen.get(timeout=60)] == [("cleanup", "acme"), ("left", None)]


def test_an_interceptor_cannot_turn_a_failure_into_none(serve, connect, shared_cluster):
    swallow = [lambda call: contextlib.suppress(KeyError)]
    with connect(shared_cluster.address, timeout=60, interceptors=swallow) as cluster, pytest.raises(KeyError):
        cluster.proxy(serve(interceptors=swallow).name).fail()


@pytest.mark.parametrize("wrong", [lambda call, proceed: None, send_tenant.__wrapped__, Shop.tenant_later, "timed"])
def test_a_wrong_interceptor_is_refused_at_the_start(wrong):
    with pytest.raises(TypeError, match="returns a context manager"):
        pc.Server("shop", Shop(), interceptors=[wrong])


def test_a_call_keeps_its_id_in_a_retry_and_shares_it_with_no_other(serve, cluster):
    server = serve()
    shop = cluster.proxy(server.name)
    first, retry, nested = shop.ids()
    assert first == retry
    with Pyro5.api.Proxy(server.uri) as stock:
        batch = Pyro5.api.BatchProxy(stock)
        batch.id(), batch.id()
        ids = [first, nested, shop.ids()[0], shop.id(), shop.id(), *batch()]
    assert len(set(ids)) == 7


def test_metrics_and_log(serve, caplog):
    server = serve()

    def sample(metric, method, **labels):
        return REGISTRY.get_sample_value(f"pyro_server_{metric}", {"object": server.name, "method": method, **labels})

    with Pyro5.api.Proxy(server.uri) as stock:
        stock.tenant("x" * 1000)
        batch = Pyro5.api.BatchProxy(stock)
        batch.tenant(), batch.fail()
        items = stock.fail_late()
        assert next(items) == next(items)
        for failing in batch(), items:
            with pytest.raises(KeyError):
                list(failing)
        with pytest.raises(AttributeError):
            stock._pyroInvoke("typo", (), {})
    assert sample("calls_total", "tenant", outcome="ok") == 2
    assert sample("call_duration_seconds_bucket", "tenant", le="+Inf") == 2
    assert sample("call_duration_seconds_bucket", "tenant", le="1") is not None
    assert sample("received_bytes_total", "tenant") > 1000 > sample("sent_bytes_total", "tenant") > 0
    assert [sample("calls_total", each, outcome="exception") for each in ("fail", "fail_late", "unknown")] == [1, 1, 1]
    assert "fail_late raised KeyError" in caplog.text


@pytest.mark.parametrize("replicated", [False, True])
def test_a_trace_continues_at_the_server(serve, connect, shared_cluster, monkeypatch, replicated):
    exporter, provider = InMemorySpanExporter(), TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    monkeypatch.setattr(otel, "_tracer", provider.get_tracer("test"))
    name = serve(interceptors=[otel.server_interceptor], replicated=replicated).name
    cluster = connect(shared_cluster.address, timeout=60, interceptors=[otel.client_interceptor])
    with cluster, pytest.raises(KeyError):
        cluster.proxy(name).fail()
    server, client = exporter.get_finished_spans()
    assert server.parent.span_id == client.context.span_id
    for span in server, client:
        assert span.name == f"{name}/fail"
        assert (span.attributes["rpc.status_code"], span.attributes["error.type"]) == ("executed", "KeyError")


def test_servers_share_their_background_threads(serve):
    def background():
        return [thread.name for thread in threading.enumerate() if not thread.name.startswith("pyro-cluster client")]

    assert serve().ready.wait(60)
    one = len(background())
    servers = [serve(str(i), http_port=0) for i in range(9)]
    assert all(server.ready.wait(60) for server in servers)
    deadline = time.monotonic() + 30
    while len(background()) > one:  # each check has a thread for a moment
        assert time.monotonic() < deadline, background()
        time.sleep(0.05)
