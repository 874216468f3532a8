"""How many calls a client with ``multiplex=True`` has in flight, and how many a server takes."""

import asyncio
import contextlib
import math
import threading

import Pyro5.api
import pyro_cluster as pc
import pytest
from multiplexed import Service, Site, on_loop, send_no_pings, start, until, wait_for_pings_of_hedges
from pyro_cluster._client._slots import Slots
from pyro_cluster._io._blocking import BlockingRuntime
from pyro_cluster._io._runtime import run
from pyro_cluster.testing import LocalCluster
from waiting import WAIT_TIMEOUT


@pytest.fixture
def site(shared_cluster, monkeypatch):
    send_no_pings(monkeypatch)
    with Site(shared_cluster.address) as site:
        yield site


async def assert_holds_exactly(count, *services):
    await until(lambda: sum(len(service.held) for service in services) >= count)
    await asyncio.sleep(0.3)
    assert sum(len(service.held) for service in services) == count


@pytest.mark.parametrize(
    ("options", "members", "limit"), [({}, 1, 1024), ({}, 2, 2048), ({"max_connections": 5}, 1, 5)]
)
@on_loop
async def test_the_limit_of_calls_in_flight(site, options, members, limit):
    services = [site.serve() for _ in range(members)]
    proxy = site.connect(**options).proxy(site.name)
    calls = start(proxy.hold_async(n) for n in range(limit + 50))
    await assert_holds_exactly(limit, *services)
    for service in services:
        assert len(set(service.held)) == 1
        service.release()
    assert await asyncio.gather(*calls) == list(range(limit + 50))


@on_loop
async def test_large_requests_keep_the_limit_of_plain_connections(site):
    service, proxy, large = site.serve(), site.proxy(), "x" * 70_000
    shared = await proxy.port()
    calls = start(proxy.hold(large) for _ in range(80))
    await assert_holds_exactly(64, service)
    assert await proxy.port() == shared
    service.release()
    assert await asyncio.gather(*calls) == [large] * 80


@Pyro5.api.expose
class Stock(Service):
    def hold(self, value):
        return super().hold(value)

    def read(self):
        return super().read()


def join_stock_member(site, nodes):
    stock = Stock()
    daemon = site.enter_context(Pyro5.api.Daemon("127.0.0.1"))
    threading.Thread(target=daemon.requestLoop, daemon=True).start()
    site.callback(daemon.shutdown)
    site.callback(stock.release)
    uri = str(daemon.register(stock))
    nodes.run("ns", "join", site.name, uri)
    site.callback(nodes.run, "ns", "leave", site.name, uri)
    return stock


@on_loop
async def test_hedges_of_multiplexed_calls_keep_the_limit_of_plain_connections(site, shared_cluster, monkeypatch):
    wait_for_pings_of_hedges(monkeypatch)
    ours, stock = site.serve(), join_stock_member(site, shared_cluster)
    proxy = site.connect().proxy(site.name, Service, hedge_after=0.05)
    calls = start(proxy.read() for _ in range(70))
    await until(lambda: len(ours.held) >= 70 - 16)
    await asyncio.sleep(0.5)
    assert 0 < len(stock.held) <= 16
    assert len(set(ours.held)) == 1
    ours.release()
    stock.release()
    await asyncio.gather(*calls)


@on_loop
async def test_a_hedge_that_gets_no_plain_connection_goes_to_a_member_that_multiplexes(
    site, shared_cluster, monkeypatch
):
    wait_for_pings_of_hedges(monkeypatch)
    ours, stock = [site.serve(), site.serve()], join_stock_member(site, shared_cluster)
    cluster = site.connect()
    calls = []
    while len(stock.held) < 16:  # It then looks less busy than the others, but can take no further call.
        calls += start(cluster.proxy(site.name).hold(n) for n in range(80))
        await assert_holds_exactly(len(calls), *ours, stock)

    calls += start([cluster.proxy(site.name, Service, hedge_after=0.05).read()])
    await assert_holds_exactly(len(calls) + 1, *ours, stock)
    for service in *ours, stock:
        service.release()
    await asyncio.gather(*calls)
    assert [len(set(service.held)) for service in ours] == [1, 1]


@pytest.mark.parametrize(("multiplex", "size"), [(True, 1), (True, 70_000), (False, 1)])
@on_loop
async def test_the_calls_at_a_draining_server_take_no_slots_from_its_successor(site, multiplex, size):
    stopping, proxy = site.serve(drain_timeout=2 * WAIT_TIMEOUT), site.connect(multiplex=multiplex).proxy(site.name)
    value = "x" * size
    calls = start(proxy.hold(value) for _ in range(64))
    await until(lambda: len(stopping.held) == 64)
    successor = site.serve()
    (closing,) = start([asyncio.to_thread(site.servers[0].close)])
    while len(await site.clusters[0].members(site.name)) > 1:
        await asyncio.sleep(0.05)
    await asyncio.sleep(0.3)  # The proxy hears of it a little later.
    await site.clusters[0].proxy(site.name, timeout=20).note(value)
    assert successor.notes == [value]
    stopping.release()
    assert await asyncio.gather(*calls) == [value] * 64
    await closing


