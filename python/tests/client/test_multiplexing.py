"""``multiplex=True``: the concurrent calls of an asyncio client share a connection, and every rule still holds."""

import asyncio
import contextlib
import os
import random
import threading
import time
import uuid

import pyro_cluster as pc
import pytest
from multiplexed import Site, on_loop, send_no_pings, start, until, wait_for_pings_of_hedges
from Pyro5 import errors
from Pyro5.api import current_context


@pytest.fixture
def site(shared_cluster, monkeypatch):
    send_no_pings(monkeypatch)
    with Site(shared_cluster.address) as site:
        yield site


def count_server_threads():
    return sum(thread.name.startswith("pyro-cluster client") for thread in threading.enumerate())


def call_with_own_context(method, tag):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(current_context, "annotations", {"MINE": str(tag).encode()})
        patch.setattr(current_context, "correlation_id", tag)
        return method()


@pytest.mark.parametrize("method", ["context", "context_async"])
@pytest.mark.parametrize("serializer", ["serpent", "msgpack"])
@on_loop
async def test_overlapping_calls_share_a_connection_and_keep_their_contexts(site, method, serializer):
    service, proxy = site.serve(), site.proxy(serializer=serializer)
    tags = [uuid.uuid4() for _ in range(200)]

    async def call(tag):
        return await call_with_own_context(getattr(proxy, method), tag)

    calls = start(map(call, tags))
    await until(lambda: len(service.held) == len(tags))
    service.release()
    assert await asyncio.gather(*calls) == [[str(tag)] * 2 for tag in tags]
    assert len(set(service.held)) == 1


@on_loop
async def test_the_calls_of_a_with_block_share_the_connection(site):
    service = site.serve()
    async with site.proxy() as proxy:
        calls = start(proxy.hold(n) for n in range(30))
        await until(lambda: len(service.held) == 30)
        service.release()
        assert await asyncio.gather(*calls) == list(range(30))
    assert len(set(service.held)) == 1


