"""A hang-up reaches the server, and with cancel_abandoned it stops the work that nobody waits for."""

import asyncio
import contextlib
import os
import queue
import select
import signal
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from Pyro5 import protocol
from pyro_cluster._codec._wire import encode
from pyro_cluster._server._connection import Connection
from pyro_cluster._settings._config import find_program
from pyro_cluster.testing import LocalCluster

LONG = 60


class Backend:
    def __init__(self):
        self.events = queue.Queue()
        self.is_back = threading.Event()

    async def _hang(self):
        self.events.put("waiting")
        try:
            while not self.is_back.is_set():
                await asyncio.sleep(0.01)
        except asyncio.CancelledError:
            self.events.put("cancelled")
            raise
        self.events.put("finished")
        return "price"

    async def fetch(self):
        return await self._hang()

    @Pyro5.api.oneway
    async def notify(self):
        await self._hang()

    async def clean_up_slowly(self):
        try:
            await asyncio.Event().wait()
        finally:
            await self._hang()

    async def follow(self):
        yield await self._hang()

    def time_left(self):
        return pc.current_call().time_left


def events(served, count):
    return [served.events.get(timeout=LONG) for _ in range(count)]


def abandon(served, call):
    """Let call(timeout) give up while its method hangs, and return its error, if it has one.

    On a busy machine a short timeout can pass before the method begins, so it is tried again with longer ones.
    """
    for timeout in 0.5, 2, 8, 30:
        error = None
        try:
            call(timeout)
        except (pc.NotExecuted, pc.OutcomeUnknown) as raised:
            error = raised
        with contextlib.suppress(queue.Empty):
            assert served.events.get(timeout=LONG) == "waiting"
            return error
    pytest.fail("the method never began")


@pytest.fixture
def serve(shared_cluster, request):
    with contextlib.ExitStack() as stack:

        def start(obj, **options):
            name = f"cancellation.{request.node.name}.{type(obj).__name__}"
            server = stack.enter_context(pc.Server(name, obj, cluster=shared_cluster.address, **options))
            if isinstance(obj, Backend):
                stack.callback(obj.is_back.set)
            return server

        yield start


@pytest.mark.long
def test_hung_calls_do_not_disable_a_method(cluster, serve):
    served = Backend()
    server = serve(served, cancel_abandoned=True, max_abandoned=2)
    for _ in range(3):
        error = abandon(served, lambda timeout: cluster.proxy(server.name, timeout=timeout).fetch())
        assert isinstance(error, pc.OutcomeUnknown)
        assert events(served, 1) == ["cancelled"]
    served.is_back.set()
    assert cluster.proxy(server.name).fetch() == "price"


@pytest.mark.parametrize("routed", [False, True])
@pytest.mark.long
def test_a_hang_up_cancels_a_call_without_a_deadline(shared_cluster, serve, routed):
    served = Backend()
    server = serve(served, cancel_abandoned=True)
    with Pyro5.api.Proxy(f"PYRO:{server.name}@{shared_cluster.addresses[0]}" if routed else server.uri) as stock:
        stock._pyroBind()
        stock._pyroTimeout = 3
        with pytest.raises(Pyro5.errors.TimeoutError):
            stock.fetch()
    assert events(served, 2) == ["waiting", "cancelled"]


def test_a_cancelled_task_cancels_a_method_on_the_applications_loop(shared_cluster):
    served = Backend()

    async def main():
        async with (
            await pc.aio.connect(shared_cluster.address, timeout=10 * LONG) as cluster,
            pc.aio.Server("cancellation.aio", served, cluster=cluster, cancel_abandoned=True),
        ):
            call = asyncio.ensure_future(cluster.proxy("cancellation.aio").fetch())
            assert await asyncio.to_thread(events, served, 1) == ["waiting"]
            call.cancel()
            assert await asyncio.to_thread(events, served, 1) == ["cancelled"]

    asyncio.run(main())


