"""A with block keeps its connection. ``peer`` returns the port of that."""

import asyncio
import contextlib
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _connect, _retries
from things import BOUND, Repeatable, Thing, daemon_of, freeze, group_of
from waiting import wait_until


def set_keepalive_timeout(monkeypatch, seconds):
    for module in _connect, _retries:
        monkeypatch.setattr(module, "KEEPALIVE_TIMEOUT", seconds)


@pytest.fixture
def block(cluster, shared_cluster):
    """A block on a group of two, the member that has its session, and the other."""
    things = Thing(), Thing()
    with contextlib.ExitStack() as stack:
        name = group_of(shared_cluster, *(stack.enter_context(daemon_of(thing)) for thing in things))
        proxy = stack.enter_context(cluster.proxy(name, Repeatable))
        proxy.change()
        yield proxy, *sorted(things, key=lambda thing: not thing.runs)


def test_calls_and_iterators_take_turns(cluster):
    with daemon_of(thing := Thing()) as uri, ThreadPoolExecutor(8) as pool:
        with cluster.proxy(uri, Thing) as proxy:
            (port,) = set(pool.map(lambda _: proxy.peer(), range(32)))
            assert [proxy.peer() for _ in proxy.count(2)] == [port, port]
            dropped, kept = proxy.count(2), proxy.count(2)
            held = pool.submit(proxy.hold)
            assert thing.entered.wait(BOUND)
            dropped.close()
            thing.proceed.set()
            assert (held.result(), proxy.peer()) == ("held", port)
        assert list(kept) == [0, 1]
        wait_until(lambda: not thing._pyroDaemon.streaming_responses)


def test_calls_overlap_at_a_server_without_sessions(cluster):
    thing, both = Thing(), threading.Barrier(2)
    thing.echo = Pyro5.api.expose(lambda timeout: both.wait(timeout))
    with daemon_of(thing) as uri, cluster.proxy(uri) as proxy, ThreadPoolExecutor(2) as pool:
        thing._pyroDaemon.annotations = lambda: {"PCNS": b""}
        assert set(pool.map(proxy.echo, [BOUND, BOUND])) == {0, 1}


def test_a_block_outlasts_the_membership_of_its_server(cluster):
    with daemon_of(Thing()) as old, daemon_of(Thing()) as new:
        cluster.register("outlasted", old)
        with cluster.proxy("outlasted") as proxy:
            port = proxy.peer()
            cluster.register("outlasted", new)
            wait_until(lambda: str(proxy._group.members[0].uri) == new)
            assert proxy.peer() == port


@pytest.mark.parametrize("trust", [0, BOUND], ids=["ping", "call"])
@pytest.mark.long
def test_a_block_waits_for_a_busy_server(block, monkeypatch, trust):
    proxy, own, other = block
    set_keepalive_timeout(monkeypatch, BOUND)
    monkeypatch.setattr("pyro_cluster._client._connection.TRUST_IDLE", trust)
    freeze(own, proxy)
    threading.Timer(1.3, own.proceed.set).start()
    assert (proxy.change(), other.runs) == (2, [])


def test_a_block_leaves_a_silent_server(block, monkeypatch, caplog):
    proxy, own, other = block
    set_keepalive_timeout(monkeypatch, 0)
    freeze(own, proxy)
    assert proxy.change() == len(other.runs) == 1
    assert "has lost its connection" in caplog.text


def test_a_block_reports_a_broken_connection(cluster, caplog):
    with daemon_of(thing := Thing()) as uri, cluster.proxy(uri) as proxy:
        thing.drops.append(True)
        with pytest.raises(pc.OutcomeUnknown):
            proxy.change()
        assert proxy.peer() == proxy.peer()
    assert caplog.text.count("has lost its connection") == 1


def test_overlapping_blocks_that_are_left_elsewhere(cluster):
    def enter():
        with contextlib.ExitStack() as stack:
            return stack.enter_context(shared), stack.pop_all()

    with daemon_of(Thing()) as uri:
        shared = cluster.proxy(uri)
        own, stack = enter()
        sessions = []
        for _ in range(10):
            previous, (own, stack) = stack, enter()
            port = own.peer()
            sessions.append(own._blocks.session())
            previous.close()
            enter()[1].close()
            assert own.peer() == port
        assert all(session.ended for session in sessions[:-3])
        stack.close()
        assert all(session.ended for session in sessions)


def test_an_exit_stack_ends_its_own_block_in_any_context(shared_cluster):
    def dependency():
        with contextlib.ExitStack() as stack:
            yield stack.enter_context(shared)._blocks.session()

    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        shared, requests = cluster.proxy("unused"), [dependency() for _ in range(3)]
        sessions = [contextvars.copy_context().run(next, request) for request in requests]
        requests[1].close()
        assert [session.ended for session in sessions] == [False, True, False]


def test_an_async_exit_stack_ends_its_own_block(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            shared, stacks, sessions = cluster.proxy("unused"), [contextlib.AsyncExitStack() for _ in range(3)], []
            for stack in stacks:
                own = await stack.enter_async_context(shared)
                sessions.append(own._blocks.session())
            await stacks[1].aclose()
            assert [session.ended for session in sessions] == [False, True, False]

    asyncio.run(main())