@pytest.mark.parametrize("seed", range(3))
@on_loop
async def test_messages_may_be_cut_anywhere(site, seed):
    rng = random.Random(seed)

    def cut(data):
        while data:
            size = rng.choice([1, 7, 39, 40, 41, 500, 30_000])
            yield data[:size]
            data = data[size:]
            time.sleep(0.0001)

    site.serve()
    proxy = site.proxy(site.relay(cut).uri)
    sizes = [rng.choice([0, 1, 300, 20_000, 100_000]) for _ in range(40)]
    results = await asyncio.gather(*map(proxy.text, sizes), *(proxy.port("x" * (size // 2)) for size in sizes))
    assert list(map(len, results[:40])) == sizes
    assert len(set(results[40:])) == 1


@pytest.mark.parametrize(
    ("options", "takes_threads"),
    [
        ({}, False),
        ({"interceptors": [lambda _: contextlib.nullcontext()]}, True),
        ({"max_concurrency": 500}, True),
        ({"cancel_abandoned": True}, True),
    ],
)
@pytest.mark.parametrize("serializer", ["serpent", "json"])
@on_loop
async def test_an_async_method_takes_a_thread_only_if_something_surrounds_it(site, options, takes_threads, serializer):
    service, proxy, before = site.serve(**options), site.proxy(serializer=serializer), count_server_threads()
    calls = start(proxy.hold_async(n) for n in range(200))
    await until(lambda: len(service.held) == 200)
    assert (count_server_threads() - before > 100) == takes_threads
    service.release()
    assert await asyncio.gather(*calls) == list(range(200))
    assert len(set(service.held)) == 1


@on_loop
async def test_a_quick_method_that_begins_to_block_holds_up_no_other_call(site):
    service, proxy = site.serve(), site.proxy()
    for _ in range(200):
        await proxy.hold(waits=False)
    calls = start(proxy.hold(n) for n in range(50))
    await until(lambda: len(service.held) == 50)
    assert {await proxy.port()} == set(service.held)
    service.release()
    assert await asyncio.gather(*calls) == list(range(50))


@on_loop
async def test_a_thread_serves_only_one_client(site):
    service, threads = site.serve(), []
    for proxy in site.proxy(), site.proxy():
        service.proceed.clear()
        service.held.clear()
        calls = start(proxy.thread() for _ in range(10))
        await until(lambda: len(service.held) == 10)
        service.release()
        threads.append(set(await asyncio.gather(*calls)))
        assert len(set(service.held)) == 1
    assert threads[0].isdisjoint(threads[1])


@on_loop
async def test_large_and_one_way_requests_take_plain_connections(site):
    service, proxy = site.serve(), site.proxy()
    shared = await proxy.port()
    assert await proxy.port("x" * 100_000) != shared
    await proxy.tell()
    await until(lambda: service.notes)
    assert service.notes != [shared]
    assert await proxy.port("x" * 60_000) == shared


class Unknown:
    pass


@pytest.mark.parametrize(
    ("argument", "error"),
    [("x" * 30_000, errors.MessageTooLargeError), ("x" * 300_000, errors.MessageTooLargeError), (Unknown(), Exception)],
    ids=["oversized", "large and oversized", "undecodable"],
)
@on_loop
async def test_a_bad_request_fails_only_itself(site, argument, error):
    service, proxy = site.serve(max_request_bytes=20_000), site.proxy()
    (neighbour,) = start([proxy.hold("done")])
    await until(lambda: service.held)
    with pytest.raises(error):
        await proxy.note(argument)
    assert [await proxy.port()] == service.held
    service.release()
    assert await neighbour == "done"
    assert not service.notes


@pytest.mark.parametrize("method", ["spoil_reply", "spoil_reply_async"])
@on_loop
async def test_a_reply_that_cannot_be_built_fails_only_its_call(site, method):
    service, proxy = site.serve(), site.proxy()
    (neighbour,) = start([proxy.hold("done")])
    await until(lambda: service.held)
    with pytest.raises(pc.OutcomeUnknown, match="cannot answer"):
        await getattr(proxy, method)()
    assert not neighbour.done()
    service.release()
    assert await neighbour == "done"


@on_loop
async def test_the_cleanup_of_an_iterator_without_a_step_has_the_context_of_its_call(site):
    service, proxy = site.serve(), site.proxy()
    (call,) = start([proxy.rows()])
    await until(lambda: service.held)
    call.cancel()
    await asyncio.wait([call])
    assert [await proxy.port()] == service.held
    service.release()
    await until(lambda: service.notes)
    assert service.notes == [True]


@on_loop
async def test_a_large_reply_arrives_whole_among_small_ones(site):
    site.serve()
    proxy = site.proxy()
    shared = await proxy.port()
    before, large, after = await asyncio.gather(proxy.port(), proxy.text(20_000_000), proxy.port())
    assert (before, len(large), after) == (shared, 20_000_000, shared)


@on_loop
async def test_the_rest_of_a_large_reply_does_not_pass_for_the_end_of_the_connection(site):
    has_begun, may_go_on = threading.Event(), threading.Event()

    def cut(data):
        if b"xxxx" in data and not has_begun.is_set():
            yield data[:100]
            has_begun.set()
            may_go_on.wait()
            data = data[100:]
        yield data

    site.serve()
    proxy = site.proxy(site.relay(cut).uri)
    shared = await proxy.port()
    (large,) = start([proxy.text(10_000)])
    await until(has_begun.is_set)
    await asyncio.sleep(0.02)
    may_go_on.set()
    time.sleep(0.05)  # noqa: ASYNC251 (the rest arrives, and the loop has not read it at the next call)
    assert await proxy.port() == shared
    assert len(await large) == 10_000


@pytest.mark.parametrize("ending", ["close", "cancellation", "closed client"])
@on_loop
async def test_the_thread_of_a_method_runs_the_steps_and_the_cleanup_of_its_iterator(site, ending):
    service, proxy = site.serve(), site.proxy()
    shared = await proxy.port()
    items = await proxy.items(waits=ending == "cancellation")
    (thread,) = service.notes
    assert tuple(await anext(items)) == (thread, shared)
    if ending == "cancellation":
        (step,) = start([anext(items)])
        await until(lambda: service.held)
        step.cancel()
        await asyncio.wait([step])
        assert await proxy.port() == shared
        service.release()
    else:
        for _ in range(20):
            item, *ports = await asyncio.gather(anext(items), proxy.port(), proxy.port())
            assert (tuple(item), ports) == ((thread, shared), [shared, shared])
        await (items.aclose() if ending == "close" else site.clusters[0].close())
    await until(lambda: service.notes == [thread, thread])


@on_loop
async def test_the_lane_of_a_closed_iterator_takes_another_call_at_once(site):
    service, proxy = site.serve(), site.proxy()
    shared = await proxy.port()
    for _ in range(100):
        items = await proxy.items_async()
        thread, port = await anext(items)
        items.close()
        assert await proxy.port() == port == shared
        await until(lambda: service.notes)
        assert service.notes.pop() == thread


@on_loop
async def test_giving_up_keeps_the_connection_and_cancels_the_method(site):
    service, proxy = site.serve(cancel_abandoned=True), site.proxy()
    kept, given_up = start([proxy.hold_async("kept"), proxy.hold_async()])
    await until(lambda: len(service.held) == 2)
    given_up.cancel()
    await until(lambda: service.notes == ["cancelled"])
    assert {await proxy.port()} == set(service.held)
    service.release()
    assert await kept == "kept"


@on_loop
async def test_a_queued_call_that_is_given_up_never_runs(site):
    service, proxy = site.serve(max_concurrency=1), site.proxy()
    (running,) = start([proxy.hold()])
    await until(lambda: service.held)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(proxy.note("given up"), 0.1)
    with pytest.raises(Exception, match="no attribute|Unknown"):
        await proxy.note(Unknown())  # Its reply shows that the server has read the cancellation.
    service.release()
    await running
    assert [await proxy.note("later")] == service.held
    assert service.notes == ["later"]


@on_loop
async def test_a_late_reply_reaches_no_other_call_even_if_numbers_run_out(site, monkeypatch):
    monkeypatch.setattr("pyro_cluster._client._lanes.MAX_LANES", 5)
    service, proxy = site.serve(), site.proxy()
    (kept,) = start([proxy.hold("kept")])
    await until(lambda: service.held)
    for count in range(2, 5):
        (call,) = start([proxy.hold("given up")])
        await until(lambda count=count: len(service.held) == count)
        call.cancel()
        await asyncio.wait([call])
    later = start(proxy.hold(n) for n in range(3))
    await until(lambda: len(service.held) == 7)
    service.release()
    assert await asyncio.gather(kept, *later) == ["kept", 0, 1, 2]
    assert sorted(map(service.held.count, set(service.held))) == [2, 5]


@on_loop
async def test_after_an_unanswered_ping_new_calls_take_a_new_connection_and_old_ones_wait(site, monkeypatch):
    monkeypatch.undo()
    service, relay = site.serve(), site.relay()
    cluster = site.connect()
    old = start(cluster.proxy(relay.uri).hold(n) for n in range(2))
    await until(lambda: len(service.held) == 2)
    relay.hold_up()

    new_port = None
    while new_port is None:
        with contextlib.suppress(pc.OutcomeUnknown, pc.NotExecuted):
            new_port = await cluster.proxy(relay.uri, timeout=0.3).port()
    assert service.held[0] == service.held[1] != new_port
    service.release()
    relay.resume()
    assert await asyncio.gather(*old) == [0, 1]


@on_loop
async def test_a_client_that_was_held_up_keeps_its_connection(site, monkeypatch):
    monkeypatch.undo()
    service, proxy = site.serve(), site.proxy()
    calls = start(proxy.hold(n) for n in range(2))
    await until(lambda: len(service.held) == 2)
    for _ in range(3):
        time.sleep(0.8)  # noqa: ASYNC251 (this blocks the loop for longer than a ping may take)
        await asyncio.sleep(0)
    assert {await proxy.port()} == set(service.held)
    service.release()
    assert await asyncio.gather(*calls) == [0, 1]


@on_loop
async def test_a_broken_connection_gives_each_call_its_true_outcome(site):
    service, relay = site.serve(), site.relay()
    proxy = site.proxy(relay.uri)
    plain, read = start([proxy.hold(), proxy.read()])
    await until(lambda: len(service.held) == 2)
    assert len(set(service.held)) == 1

    relay.end_connections()
    time.sleep(0.05)  # noqa: ASYNC251 (the loop must not notice the end before the next call)
    assert await proxy.note("unsent") not in service.held[:2]
    with pytest.raises(pc.OutcomeUnknown):
        await plain
    service.release()
    assert await read == id(service)
    assert service.notes == ["unsent"]


@on_loop
async def test_a_draining_server_answers_its_calls_and_iterators_while_new_calls_go_elsewhere(site):
    stopping, proxy = site.serve(), site.proxy()
    calls = start(method(n) for n in range(10) for method in (proxy.hold, proxy.hold_async))
    items = await proxy.items()
    await until(lambda: len(stopping.held) == 20)
    successor = site.serve()
    (closing,) = start([asyncio.to_thread(site.servers[0].close)])

    until_refused = time.monotonic() + 2.5
    while time.monotonic() < until_refused or not successor.notes:
        await asyncio.gather(*(proxy.note(n) for n in range(5)))
        await asyncio.sleep(0.01)
    _, port = await anext(items)
    assert set(stopping.held) == {port}
    items.close()
    stopping.release()
    assert await asyncio.gather(*calls) == [n for n in range(10) for _ in range(2)]
    await closing


@on_loop
async def test_pushback_finds_the_free_member(site):
    services, proxy = [site.serve(max_concurrency=limit) for limit in (2, 18)], site.proxy()
    calls = start(proxy.hold(n) for n in range(20))
    await until(lambda: [len(service.held) for service in services] == [2, 18])
    for service in services:
        assert len(set(service.held)) == 1
        service.release()
    assert await asyncio.gather(*calls) == list(range(20))


@on_loop
async def test_the_loser_of_a_hedge_leaves_the_connection_open(site, monkeypatch):
    wait_for_pings_of_hedges(monkeypatch)
    slow, cluster = site.serve(weight=1000), site.connect()
    quick, ports = site.serve(), set()
    quick.release()
    while len(slow.held) < 2:
        assert await cluster.proxy(site.name, hedge_after=0.02).read() == id(quick)
        ports.update(slow.held)
    assert len(ports) == 1


@on_loop
async def test_a_cancelled_call_gets_a_stub_in_place_of_its_reply(site):
    service, sizes = site.serve(), []
    proxy = site.proxy(site.relay(lambda data: sizes.append(len(data)) or [data]).uri)
    kept, cancelled = start([proxy.hold_sized(3), proxy.hold_sized(1_000_000)])
    await until(lambda: len(service.held) == 2)
    cancelled.cancel()
    await asyncio.wait([cancelled])
    await proxy.port()  # The server has read the cancellation when it answers this.
    service.release()
    assert await kept == "xxx"
    assert await asyncio.gather(*(proxy.hold_sized(n) for n in range(5))) == ["x" * n for n in range(5)]
    assert sum(sizes) < 100_000


@pytest.mark.parametrize("multiplex", [False, True])
@on_loop
async def test_a_call_ends_at_its_timeout_while_its_reply_keeps_arriving(site, multiplex):
    site.serve()
    cluster = site.connect(multiplex=multiplex)
    await cluster.proxy(site.name).port()
    call = asyncio.ensure_future(cluster.proxy(site.name, timeout=0.3).text(10_000_000))
    while not call.done():
        time.sleep(0.02)  # noqa: ASYNC251 - each turn of this busy loop reads a small part of the reply
        await asyncio.sleep(0)
    assert isinstance(call.exception(), pc.OutcomeUnknown)


@on_loop
async def test_a_key_keeps_its_member(site):
    services, proxy = [site.serve(), site.serve()], site.proxy()
    ports = await asyncio.gather(*(pc.by_key(proxy, "ann").note(n) for n in range(50)))
    assert sorted(len(service.notes) for service in services) == [0, 50]
    assert len(set(ports)) == 1


@on_loop
async def test_closing_the_client_ends_its_calls(site):
    service, proxy = site.serve(cancel_abandoned=True), site.proxy()
    calls = start(proxy.hold_async() for _ in range(5))
    await until(lambda: len(service.held) == 5)
    await site.clusters[0].close()
    results = await asyncio.gather(*calls, return_exceptions=True)
    assert {type(result) for result in results} == {pc.OutcomeUnknown}
    await until(lambda: service.notes == ["cancelled"] * 5)
    assert len(set(service.held)) == 1


@pytest.mark.unix
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@on_loop
async def test_a_forked_child_leaves_the_connection_to_its_parent(site):
    service, proxy = site.serve(), site.proxy()
    items = await proxy.items()
    _, shared = await anext(items)

    def in_child():
        items.close()
        asyncio.run(proxy.note("child"))

    if (child := os.fork()) == 0:
        try:
            thread = threading.Thread(target=in_child)
            thread.start()
            thread.join()
        finally:
            os._exit(0)
    await asyncio.to_thread(os.waitpid, child, 0)
    assert service.notes[1:] == ["child"]
    assert (await anext(items))[1] == await proxy.port() == shared
    items.close()


@on_loop
async def test_the_router_keeps_plain_connections(site):
    service = site.serve()
    proxy = site.proxy(f"PYRO:{site.name}@{site.address.split(',')[0]}")
    calls = start(proxy.hold(n) for n in range(5))
    await until(lambda: len(service.held) == 5)
    service.release()
    assert await asyncio.gather(*calls) == list(range(5))
    assert len(set(service.held)) == 5


def test_the_option_must_be_a_bool():
    with pytest.raises(TypeError, match="multiplex must be True or False"):
        pc.aio.connect("127.0.0.1:1", lazy=True, multiplex="no")