def test_a_cancelled_method_keeps_its_worker_until_it_has_cleaned_up(shared_cluster, serve):
    served = Backend()
    server = serve(served, cancel_abandoned=True, max_concurrency=1)
    with pc.connect(shared_cluster.address, timeout=LONG) as cluster:
        error = abandon(served, lambda timeout: cluster.proxy(server.name, timeout=timeout).clean_up_slowly())
        assert isinstance(error, pc.OutcomeUnknown)
        with pytest.raises((pc.NotExecuted, pc.OutcomeUnknown)):
            cluster.proxy(server.name, timeout=0.5).time_left()
        served.is_back.set()
        assert events(served, 1) == ["finished"]


@pytest.mark.parametrize(("method", "options"), [("fetch", {}), ("notify", {"cancel_abandoned": True})])
def test_other_calls_run_to_their_end(shared_cluster, serve, method, options):
    served = Backend()
    server = serve(served, **options)
    with pc.connect(shared_cluster.address, timeout=LONG) as cluster:
        abandon(served, lambda timeout: getattr(cluster.proxy(server.name, timeout=timeout), method)())
    time.sleep(0.3)
    served.is_back.set()
    assert events(served, 1) == ["finished"]


class Counter:
    backend = None  # on the class, so that it is no part of the state

    def __init__(self):
        self.count = 0

    async def add(self):
        await self.backend.fetch()
        self.count += 1

    @pc.read_only
    async def get(self):
        return self.count


class Replicated:
    backend = None  # on the class, so that it is no part of the state

    def ping(self):
        pass

    async def write(self):
        await self.backend.fetch()

    @pc.read_only
    async def read(self):
        await self.backend.fetch()


def test_a_write_of_a_replicated_object_runs_to_its_end(shared_cluster, serve, monkeypatch):
    backend = Backend()
    monkeypatch.setattr(Counter, "backend", backend)
    server = serve(Counter(), cancel_abandoned=True, replicated=True)
    with pc.connect(shared_cluster.address, timeout=LONG) as cluster:
        assert cluster.proxy(server.name).get() == 0
        error = abandon(backend, lambda timeout: cluster.proxy(server.name, timeout=timeout).add())
        time.sleep(0.5)  # in which a wrong cancellation would come
        backend.is_back.set()
        assert isinstance(error, pc.OutcomeUnknown)
        assert events(backend, 1) == ["finished"]
        assert cluster.proxy(server.name).get() == 1


@pytest.mark.faults
@pytest.mark.parametrize(("method", "end"), [("read", "cancelled"), ("write", "finished")])
def test_a_replica_that_loses_its_leader_cancels_only_a_read(method, end, monkeypatch):
    backend = Backend()
    monkeypatch.setattr(Replicated, "backend", backend)
    with (
        LocalCluster(nodes=1) as nodes,
        pc.connect(nodes.address, timeout=LONG) as cluster,
        pc.Server("replica", Replicated(), cluster=cluster, replicated=True, cancel_abandoned=True),
        ThreadPoolExecutor(1) as pool,
    ):
        assert cluster.proxy("replica").ping() is None
        pool.submit(getattr(cluster.proxy("replica"), method))
        assert events(backend, 1) == ["waiting"]
        nodes.kill(0)
        if end == "finished":
            time.sleep(1)  # in which a wrong cancellation would come
            backend.is_back.set()
        assert events(backend, 1) == [end]
        backend.is_back.set()  # the client repeats its call
        nodes.start(0)