@on_loop
async def test_calls_of_a_missing_method_open_no_connections(site):
    site.serve()
    relay = site.relay()
    proxy = site.proxy(relay.uri)
    await proxy.port()
    results = await asyncio.gather(*(proxy.missing() for _ in range(50)), return_exceptions=True)
    assert {type(result) for result in results} == {AttributeError}
    assert relay.count_connections() < 10  # A slow call causes a probe.


@on_loop
async def test_a_stock_member_gets_16_calls_and_the_others_go_to_a_member_that_multiplexes(site, shared_cluster):
    ours, stock, proxy = site.serve(), join_stock_member(site, shared_cluster), site.proxy()
    calls = start(proxy.hold(n) for n in range(200))
    await assert_holds_exactly(200, ours, stock)
    assert 0 < len(stock.held) == len(set(stock.held)) <= 16
    assert len(set(ours.held)) == 1
    ours.release()
    stock.release()
    assert await asyncio.gather(*calls) == list(range(200))


@on_loop
async def test_running_calls_and_open_iterators_count_as_connections_of_the_server(site):
    service, cluster = site.serve(max_connections=10), site.connect()
    proxy = cluster.proxy(site.name)
    iterators = [await proxy.items() for _ in range(4)]
    calls = start(proxy.hold_async(n) for n in range(20))
    await until(lambda: len(service.held) >= 5)  # A health check may have a connection too.
    outcome = None
    while not (isinstance(outcome, pc.NotExecuted) and "no free workers" in str(outcome)):
        (outcome,) = await asyncio.gather(cluster.proxy(site.name, timeout=0.5).port(), return_exceptions=True)
        assert len(service.held) <= 6
    for items in iterators:
        items.close()
    await until(lambda: len(service.held) > 6)
    assert len(service.held) <= 10
    service.release()
    assert await asyncio.gather(*calls) == list(range(20))
    assert len(set(service.held[:5])) == 1


def test_the_budgets_follow_the_recent_calls_in_flight_and_not_the_limit(monkeypatch):
    slots = Slots(BlockingRuntime(), 16)
    slots.grow_at_once(16, lambda: 3072)
    assert slots.count_recent_calls() == 16
    for ticket in range(300):
        assert run(slots.admit(ticket, "method", math.inf))
    for ticket in range(260):
        slots.release(ticket)
    assert slots.count_recent_calls() == 300  # The calls of a dead member all need their tokens, one after another.
    monkeypatch.setattr("pyro_cluster._client._slots.KEEP_EXTRA", -1)
    assert slots.count_recent_calls() == 40


@pytest.mark.parametrize(("options", "is_advised"), [({}, True), ({"max_concurrency": 100}, False)])
@on_loop
async def test_the_warning_of_long_waits_names_the_option_where_it_helps(
    site, caplog, monkeypatch, options, is_advised
):
    monkeypatch.setattr("pyro_cluster._client._group._LONG_WAIT", 0.0)
    service, proxy = site.serve(**options), site.connect(multiplex=False).proxy(site.name)
    service.release()
    await proxy.port()
    with contextlib.suppress(pc.NotExecuted):
        await asyncio.gather(*(proxy.hold() for _ in range(40)))
    (warning,) = [message for message in caplog.messages if "max_connections" in message]
    assert ("multiplex=True" in warning) == is_advised


@pytest.mark.long
def test_running_calls_outlast_the_closing_of_the_cluster(tmp_path):
    config, secrets, secret = tmp_path / "node.yaml", tmp_path / "secrets", "joe:" + "j" * 16
    config.write_text("log-level: info")
    secrets.write_text(secret)

    @on_loop
    async def close_cluster(site):
        service = site.serve(acl=True, cluster=site.enter_context(pc.connect(nodes.address, secret=secret)))
        proxy = site.connect(secret=secret).proxy(site.name)
        calls = start(proxy.hold(n) for n in range(5))
        await until(lambda: len(service.held) == 5)
        config.write_text(f"secret-file: {secrets}")
        nodes.kill(0)
        nodes.start(0)
        while set(await asyncio.gather(*(proxy.caller() for _ in range(5)))) != {"joe"}:
            await asyncio.sleep(0.05)
        service.release()
        assert await asyncio.gather(*calls) == list(range(5))
        assert len(set(service.held)) == 1

    with LocalCluster(1, ["--config", str(config)]) as nodes, Site(nodes.address) as site:
        close_cluster(site)
