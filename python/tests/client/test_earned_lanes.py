"""Which calls an asyncio client multiplexes by default. simulation/test_extra_slots.py has the rules about time."""

import asyncio
import collections

import Pyro5.api
import pyro_cluster as pc
import pytest
from multiplexed import Site, on_loop, send_no_pings, start, until
from waiting import WAIT_TIMEOUT


@pytest.fixture
def site(shared_cluster, monkeypatch):
    send_no_pings(monkeypatch)
    monkeypatch.setattr("pyro_cluster._client._slots._GROWTH_INTERVAL", 0.005)
    monkeypatch.setattr("pyro_cluster._client._slots._SMALL_STEP", 16)
    with Site(shared_cluster.address) as site:
        yield site


def serve(site, **options):
    return site.serve(drain_timeout=0, **options)


def connect(site, **options):
    site.clusters.append(pc.aio.connect(site.address, lazy=True, timeout=WAIT_TIMEOUT, **options))
    return site.clusters[-1].proxy(site.name)


async def second_round(service, call, count, limit=64):
    """Start calls, answer the first ``limit`` of them, and return the calls and the ports of those that run next."""
    calls = start(call() for _ in range(count))
    await until(lambda: len(service.held) >= limit)
    assert len(set(service.held)) == len(service.held) == limit
    service.answer_held()
    await until(lambda: sum(each.done() for each in calls) >= limit and len(service.held) >= 2 * limit)
    await asyncio.sleep(0.05)
    return calls, service.held[limit:]


async def finish(calls, *services):
    for service in services:
        service.release()
    return await asyncio.gather(*calls)


@on_loop
async def test_only_the_calls_that_would_wait_share_a_connection(site):
    service, proxy = serve(site), connect(site)
    calls, _ = await second_round(service, lambda: proxy.hold_async(1), 64 + 100)
    await until(lambda: len(service.held) == 64 + 100)
    (shared, lanes), (_, most_on_another) = collections.Counter(service.held[64:]).most_common(2)
    assert 100 - 64 <= lanes <= 64
    assert most_on_another == 1
    assert await finish(calls, service) == [1] * 164

    service.held.clear()
    await asyncio.gather(*(proxy.hold_async() for _ in range(64)))
    assert shared not in service.held


@pytest.mark.parametrize(
    ("server", "client", "arguments"),
    [
        pytest.param({}, {"multiplex": False}, {}, id="turned off"),
        pytest.param({}, {"max_connections": 64}, {}, id="limit of the client"),
        pytest.param({"max_connections": 500}, {}, {}, id="limit of the server"),
        pytest.param({"cancel_abandoned": True}, {}, {}, id="needs a thread"),
        pytest.param({}, {}, {"reply_size": 70_000}, id="large replies"),
        pytest.param({}, {}, {"padding": "x" * 70_000}, id="large requests"),
    ],
)
@on_loop
async def test_calls_that_earn_no_slots(site, server, client, arguments):
    service, proxy = serve(site, **server), connect(site, **client)
    calls, ports = await second_round(service, lambda: proxy.hold_sized(**arguments), 140)
    assert len(ports) == len(set(ports)) == 64
    await finish(calls, service)


@on_loop
async def test_a_large_request_exchanges_its_extra_slot_for_a_plain_one(site):
    service, proxy = serve(site), connect(site)
    calls, _ = await second_round(service, proxy.hold_sized, 140)
    await until(lambda: len(service.held) == 140)
    calls += start(proxy.hold_sized(padding="x" * 70_000) for _ in range(70))
    service.answer_held()
    await until(lambda: len(service.held) >= 140 + 64)
    await asyncio.sleep(0.05)
    assert len(service.held) == 140 + 64
    await finish(calls, service)


@on_loop
async def test_no_slots_are_earned_while_a_member_cannot_multiplex_without_threads(site):
    services, proxy = [serve(site), serve(site, cancel_abandoned=True)], connect(site)
    calls = start(proxy.hold_async() for _ in range(270))
    for held in 128, 256:
        await until(lambda held=held: sum(len(service.held) for service in services) >= held)
        await asyncio.sleep(0.05)
        assert sum(len(service.held) for service in services) == held
        for service in services:
            service.answer_held()
    await finish(calls, *services)


@on_loop
async def test_extra_calls_leave_half_of_the_connections_of_a_server(site, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._daemon.MAX_CONNECTIONS", 160)
    service, proxy = serve(site, max_connections=160), connect(site)
    calls, _ = await second_round(service, lambda: proxy.hold_async(1), 200)
    await until(lambda: len(service.held) > 64 + 70)
    await asyncio.sleep(0.05)
    assert len(service.held) <= 64 + 80
    assert await finish(calls, service) == [1] * 200


@on_loop
async def test_a_lane_evicts_no_idle_connection(site, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._daemon._MIN_IDLE", 0.0)
    service, cluster = serve(site, max_connections=10), site.connect()
    with Pyro5.api.Proxy(site.servers[0].uri) as stock:
        own_port = stock.port()
        await cluster.proxy(site.name).port()
        # The connection of a health check may evict an idle one.
        monkeypatch.setattr("pyro_cluster._server._daemon.Daemon._serve", lambda _, sock, peer: sock.close())
        calls = start(cluster.proxy(site.name).hold_async() for _ in range(12))
        await until(lambda: len(service.held) >= 8)
        await asyncio.sleep(0.05)
        await finish(calls, service)
        assert stock.port() == own_port