class Front:
    def __init__(self, cluster, backend):
        self._cluster, self._backend = cluster, backend
        self.outcomes = queue.Queue()

    def nested(self):
        return self._cluster.proxy(self._backend).time_left()

    async def nested_async(self):
        return self.nested()

    async def nested_in_thread(self):
        return await asyncio.to_thread(self.nested)

    def nested_in_own_loop(self):
        return asyncio.run(self.nested_async())

    def read_nested(self):
        return list(self._cluster.proxy(self._backend).follow())

    def nested_too_late(self):
        time.sleep(pc.current_call().time_left + 0.01)
        with self._cluster.lock(self._backend):
            try:
                self.outcomes.put(self.nested())
            except pc.NotExecuted as error:
                self.outcomes.put(error.code)

    async def leave_task(self):
        async def later():
            await asyncio.sleep(0.5)
            self.outcomes.put(await asyncio.to_thread(self.nested))

        self._task = asyncio.create_task(later())


@pytest.mark.parametrize("cancels", [True, False])
@pytest.mark.long
def test_nested_calls_get_the_remaining_time(shared_cluster, serve, cancels):
    with pc.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
        served = Front(cluster, serve(Backend()).name)
        name = serve(served, cancel_abandoned=cancels).name
        front = cluster.proxy(name, timeout=LONG)
        assert (front.nested() <= LONG + 1) == cancels
        assert (front.nested_async() <= LONG + 1) == cancels
        assert (front.nested_in_thread() <= LONG + 1) == cancels
        assert (front.nested_in_own_loop() <= LONG + 1) == cancels

        front.leave_task()
        assert served.outcomes.get(timeout=LONG) > LONG + 1

        with contextlib.suppress(pc.OutcomeUnknown):
            cluster.proxy(name, timeout=3).nested_too_late()
        assert (served.outcomes.get(timeout=LONG) == "timeout") == cancels


class Shop:
    """Begins a nested call in a task, and returns or waits for it."""

    def __init__(self, backend, send):
        self._backend, self._send = backend, send
        self.task = None

    async def order(self):
        self.task = asyncio.create_task(self._send())
        assert await asyncio.to_thread(events, self._backend, 1) == ["waiting"]

    async def order_and_wait(self):
        await asyncio.gather(self._send())

    async def own_call(self):
        return await self._send()


class Mailer(Backend):
    async def send(self):
        await self.fetch()
        return self.time_left()


def test_a_task_that_is_left_behind_keeps_its_own_timeout(shared_cluster, serve):
    mailer = Mailer()
    name = serve(mailer, cancel_abandoned=True).name

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
            shop = Shop(mailer, cluster.proxy(name).send)
            async with pc.aio.Server(f"{name}.shop", shop, cluster=cluster, cancel_abandoned=True) as server:
                await cluster.proxy(server.name, timeout=LONG).order()
                mailer.is_back.set()
                assert await shop.task > LONG + 1
                assert await cluster.proxy(server.name, timeout=LONG).own_call() <= LONG + 1

    asyncio.run(main())


def test_a_task_that_the_method_awaits_is_cancelled_at_the_next_server(shared_cluster, serve):
    mailer = Mailer()
    name = serve(mailer, cancel_abandoned=True).name

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
            shop = Shop(mailer, cluster.proxy(name).send)
            async with pc.aio.Server(f"{name}.shop", shop, cluster=cluster, cancel_abandoned=True) as server:
                call = asyncio.ensure_future(cluster.proxy(server.name).order_and_wait())
                assert await asyncio.to_thread(events, mailer, 1) == ["waiting"]
                call.cancel()
                assert await asyncio.to_thread(events, mailer, 1) == ["cancelled"]

    asyncio.run(main())


@pytest.mark.long
def test_a_nested_iterator_ends_at_the_outer_deadline(shared_cluster, serve):
    backend = Backend()
    with pc.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
        front = serve(Front(cluster, serve(backend).name), cancel_abandoned=True)
        with pytest.raises(pc.OutcomeUnknown):
            cluster.proxy(front.name, timeout=5).read_nested()
        assert events(backend, 2) == ["waiting", "cancelled"]


def test_the_option_is_a_boolean():
    with pytest.raises(TypeError, match="cancel_abandoned"):
        pc.Server("cancellation.bad", Backend(), cancel_abandoned="no")


