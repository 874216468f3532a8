"""The option max_concurrency_of."""

import asyncio
import contextlib
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from model_site import Model, ModelSite
from multiplexed import until
from prometheus_client import REGISTRY
from waiting import WAIT_TIMEOUT, wait_until


@pytest.fixture
def site(shared_cluster):
    with ModelSite(shared_cluster.address) as site:
        yield site


@pytest.fixture
def pool(site):
    pool = ThreadPoolExecutor(32)
    yield pool
    pool.shutdown(wait=False)


@pytest.mark.parametrize(
    ("option", "error", "message"),
    [
        ({"genrate": 1}, ValueError, "names 'genrate', which Model does not expose: choose from chat, generate"),
        ({"_hold": 1}, ValueError, "does not expose"),
        ({"chat": 1, ("generate", "chat"): 2}, ValueError, "'chat' more than once"),
        ({"chat": 0}, ValueError, r"max_concurrency_of\['chat'\] is 0"),
        ({"chat": 1.5}, ValueError, "want an integer"),
        ({"chat": True}, ValueError, "want an integer"),
        ({(): 1}, ValueError, "want the name of a method"),
        ({Model.chat: 1}, TypeError, "want the name of a method"),
        (["chat"], TypeError, "want a dict"),
    ],
)
@pytest.mark.parametrize("cls", [pc.Server, pc.aio.Server])
def test_a_wrong_option_is_refused_at_the_start(cls, option, error, message):
    with pytest.raises(error, match=message):
        cls("model", Model(), max_concurrency_of=option)


def test_a_replicated_object_refuses_the_option():
    with pytest.raises(ValueError, match="max_concurrency_of is for groups"):
        pc.Server("model", Model(), replicated=True, max_concurrency_of={"chat": 1})


def test_listed_methods_run_beside_a_busy_one(site, pool):
    model = site.serve(max_concurrency=1, max_concurrency_of={("stats", "version"): None, "generate": 1})
    proxy = site.proxy()
    pool.submit(proxy.predict, holds=True)
    wait_until(lambda: model.events)
    for _ in range(3):
        assert (proxy.stats(), proxy.version, len(list(proxy.generate()))) == ("busy", 2, 2)
    unlisted = pool.submit(proxy.chat)
    site.await_queued("chat")
    model.proceed.set()
    assert list(unlisted.result())


def test_a_listed_method_does_not_take_the_place_of_the_others(site, pool):
    model = site.serve(max_concurrency=1, max_concurrency_of={"predict": 1})
    proxy = site.proxy()
    for _ in range(2):
        pool.submit(proxy.predict, holds=True)
    site.await_queued("predict")
    assert proxy.stats() == "busy"
    assert len(wait_until(lambda: model.events)) == 1


def fail(stream):
    with pytest.raises(RuntimeError, match="out of memory"):
        list(stream)


@pytest.mark.parametrize(("then", "end"), [("end", list), ("raise", fail), ("end", lambda stream: stream.close())])
def test_a_stream_keeps_the_shared_place_until_it_ends(site, pool, then, end):
    site.serve(max_concurrency_of={("generate", "chat"): 1})
    proxy = site.proxy()
    for _ in range(3):
        stream = proxy.generate(then)
        waiting = pool.submit(proxy.chat)
        site.await_queued("chat")
        end(stream)
        assert list(waiting.result())


def test_a_place_is_freed_only_once(site, pool):
    site.serve(max_concurrency_of={"generate": 1})
    stock = site.stock()
    stream = stock.generate()
    stream_id = stream.streamId
    list(stream)
    for _ in range(2):
        stock._pyroInvoke("close_stream", [stream_id], {}, objectId="Pyro.Daemon")
    proxy = site.proxy()
    with contextlib.closing(proxy.generate()):
        pool.submit(proxy.generate)
        site.await_queued("generate")


