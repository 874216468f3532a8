"""Slow members, nodes and executors."""

import asyncio
import random
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _balancer, _connect, _core, _named_group
from pyro_cluster._services import _subscribe
from things import BOUND, Repeatable, Thing, daemon_of, freeze, group_of
from waiting import wait_until


def test_a_waiter_that_cannot_finish_is_refused(connect, shared_cluster, monkeypatch):
    with (
        daemon_of(thing := Thing()) as uri,
        connect(shared_cluster.address, timeout=BOUND, max_connections=1) as cluster,
        ThreadPoolExecutor(2) as pool,
    ):
        proxy = cluster.proxy(uri, Thing)
        pool.submit(proxy.hold)
        assert thing.entered.wait(BOUND)
        late = pool.submit(proxy.change)
        wait_until(lambda: proxy._group.slots._waiting)
        thing_takes = BOUND / 2
        proxy._group.slots.admission.observe("change", thing_takes, time.monotonic())
        later = SimpleNamespace(monotonic=lambda: time.monotonic() + thing_takes)
        monkeypatch.setattr("pyro_cluster._client._slots.time", later)
        thing.proceed.set()
        assert isinstance(late.exception(), pc.NotExecuted)
        assert proxy.change() == 1


def test_an_event_that_cannot_finish_is_refused(connect, shared_cluster, monkeypatch):
    entered, proceed, clock = threading.Event(), threading.Event(), [0]

    async def slow(self, *_):
        entered.set()
        while not (proceed.is_set() or self._slots._waiting):
            await self._client.runtime.sleep(0.01)
        clock[0] += BOUND * 0.6
        proceed.set()

    later = SimpleNamespace(monotonic=lambda: time.monotonic() + clock[0])
    monkeypatch.setattr("pyro_cluster._client._slots.time", later)
    monkeypatch.setattr("pyro_cluster._services._publish.time", later)
    monkeypatch.setattr("pyro_cluster._services._publish._MAX_IN_FLIGHT", 1)
    monkeypatch.setattr("pyro_cluster._services._publish.Publisher._submit", slow)
    with ThreadPoolExecutor(1) as pool, connect(shared_cluster.address, timeout=BOUND) as cluster:
        pool.submit(cluster.broadcast, "slow", 1)
        assert entered.wait(BOUND)
        with pytest.raises(pc.NotExecuted):
            cluster.broadcast("slow", 2)


def test_slow_members_collect_no_calls(cluster, shared_cluster):
    with daemon_of(Thing()) as uri:
        proxy = cluster.proxy(group_of(shared_cluster, uri, uri.replace("@", "2@"), uri.replace("@", "3@")))
        proxy.echo(1)
    members, rng = proxy._group.members, random.Random(1)
    for load, member in enumerate(members):
        member.calls, member.ejected, member.fallback = set(range(load)), False, False
    assert {_balancer.pick(members, None, False, rng, "work", False) for _ in range(100)} == {members[0]}


