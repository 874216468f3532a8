"""A server turns Unavailable into a refusal only if the call can have had no effect."""

import asyncio
import contextlib
import gc
import uuid
import weakref
from typing import Annotated

import pydantic
import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from prometheus_client import REGISTRY
from waiting import wait_until

REFUSAL = "the member is unavailable: no database"


def no_database(*_):
    raise pc.Unavailable("no database")


class Unprintable(pc.Unavailable):
    def __str__(self):
        raise ValueError


class Local:
    """A local variable of a method."""


class Shop:
    def __init__(self):
        self.runs = 0

    def count(self) -> int:
        return self.runs

    def succeed(self) -> None:
        self.runs += 1

    def order(self) -> None:
        self.runs += 1
        no_database()

    async def order_later(self) -> None:
        await asyncio.sleep(0)
        self.order()

    @property
    def stock(self) -> None:
        self.order()

    @Pyro5.api.oneway
    def tell(self) -> None:
        self.order()

    def fail(self) -> None:
        raise KeyError("tea")

    def unprintable(self) -> None:
        raise Unprintable

    def items(self):
        yield no_database()

    async def items_later(self):
        yield no_database()


@pc.typed
class TypedShop(Shop):
    def receipt(self) -> Annotated[int, pydantic.PlainSerializer(lambda _: no_database())]:
        return 1


@pc.atomic(False)
class KeepingShop(Shop):
    pass


@contextlib.contextmanager
def passive(call):
    yield


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        yield cluster


@pytest.fixture
def serve(cluster):
    def start(obj, **options):
        server = stack.enter_context(pc.Server(f"shop-{uuid.uuid4().hex}", obj, cluster=cluster, **options))
        wait_until(server.ready.is_set)
        return server

    with contextlib.ExitStack() as stack:
        yield start


@pytest.mark.parametrize("cls", [Shop, TypedShop])
@pytest.mark.parametrize("options", [{}, {"max_concurrency": 1}, {"interceptors": [passive]}], ids=" ".join)
def test_the_call_is_refused(cluster, serve, cls, options):
    shop = cls()
    proxy = cluster.proxy(serve(shop, **options).name)
    for runs, call in enumerate([proxy.order, proxy.order_later, lambda: proxy.stock] * 2, start=1):
        assert proxy.count() == runs - 1  # The open connection lets the next call take the fast path.
        with pytest.raises(pc.NotExecuted, match=REFUSAL):
            call()
    assert shop.runs == 6


def test_a_stock_client_gets_a_timeout_error(serve):
    with Pyro5.api.Proxy(serve(Shop()).uri) as proxy:
        with pytest.raises(TimeoutError) as raised:
            proxy.order()
        assert raised.value.args == (REFUSAL,)
        assert vars(raised.value) == {"_pyroErrorCode": "overloaded", "_pyroUnavailable": True}
        pytest.raises(TimeoutError, proxy.unprintable).match("the member is unavailable")


def test_the_router_tries_another_member(shared_cluster, cluster, serve):
    asked = []

    class FirstRefuses:
        def order(self):
            asked.append(self)
            return no_database() if len(asked) == 1 else "a receipt"

    name, node = serve(FirstRefuses()).name, shared_cluster.addresses[0]
    with pc.Server(name, FirstRefuses(), cluster=cluster), Pyro5.api.Proxy(f"PYRO:{name}@{node}") as proxy:
        assert proxy.order() == "a receipt"
    assert len(set(asked)) == len(asked) == 2


@pytest.mark.parametrize("method", ["order", "order_later"])
def test_a_batch_is_refused_only_at_its_first_call(serve, method):
    with Pyro5.api.Proxy(serve(Shop()).uri) as proxy:
        batch = Pyro5.api.BatchProxy(proxy)
        getattr(batch, method)()
        batch.succeed()
        assert pytest.raises(TimeoutError, batch).value._pyroUnavailable
        assert proxy.count() == 1

        batch = Pyro5.api.BatchProxy(proxy)
        batch.count()
        getattr(batch, method)()
        results = batch()
        assert next(results) == 1
        with pytest.raises(Pyro5.errors.DaemonError, match=REFUSAL) as raised:
            next(results)
        assert vars(raised.value).keys() == {"_pyroTraceback"}


def test_a_one_way_call_is_lost_and_logged(cluster, serve, caplog):
    shop = Shop()
    cluster.proxy(serve(shop).name).tell()
    wait_until(lambda: "tell raised Unavailable" in caplog.text)
    assert "no database" in caplog.text
    assert shop.runs == 1