@pytest.fixture(params=["plain", "tls"])
def sockets(request, tmp_path):
    """The client's and the server's end of a connection."""
    near, far = socket.socketpair()
    if request.param == "tls":
        for args in (["init", "pki"], ["issue", "pki", "app", "--for", "server", "--host", "127.0.0.1"]):
            subprocess.run([find_program(), "tls", *args], cwd=tmp_path, check=True, capture_output=True)
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(tmp_path / "pki/app.pem", tmp_path / "pki/app.key")
        client = ssl.create_default_context(cafile=tmp_path / "pki/ca.pem")
        with ThreadPoolExecutor(1) as pool:
            accepted = pool.submit(server.wrap_socket, far, server_side=True)
            near, far = client.wrap_socket(near, server_hostname="127.0.0.1"), accepted.result()
    with near, far:
        yield near, far


@pytest.mark.parametrize("requests", [0, 2])
def test_a_hang_up_is_noticed_behind_other_bytes(sockets, requests):
    near, far = sockets
    connection = Connection(far, "peer")
    for seq in range(requests):
        near.sendall(encode(protocol.MSG_PING, 0, seq, 1, b"ping", b""))
        assert not connection.is_lost()

    if isinstance(near, ssl.SSLSocket):
        near.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            near.unwrap()  # sends close_notify, as Go's clients do
    near.close()
    assert select.select([far], [], [], LONG)[0]
    assert connection.is_lost()

    for seq in range(requests):
        request = connection.read_header(protocol.MSG_PING)
        connection.read_body(request, None)
        assert (request.seq, bytes(request.data)) == (seq, b"ping")


def test_a_waiting_connection_wakes_for_bytes_and_for_a_hang_up(sockets):
    near, far = sockets
    connection, woken = Connection(far, "peer"), threading.Event()
    deadline = time.monotonic() + LONG
    near.sendall(encode(protocol.MSG_PING, 0, 0, 1, b"ping", b""))
    connection.wait(woken, deadline)
    assert not connection.is_lost()

    soon = time.monotonic() + 0.2
    connection.wait(woken, soon)
    assert time.monotonic() >= soon

    threading.Timer(0.2, near.close).start()
    connection.wait(woken, deadline)
    assert connection.is_lost()
    assert time.monotonic() < deadline


def test_a_cancelled_call_is_no_error_of_the_member(shared_cluster, serve):
    served = Backend()
    server = serve(served, cancel_abandoned=True)

    async def cancel_one_call():
        async with await pc.aio.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
            call = asyncio.ensure_future(cluster.proxy(server.name).fetch())
            assert await asyncio.to_thread(events, served, 1) == ["waiting"]
            call.cancel()
            assert await asyncio.to_thread(events, served, 1) == ["cancelled"]
            await cluster.proxy(server.name).time_left()

    asyncio.run(cancel_one_call())
    with Pyro5.api.Proxy(f"PYRO:Pyro.Cluster@{shared_cluster.addresses[0]}") as admin:
        limit, total = time.monotonic() + LONG, {}
        while not total.get("calls") or total["running"]:
            assert time.monotonic() < limit, total
            time.sleep(0.2)
            total = next((member["total"] for member in admin.member_stats(server.name)), {})
    assert (total["calls"], total["errors"], total["late"]) == (1, 0, 0)


@contextlib.contextmanager
def forked_child():
    if (child := os.fork()) == 0:
        time.sleep(10 * LONG)
        os._exit(0)
    try:
        yield
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


@pytest.mark.unix
def test_a_forked_child_does_not_hide_a_hang_up(shared_cluster, serve):
    backend = Backend()
    name = serve(backend, cancel_abandoned=True).name

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=10 * LONG) as cluster:
            call = asyncio.ensure_future(cluster.proxy(name).fetch())
            assert await asyncio.to_thread(events, backend, 1) == ["waiting"]
            with forked_child():
                call.cancel()
                assert await asyncio.to_thread(events, backend, 1) == ["cancelled"]

    asyncio.run(main())
