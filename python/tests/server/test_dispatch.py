"""What a server does around each call: the protocol, contexts, limits and the log."""

import asyncio
import contextlib
import contextvars
import math
import queue
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import Pyro5.api
import Pyro5.errors
import Pyro5.protocol
import pyro_cluster as pc
import pytest
from Pyro5.api import current_context
from pyro_cluster._codec._codes import code_of
from pyro_cluster._server._caller import ONEWAY_CALLER
from pyro_cluster._server._capacity import MAX_ABANDONED, Capacity, Overloaded, Stalled
from pyro_cluster._server._context import Identity
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._server._runner import Runner

USER = contextvars.ContextVar("user", default=None)


class Service:
    def __init__(self):
        self.seen, self.release, self.arrived = queue.Queue(), threading.Event(), 0

    def echo(self, value):
        return value

    def fail(self):
        raise ValueError("no stock")

    def reject(self, item):
        raise ValueError(f"no such item: {item}") from KeyError(item)

    def unpack(self, blob):
        return blob.info, blob.deserialized()

    def log_in(self, user):
        before = USER.get()
        USER.set(user)
        return before

    def items(self):
        token = USER.set("ann")
        yield 1
        yield USER.get()
        USER.reset(token)

    def annotations(self):
        return {key: bytes(value).decode() for key, value in current_context.annotations.items()}

    async def meet(self):
        self.arrived += 1
        while self.arrived < 2:
            await asyncio.sleep(0.001)
        current_context.response_annotations = {"BACK": current_context.annotations["USER"]}
        return self.annotations()

    async def fan_out(self, user):
        async def helper():
            await self.meet()
            return self.annotations()["USER"]

        current_context.annotations = {"USER": user.encode()}
        return [await asyncio.wait_for(helper(), 60), *await asyncio.gather(helper())]

    def feed(self):
        try:
            yield 1
        finally:
            self.seen.put("cleanup")
            self.release.wait(120)

    async def where(self):
        return id(asyncio.get_running_loop()), pc.current_call().time_left

    @Pyro5.api.oneway
    def block(self):
        self.seen.put(self.annotations())
        self.release.wait(60)


@pytest.fixture
def service():
    service = Service()
    yield service
    service.release.set()


@pytest.fixture
def listen(service):
    """Start a daemon, and return a function that connects stock proxies to it."""

    def listen(max_concurrency=None, interceptors=(), **options):
        runner = stack.enter_context(contextlib.closing(Runner()))
        dispatcher = Dispatcher(
            "it",
            Interface.of(Service),
            lambda op: runner.run(op, service),
            None,
            Capacity(max_concurrency),
            interceptors=interceptors,
        )
        daemon = Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b"", **options)
        stack.callback(daemon.close)
        daemon.start()

        def dial(name="it", handshake="hello"):
            proxy = stack.enter_context(Pyro5.api.Proxy(f"PYRO:{name}@127.0.0.1:{daemon.port}"))
            stack.callback(proxy._pyroClaimOwnership)
            proxy._pyroTimeout, proxy._pyroHandshake = 60, handshake
            proxy._pyroBind()
            return proxy

        dial.daemon, dial.capacity = daemon, dispatcher.capacity
        return dial

    with contextlib.ExitStack() as stack:
        stack.callback(current_context.from_global, current_context.to_global())
        current_context.annotations = {}
        yield listen


@pytest.mark.parametrize("serializer", ["serpent", "json", "msgpack"])
def test_batch_ends_at_its_first_exception(listen, monkeypatch, serializer):
    monkeypatch.setattr(Pyro5.config, "SERIALIZER", serializer)
    batch = Pyro5.api.BatchProxy(listen()())
    batch.echo(1)
    batch.fail()
    results = batch()
    assert next(results) == 1
    with pytest.raises(ValueError, match="no stock"):
        next(results)


def test_blobs_and_the_daemon_object(listen):
    dial = listen()
    assert dial("Pyro.Daemon").registered() == ["Pyro.Daemon", "it"]
    assert dial("Pyro.Daemon").get_metadata("it")["oneway"] == {"block"}
    with pytest.raises(Pyro5.errors.CommunicationError, match="unknown object"):
        dial("other")
    assert dial().unpack(Pyro5.api.SerializedBlob("label", [1, 2])) == ("label", [1, 2])


def test_each_call_has_a_fresh_context(listen):
    proxy = listen()()
    assert [proxy.log_in("ann"), proxy.log_in("joe")] == [None, None]
    assert list(proxy.items()) == [1, "ann"]
    with pytest.raises(RuntimeError, match="only in a method"):
        pc.current_call()