def test_an_interceptor_can_refuse_before_the_method_runs(cluster, serve):
    shop = Shop()
    proxy = cluster.proxy(serve(shop, interceptors=[no_database]).name)
    pytest.raises(pc.NotExecuted, proxy.succeed).match(REFUSAL)
    assert shop.runs == 0


@contextlib.contextmanager
def too_late(call):
    try:
        yield
    finally:
        no_database()


def test_an_interceptor_cannot_refuse_after_the_method_has_run(cluster, serve):
    proxy = cluster.proxy(serve(Shop(), interceptors=[too_late]).name)
    for call in proxy.succeed, proxy.fail:
        pytest.raises(RuntimeError, call).match("Unavailable after the method had run: no database")
    pytest.raises(pc.NotExecuted, proxy.order)  # The method itself has said that it had no effect.


def test_the_serializer_of_a_result_cannot_refuse(cluster, serve):
    with pytest.raises(Exception, match="no database") as raised:
        cluster.proxy(serve(TypedShop()).name).receipt()
    assert not isinstance(raised.value, pc.NotExecuted)


@pytest.mark.parametrize("method", ["items", "items_later"])
@pytest.mark.parametrize("interceptors", [[], [passive]], ids=["bare", "intercepted"])
def test_it_is_an_ordinary_exception_in_a_stream(cluster, serve, method, interceptors):
    items = getattr(cluster.proxy(serve(Shop(), interceptors=interceptors).name), method)()
    pytest.raises(pc.Unavailable, next, items).match("no database")


@pytest.mark.parametrize(("cls", "runs"), [(KeepingShop, 2), (Shop, 0)])
def test_it_is_an_ordinary_exception_in_a_replicated_object(cluster, serve, cls, runs):
    proxy = cluster.proxy(serve(cls(), replicated=True, interceptors=[passive]).name)
    pytest.raises(pc.Unavailable, proxy.order)
    pytest.raises(pc.Unavailable, proxy.order_later)
    assert proxy.count() == runs


@pytest.mark.parametrize("nested", ["group", "stock proxy", "stream", "replicated"])
def test_it_does_not_refuse_the_outer_call_if_it_escapes_from_a_nested_call(cluster, serve, nested):
    inner = serve(Shop(), replicated=nested == "replicated")

    class Front:
        def plain(self):
            if nested == "stock proxy":
                with Pyro5.api.Proxy(inner.uri) as stock:
                    stock.order()
            elif nested == "stream":
                list(cluster.proxy(inner.name).items())
            else:
                cluster.proxy(inner.name).order()

        async def awaited(self):
            await asyncio.to_thread(self.plain)

    proxy = cluster.proxy(serve(Front()).name)
    for call in proxy.plain, proxy.awaited:
        # asyncio replaces a stock proxy's TimeoutError with a copy that lacks the marks of a refusal.
        with pytest.raises((pc.PyroError, TimeoutError), match="no database") as raised:
            call()
        assert raised.type in (pc.PyroError, TimeoutError)
        assert not hasattr(raised.value, "_pyroUnavailable")


def test_a_refusal_keeps_no_local_variables_alive(cluster, serve):
    variables = weakref.WeakSet()

    class Holder:
        async def order(self):
            variable = Local()
            variables.add(variable)
            no_database()

    proxy = cluster.proxy(serve(Holder()).name)
    for _ in range(3):  # The captured log keeps the first traceback.
        pytest.raises(pc.NotExecuted, proxy.order)
    wait_until(lambda: gc.collect() >= 0 and len(variables) <= 1)


def test_it_counts_as_an_exception_and_not_as_an_overload(cluster, serve):
    server = serve(Shop(), http_port=0)
    pytest.raises(pc.NotExecuted, cluster.proxy(server.name).order)
    with Pyro5.api.Proxy(server.uri) as proxy:
        batch = Pyro5.api.BatchProxy(proxy)
        batch.order()
        pytest.raises(TimeoutError, batch)

    def calls(outcome):
        labels = {"object": server.name, "method": "order", "outcome": outcome}
        return REGISTRY.get_sample_value("pyro_server_calls_total", labels)

    assert (calls("exception"), calls("not_executed")) == (2, 0)


@pytest.mark.long
def test_the_status_reports_a_lone_member_that_keeps_refusing(cluster, serve, shared_cluster):
    name = serve(Shop()).name

    def is_reported():
        pytest.raises(pc.NotExecuted, cluster.proxy(name).order)
        members = shared_cluster.run("ns", "members", name)
        return "failing" in members and "no database" in members

    wait_until(is_reported)