def test_a_cancellation_is_a_failure(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            proxy = cluster.proxy(group_of(shared_cluster, uri))
            call = asyncio.create_task(proxy.hold())
            assert await asyncio.to_thread(thing.entered.wait, BOUND)
            call.cancel()
            await asyncio.wait([call])
            assert proxy._group.members[0].failures._rate > 0

    with daemon_of(thing := Thing()) as uri:
        asyncio.run(main())


def test_impatient_callers_leave_a_frozen_server(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            proxy = cluster.proxy(uri)
            deadline = time.monotonic() + BOUND / 2
            while not proxy._group.members[0].ejected:
                assert time.monotonic() < deadline
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(proxy.echo(1), 0.1)

    with daemon_of(thing := Thing()) as uri:
        thing._pyroDaemon.validateHandshake = lambda *_: thing.hold()
        asyncio.run(main())


def test_a_large_request_fails_over(cluster, shared_cluster):
    class Echo:
        @pc.idempotent
        def echo(self, value): ...

    with daemon_of(thing := Thing()) as frozen, daemon_of(Thing()) as other:
        proxy = cluster.proxy(group_of(shared_cluster, frozen, other), Echo, serializer="marshal", timeout=BOUND / 2)
        freeze(thing, proxy)
        proxy._group.policy.preferred = Pyro5.api.URI(frozen).location
        data = random.Random(1).randbytes(16 << 20)
        assert hash(proxy.echo(data)) == hash(data)


def test_concurrent_calls_wait_for_the_new_list(cluster, monkeypatch):
    for name, value in {"_MAX_POLLS": 0, "_REFRESH_TIMEOUT": BOUND}.items():
        monkeypatch.setattr(_named_group, name, value)
    with daemon_of(Thing()) as old, daemon_of(thing := Thing()) as new, ThreadPoolExecutor(8) as pool:
        cluster.register("switched", old)
        proxy = cluster.proxy("switched")
        proxy.change()
        cluster.register("switched", new)
        proxy._group._checked -= BOUND
        list(pool.map(lambda _: proxy.change(), range(8)))
        assert len(thing.runs) == 8


def test_a_lock_with_the_timeout_of_its_client(cluster, monkeypatch):
    async def unanswered(self, *_, **__):
        self.timeout = 0.01
        await self.runtime.sleep(0.02)
        raise pc.OutcomeUnknown("timed out")

    monkeypatch.setattr(_core.Client, "write", unanswered)
    assert cluster.lock("unanswered").acquire(timeout=0.01) is False


def test_a_method_of_only_some_members(cluster, shared_cluster, monkeypatch):
    monkeypatch.setattr(_connect, "CONNECT_TIMEOUT", BOUND)

    @Pyro5.api.expose
    class Newer(Thing):
        def refund(self):
            return True

    with daemon_of(Thing()) as old, daemon_of(Newer()) as new:
        proxy = cluster.proxy(group_of(shared_cluster, old, new))
        assert all(proxy.refund() for _ in range(15))
        with pytest.raises(AttributeError):
            proxy.typo()


@pytest.mark.skipif(sys.platform != "linux", reason="needs Linux for the address 127.0.0.2")
def test_each_address_of_a_registered_host_is_a_member(cluster, shared_cluster, monkeypatch):
    real, hosts = socket.getaddrinfo, {"localhost": ["127.0.0.2", "127.0.0.1"]}
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *a, **k: [x for ip in hosts.get(host, [host]) for x in real(ip, *a, **k)]
    )
    with daemon_of(Thing()) as uri:
        proxy = cluster.proxy(group_of(shared_cluster, uri.replace("127.0.0.1", "localhost")))
        wait_until(lambda: proxy.echo(1) and len(proxy._group.members) == 2)


def test_asyncio_needs_no_default_executor(shared_cluster):
    async def main():
        await asyncio.get_running_loop().shutdown_default_executor()
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            return await cluster.proxy(uri.replace("127.0.0.1", "localhost")).echo(1)

    with daemon_of(Thing()) as uri:
        assert asyncio.run(main()) == 1


def test_a_poll_outlives_the_timeout_of_get(cluster, monkeypatch):
    answer, polls = threading.Event(), []

    async def poll(self, *_):
        polls.append(deadline := time.monotonic() + BOUND)
        while not answer.is_set() and time.monotonic() < deadline:
            await self.client.runtime.sleep(0.01)
        self.items.append("late")

    monkeypatch.setattr(_subscribe.Live, "_poll", poll)
    with cluster.subscribe("slow") as events:
        with pytest.raises(TimeoutError):
            events.get(0)
        answer.set()
        assert (events.get(BOUND), len(polls)) == ("late", 1)


def test_the_steps_of_a_broadcast_share_its_timeout(cluster, monkeypatch):
    timeouts = []

    async def lost(self, *_, timeout=None, **__):
        timeouts.append(timeout or self.timeout)
        await self.runtime.sleep(0.02)
        raise pc.OutcomeUnknown("timed out")

    monkeypatch.setattr(_core.Client, "read", lost)
    monkeypatch.setattr(_core.Client, "write", lost)
    with pytest.raises(pc.OutcomeUnknown):
        cluster.broadcast("slow", 1)
    assert timeouts[1] < timeouts[0] - 0.01


def test_an_event_that_nobody_takes_is_released(cluster, request, monkeypatch):
    topic, real, left = f"unwanted-{request.node.callspec.id}", _subscribe.Durable._poll, threading.Event()

    async def late(self, *_):
        while not left.is_set():
            await self.client.runtime.sleep(0.01)
        await real(self, BOUND / 4, BOUND)
        fetched.extend(self.items)

    fetched = []
    cluster.create_topic(topic)
    monkeypatch.setattr(_subscribe.Durable, "_poll", late)
    with cluster.subscribe(topic, durable="workers", ack_wait=3600, max_attempts=1) as idle:
        cluster.publish(topic, "job")
        with pytest.raises(TimeoutError):
            idle.get(0)
        left.set()
        wait_until(lambda: fetched)
        with cluster.subscribe(topic, durable="workers") as other:
            assert other.get(BOUND).data == "job"
        assert not idle._source.items


def test_a_call_leaves_the_old_address_of_a_host(cluster, shared_cluster, monkeypatch):
    with daemon_of(thing := Thing()) as moved, daemon_of(other := Thing()) as uri:
        moved = moved.replace("127.0.0.1", "localhost")
        proxy = cluster.proxy(group_of(shared_cluster, moved, uri), Repeatable, timeout=BOUND / 2)
        freeze(thing, proxy)
        del thing._pyroDaemon.validateHandshake  # probes pass
        # Another spelling stands in for another address.
        monkeypatch.setattr("pyro_cluster._io._dns._addresses_of", lambda _: ["127.1"])
        proxy._group.policy.preferred = Pyro5.api.URI(moved).location
        assert proxy.change() == len(other.runs) == 1


def test_a_probe_allows_for_a_slow_handshake(cluster, monkeypatch):
    deadlines = []

    async def probe(deadline):
        deadlines.append(deadline)

    with daemon_of(thing := Thing()) as uri:
        thing._pyroDaemon.validateHandshake = lambda *_: time.sleep(0.3)
        proxy = cluster.proxy(uri)
        proxy.echo(1)
        (member,) = proxy._group.members
        member._probe, member._next_probe, started = probe, 0, time.monotonic()
        monkeypatch.setattr(proxy._group.policy, "note_result", lambda *_: member.probe())  # on the client's event loop
        proxy.echo(1)
        wait_until(lambda: deadlines)
        assert deadlines[0] >= started + 0.6