def test_a_stream_that_is_closed_during_a_step_keeps_its_place_until_the_step_ends(site, pool):
    model = site.serve(max_concurrency_of={"generate": 1})
    proxy = site.proxy()
    stream = proxy.generate("hold")
    reading = pool.submit(list, stream)
    wait_until(lambda: model.events)
    site.stock()._pyroInvoke("close_stream", [stream._items._id], {}, objectId="Pyro.Daemon")
    waiting = pool.submit(proxy.generate)
    site.await_queued("generate")
    model.proceed.set()
    assert len(list(waiting.result())) == 2
    assert "item stream terminated" in str(reading.exception())


def test_a_cancelled_async_stream_keeps_its_place_during_its_cleanup(site, pool, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._runner._CLEANUP_WAIT", WAIT_TIMEOUT)
    model = site.serve(max_concurrency_of={("generate_async", "chat"): 1})
    proxy = site.proxy()
    stream = proxy.generate_async()
    pool.submit(list, stream)
    wait_until(lambda: "stepping" in model.events)
    stream.close()
    wait_until(lambda: "cleaning up" in model.events)
    waiting = pool.submit(proxy.chat)
    site.await_queued("chat")
    model.proceed.set()
    assert list(waiting.result())


def test_a_typed_stream_cleans_up_before_it_frees_its_place_after_a_wrong_item(site):
    @pc.typed
    class Typed:
        def numbers(self) -> Iterator[int]:
            try:
                yield threading.Lock()
            finally:
                ended_before_cleanup.append(REGISTRY.get_sample_value("pyro_server_calls_total", failures))

    ended_before_cleanup = []
    failures = {"object": site.name, "method": "numbers", "outcome": "exception"}
    with pc.Server(site.name, Typed(), cluster=site.address, max_concurrency_of={"numbers": 1}):
        with pytest.raises(pc.PyroError, match="cannot return its item"):
            list(site.proxy().numbers())
        assert ended_before_cleanup == [0]


def test_a_stock_reader_that_hangs_up_keeps_the_place_while_its_stream_lingers(site, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 0.2)
    site.serve(max_concurrency_of={"generate": 1})
    stock = site.stock()
    stream = stock.generate()
    hung_up = time.monotonic()
    stock._pyroRelease()
    assert len(list(site.proxy().generate())) == 2
    assert time.monotonic() - hung_up >= 0.2
    stream.proxy = None


@pytest.mark.parametrize("is_router", [False, True])
def test_the_stream_of_a_go_client_that_hangs_up_lingers_only_if_that_is_a_router(site, monkeypatch, is_router):
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 10 * WAIT_TIMEOUT)
    site.serve(max_concurrency_of={"generate": 1})
    client = site.stock()
    with monkeypatch.context() as patch:
        handshake = {"PCAB": b"\0", "PCFW": b"client"} if is_router else {"PCAB": b"\0"}
        patch.setattr(Pyro5.api.current_context, "annotations", handshake)
        client._pyroBind()
    stream = client.generate()
    client._pyroRelease()
    if is_router:
        client._pyroReconnect(tries=1)
        assert len(list(stream)) == 2
    assert len(list(site.proxy().generate())) == 2
    stream.proxy = None


def test_a_crowd_of_streams_goes_on_and_ends_after_a_pause(site):
    site.serve(max_concurrency_of={"generate": 300})
    proxy = site.enter_context(pc.connect(site.address, timeout=WAIT_TIMEOUT, max_connections=400)).proxy(site.name)
    streams = [proxy.generate() for _ in range(300)]
    time.sleep(0.3)
    assert len(list(streams[-1])) == 2
    for stream in streams:
        stream.close()
    wait_until(lambda: not site.gauge("open_streams", "generate"))


def test_a_stream_whose_caller_has_left_before_its_opening_does_not_linger(site, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 10 * WAIT_TIMEOUT)
    model = site.serve(max_concurrency_of={"chat": 1})
    stock = site.stock()
    stock._pyroBind()
    stock._pyroTimeout = 0.05
    with pytest.raises(Pyro5.errors.TimeoutError):
        stock.chat(holds=True)
    wait_until(lambda: model.events)
    model.proceed.set()
    assert list(site.proxy().chat())