def test_methods_see_no_hop_by_hop_annotations(listen, service):
    proxy = listen()()
    current_context.annotations = {"PCSQ": bytes(32), "PCDL": b"zzzz", "PCID": bytes(8), "USER": b"ann"}
    proxy.block()
    assert proxy.annotations() == service.seen.get(timeout=60) == {"USER": "ann"}


def test_overlapping_async_calls_have_their_own_annotations(listen):
    def call(user):
        current_context.annotations = {"USER": user.encode()}
        return dial().meet()["USER"], bytes(current_context.response_annotations["BACK"])

    dial = listen()
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(call, ["ann", "joe"])) == [("ann", b"ann"), ("joe", b"joe")]


def test_exceptions_are_logged_at_a_bounded_rate(listen, caplog, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._dispatch._LOG_INTERVAL", 3600)
    proxy = listen()()
    for _ in range(3):
        with pytest.raises(ValueError, match="no stock") as raised:
            proxy.fail()
    assert "in fail" in "".join(raised.value._pyroTraceback)
    assert caplog.text.count("it.fail raised ValueError") == caplog.text.count("in fail") == 1


def test_a_caller_cannot_forge_a_line_of_the_log(listen, caplog):
    with pytest.raises(ValueError, match="no such item"):
        listen()().reject("a\nERROR forged\r\x1b[31m")
    assert "\nValueError: no such item: a\n    ERROR forged\\r\\x1b[31m\n" in caplog.text
    assert "\n\nThe above exception was the direct cause of the following exception:\n\nTraceback" in caplog.text


@pytest.mark.parametrize("compression", [False, True])
def test_size_limits(listen, monkeypatch, compression):
    monkeypatch.setattr(Pyro5.config, "COMPRESSION", compression)
    dial, large = listen(max_request_bytes=1000, validate={"node": True}.get), "x" * 70_000
    with pytest.raises(Pyro5.errors.CommunicationError, match="65536"):
        dial(handshake=large)
    with pytest.raises(Pyro5.errors.MessageTooLargeError):
        dial().echo(large)
    assert dial().echo(large[:900]) == large[:900]
    assert dial(handshake="node").echo(large) == large


def test_a_request_above_the_limit_of_pyro_is_refused(listen, monkeypatch):
    proxy = listen()()
    message = Pyro5.protocol.SendingMessage(Pyro5.protocol.MSG_INVOKE, 0, 1, 1, b"x" * 70_000)
    assert proxy.echo(1) == 1
    monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", 10_000)  # only now, since it binds this client too
    proxy._pyroConnection.send(message.data)
    assert "PCNX" in Pyro5.protocol.recv_stub(proxy._pyroConnection).annotations
    assert proxy.echo(2) == 2


def test_a_handshake_that_is_too_large_is_not_retried(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=20) as cluster, pc.Server("greeted", Service(), cluster=cluster):
        proxy = cluster.proxy("greeted", handshake="x" * 70_000)
        with pytest.raises(pc.NotExecuted, match="no server admits this client.*the server takes 65536"):
            proxy.echo(1)


def test_a_new_connection_replaces_the_idlest_but_not_that_of_a_node(listen, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._daemon._MIN_IDLE", 0)
    dial = listen(max_connections=3, validate={"node": True}.get)
    node, oldest, *others = dial(handshake="node"), dial(), dial(), dial()
    assert [proxy.echo(1) for proxy in (node, *others)] == [1, 1, 1]
    with pytest.raises(Pyro5.errors.ConnectionClosedError):
        oldest.echo(1)


def test_a_call_that_gets_no_slot_in_time_is_refused(listen, service):
    proxy = listen(max_concurrency=1)()
    proxy.block()
    service.seen.get(timeout=60)
    current_context.annotations = {"PCDL": (20).to_bytes(4, "big")}
    with pytest.raises(TimeoutError) as raised:
        proxy.echo(1)
    assert code_of(raised.value) == "overloaded"
    assert "PCNX" in current_context.response_annotations
    current_context.annotations = {}
    service.release.set()
    assert proxy.echo(1) == 1


def test_connections_in_use_are_not_replaced(listen, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._daemon._MIN_IDLE", 3600)
    monkeypatch.setattr("pyro_cluster._server._daemon._REFUSAL_TIMEOUT", 60)
    dial = listen(max_connections=1, validate={"node": True}.get)
    first = dial()
    with pytest.raises(Pyro5.errors.CommunicationError, match="connections are in use"):
        dial()
    assert dial(handshake="node").echo(1) == first.echo(1) == 1


def test_tasks_share_the_annotations_of_their_call(listen):
    dial = listen()
    with ThreadPoolExecutor(2) as pool:
        assert list(pool.map(lambda user: dial().fan_out(user), ["ann", "joe"])) == [["ann"] * 2, ["joe"] * 2]


def test_close_finalizes_generators(listen, service):
    dial = listen()
    next(items := dial().feed())
    items.proxy = None  # the client never closes the stream
    service.release.set()
    dial.daemon.close()
    assert service.seen.get_nowait() == "cleanup"


def test_slow_cleanup_of_a_generator_blocks_no_client(listen, service, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 0.1)
    dial = listen()
    with dial() as proxy:
        next(items := proxy.feed())
    assert service.seen.get(timeout=60) == "cleanup"
    assert dial().echo(1) == 1
    items.close()


def test_shutdown_refuses_waiting_calls(listen, service):
    def call(annotations):
        current_context.annotations = annotations
        with pytest.raises(Pyro5.errors.ConnectionClosedError):
            dial().echo(1)
        return current_context.response_annotations

    dial = listen(max_concurrency=1)
    dial().block()
    service.seen.get(timeout=60)
    with ThreadPoolExecutor(2) as pool:
        retryable, stock = pool.submit(call, {"PCDL": b"zzzz"}), pool.submit(call, {})
        while len(dial.capacity._queue) < 2 and not stock.done():
            time.sleep(0.01)
        dial.daemon.drain(0)
        assert "PCNX" in retryable.result()
        assert len(dial.capacity._queue) == 1
        dial.daemon.close()
        stock.result()
        assert not dial.capacity._queue


def acquire(capacity, method, deadline, caller=ONEWAY_CALLER):
    call = pc.CallInfo(Identity(None), 0, deadline, b"")
    call._member = method
    capacity.acquire(call, caller)
    return call


def test_a_stalled_queue_leaves_time_for_another_member():
    capacity = Capacity(1)
    caller = mock.Mock(is_lost=lambda: False)
    with mock.patch("pyro_cluster._server._capacity.time") as clock:
        clock.monotonic = lambda: max((call.args[1] for call in caller.wait.call_args_list), default=0)
        acquire(capacity, "hang", math.inf)
        with pytest.raises(Stalled):
            acquire(capacity, "other", 100, caller)
        assert clock.monotonic() == 50
    assert caller.wait.call_count < 10


def test_a_call_returns_to_the_only_member_after_a_stall(listen, service, cluster, monkeypatch):
    def stalled(message):
        service.release.set()
        return Stalled(message)

    monkeypatch.setattr("pyro_cluster._server._capacity._STALLED_WAIT", 0.005)
    monkeypatch.setattr("pyro_cluster._server._capacity.Stalled", stalled)
    dial = listen(max_concurrency=1)
    dial().block()
    service.seen.get(timeout=60)
    assert cluster.proxy(f"PYRO:it@127.0.0.1:{dial.daemon.port}", timeout=100).echo(1) == 1


def test_a_waiting_call_is_dropped_when_its_client_hangs_up(listen, service):
    dial = listen(max_concurrency=1)
    dial().block()
    service.seen.get(timeout=60)
    impatient = dial()
    impatient._pyroTimeout = 0.05
    with pytest.raises(Pyro5.errors.TimeoutError):
        impatient.meet()
    while not dial.capacity._queue and len(dial.daemon._connections) > 1:
        time.sleep(0.01)
    service.arrived = 2
    service.release.set()
    assert dial().echo(1) == 1
    assert service.arrived == 2


def test_abandoned_calls_do_not_pile_up():
    capacity, past, future = Capacity(None), time.monotonic() - 1, time.monotonic() + 3600
    abandoned = [acquire(capacity, "hang", past) for _ in range(MAX_ABANDONED)]
    with pytest.raises(Overloaded):
        acquire(capacity, "hang", future)
    acquire(capacity, "hang", math.inf)
    acquire(capacity, "other", future)
    capacity.release(abandoned[0])
    acquire(capacity, "hang", future)


def test_an_arrival_does_not_look_at_every_running_call():
    class CountedDeadline(float):
        comparisons = 0

        def __lt__(self, other):
            CountedDeadline.comparisons += 1
            return float(self) < float(other)

    capacity, future = Capacity(None), time.monotonic() + 3600
    for _ in range(1000):
        acquire(capacity, "wait", CountedDeadline(future))
    CountedDeadline.comparisons = 0
    capacity.release(acquire(capacity, "wait", CountedDeadline(future)))
    assert CountedDeadline.comparisons < 50


def test_aio_server_runs_methods_on_its_loop_with_the_deadline(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=60) as cluster:
            async with pc.aio.Server("dispatch.aio", Service(), cluster=cluster, drain_timeout=0):
                loop, time_left = await cluster.proxy("dispatch.aio").where()
            assert loop == id(asyncio.get_running_loop())
            assert 0 < time_left <= 60

    asyncio.run(main())