def test_a_call_that_opens_no_stream_frees_its_place_at_once(site, monkeypatch):
    @contextlib.contextmanager
    def refuse_some(call):
        if call.args == ("refuse",):
            raise PermissionError("refused")
        yield

    model = site.serve(max_concurrency_of={("generate", "notify"): 1}, interceptors=[refuse_some])
    stock = site.stock()
    stock.notify()
    wait_until(lambda: model.events)
    batch = Pyro5.api.BatchProxy(stock)
    batch.generate(), batch.generate()
    with pytest.raises(TypeError, match="generator"):
        list(batch())
    with pytest.raises(PermissionError):
        stock.generate("refuse")
    with pytest.raises(TypeError, match="positional argument"):
        stock.generate(1, 2)
    with monkeypatch.context() as patch, pytest.raises(Pyro5.errors.ProtocolError, match="does(n't| not) allow"):
        patch.setattr(Pyro5.config, "ITER_STREAMING", False)
        site.proxy().generate()
    assert len(list(stock.generate())) == 2


def test_pushback_sends_a_stream_to_the_member_with_a_free_place(site):
    small, large = site.serve(max_concurrency_of={"generate": 1}), site.serve(max_concurrency_of={"generate": 7})
    streams = [site.proxy().generate() for _ in range(8)]  # Separate clients know nothing of each other's streams.
    members = [next(stream) for stream in streams]
    assert (members.count(id(small)), members.count(id(large))) == (1, 7)


def test_a_call_that_would_miss_its_deadline_does_not_run(site):
    site.serve(max_concurrency_of={"generate": 1})
    with contextlib.closing(site.proxy().generate()):
        with pytest.raises(pc.NotExecuted) as refused:
            site.proxy(timeout=2).generate()
        assert refused.value.code in ("overloaded", "timeout")
        assert site.gauge("open_streams", "generate") == 1


def test_a_drain_hands_waiting_calls_back_and_lets_streams_finish(site, pool):
    first = site.serve(max_concurrency_of={"generate": 1}, drain_timeout=WAIT_TIMEOUT)
    proxy = site.proxy()
    stream = proxy.generate()
    waiting = pool.submit(proxy.generate)
    site.await_queued("generate")
    second = site.serve()
    closing = pool.submit(site.servers[0].close)
    assert list(waiting.result()) == [id(second)] * 2
    assert list(stream) == [id(first)] * 2
    closing.result()


def test_a_call_that_waits_does_not_hold_up_its_multiplexed_connection(site):
    async def call():
        async with await pc.aio.connect(site.address, multiplex=True, timeout=WAIT_TIMEOUT) as cluster:
            proxy = cluster.proxy(site.name)
            stream = await proxy.generate()
            waiting = asyncio.gather(proxy.predict_async(), proxy.predict_async())
            await until(lambda: site.gauge("queued_calls", "predict_async") == 2)
            assert await proxy.stats() == "busy"
            await stream.aclose()
            assert await waiting == ["a cat"] * 2

    site.serve(max_concurrency_of={("generate", "predict_async"): 1})
    asyncio.run(call())


def test_an_exempt_async_method_frees_its_own_place_on_a_multiplexed_connection(site):
    async def call():
        async with await pc.aio.connect(site.address, multiplex=True, timeout=WAIT_TIMEOUT) as cluster:
            proxy = cluster.proxy(site.name)
            holding = asyncio.ensure_future(proxy.predict(holds=True))
            await until(lambda: model.events)
            assert await asyncio.gather(*(proxy.predict_async() for _ in range(5))) == ["a cat"] * 5
            assert site.gauge("running_calls", "predict_async") == 0
            model.proceed.set()
            await holding

    model = site.serve(max_concurrency=1, max_concurrency_of={"predict_async": None})
    asyncio.run(call())
