"""A service, a relay and some helpers for the tests of multiplexed connections."""

import asyncio
import collections
import contextlib
import functools
import socket
import threading
import uuid

import Pyro5.api
import pyro_cluster as pc
from Pyro5.api import current_context
from waiting import WAIT_TIMEOUT


def port():
    """Return the client's port, which tells its connections apart."""
    return current_context.client_sock_addr[1]


class Rows:
    """An iterator that notes whether its cleanup sees the client of the call that has made it."""

    def __init__(self, notes):
        self._notes, self._client = notes, current_context.client

    def __iter__(self):
        return self

    def __next__(self):
        return 1

    def __del__(self):
        self._notes.append(current_context.client is self._client)


class Service:
    def __init__(self):
        self.held = []  # the client's port in each call of a method that waits
        self.notes = []
        self.proceed = threading.Event()
        self._async_waiters = collections.deque()

    def release(self):
        self.proceed.set()
        self.answer_held()

    def answer_held(self):
        """End the async calls that wait now."""
        for _ in range(len(self._async_waiters)):
            loop, woken = self._async_waiters.popleft()
            with contextlib.suppress(RuntimeError):  # the server has closed its loop
                loop.call_soon_threadsafe(woken.set)

    def port(self, padding=None):
        return port()

    def caller(self):
        return pc.current_call().caller

    def note(self, value):
        self.notes.append(value)
        return port()

    def hold(self, value=None, waits=True):
        if waits:
            self.held.append(port())
            assert self.proceed.wait(WAIT_TIMEOUT)
        return value

    async def hold_async(self, value=None):
        woken = asyncio.Event()
        self._async_waiters.append((asyncio.get_running_loop(), woken))
        self.held.append(port())
        try:
            if not self.proceed.is_set():
                await woken.wait()
        except asyncio.CancelledError:
            self.notes.append("cancelled")
            raise
        return value

    async def hold_sized(self, reply_size=0, padding=""):
        return await self.hold_async("x" * reply_size)

    @pc.read_only
    def read(self):
        return self.hold(id(self))

    def context(self):
        self.hold()
        return [str(current_context.correlation_id), bytes(current_context.annotations["MINE"]).decode()]

    async def context_async(self):
        await self.hold_async()
        return [str(current_context.correlation_id), bytes(current_context.annotations["MINE"]).decode()]

    def thread(self):
        self.hold()
        return threading.get_ident()

    def spoil_reply(self):
        current_context.correlation_id = "not a UUID"

    async def spoil_reply_async(self):
        self.spoil_reply()

    async def rows(self):
        await self.hold_async()
        return Rows(self.notes)

    def text(self, size):
        return "x" * size

    @Pyro5.api.oneway
    def tell(self):
        self.notes.append(port())

    def items(self, waits=False):
        self.notes.append(threading.get_ident())
        return self._items(waits)

    async def items_async(self):
        return self._items(False)

    def _items(self, waits):
        try:
            while True:
                yield threading.get_ident(), port()
                self.hold(waits=waits)
        finally:
            self.notes.append(threading.get_ident())


class Site(contextlib.ExitStack):
    """Servers under one new name, and clients of them."""

    def __init__(self, address):
        super().__init__()
        self.address, self.name = address, f"shared{uuid.uuid4().hex}"
        self.servers, self.clusters = [], []

    def serve(self, **options):
        service = Service()
        server = pc.Server(self.name, service, **{"cluster": self.address, "ttl": 60} | options)
        self.servers.append(self.enter_context(server))
        self.callback(service.release)
        assert server.ready.wait(WAIT_TIMEOUT)
        return service

    def connect(self, **options):
        options = {"multiplex": True, "timeout": WAIT_TIMEOUT} | options
        self.clusters.append(pc.aio.connect(self.address, lazy=True, **options))
        return self.clusters[-1]

    def proxy(self, target=None, **options):
        return self.connect().proxy(target or self.name, **options)

    def relay(self, cut=lambda data: [data]):
        return self.enter_context(contextlib.closing(Relay(self.servers[0].uri, cut)))


def on_loop(test):
    """Run an async test, and close the clients of its site at the end."""

    async def run(site, **arguments):
        try:
            await test(site, **arguments)
        finally:
            for cluster in site.clusters:
                await cluster.close()

    return functools.wraps(test)(lambda site, **arguments: asyncio.run(run(site, **arguments)))


def send_no_pings(monkeypatch):
    """Keep a busy machine from causing a second connection, by answering a ping late."""
    monkeypatch.setattr("pyro_cluster._client._lanes._PING_AFTER", WAIT_TIMEOUT)


def wait_for_pings_of_hedges(monkeypatch):
    """A hedge begins with a ping. If a busy machine answers that late, the hedge is lost, and the connection replaced."""
    monkeypatch.setattr("pyro_cluster._client._connect.connect_deadline", lambda group, call, member: call.deadline)


def start(awaitables):
    return [asyncio.ensure_future(each) for each in awaitables]


async def until(condition):
    for _ in range(WAIT_TIMEOUT * 100):
        if condition():
            return
        await asyncio.sleep(0.01)
    raise AssertionError("the condition did not come true")


class Relay:
    """Passes connections on to a server, in the pieces that ``cut`` makes. It can hold up or end those so far."""

    def __init__(self, uri, cut):
        name, _, location = uri.partition("@")
        host, _, server_port = location.rpartition(":")
        self._server, self._cut = (host, int(server_port)), cut
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._links = []
        self.uri = f"{name}@127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server, flows = socket.create_connection(self._server), threading.Event()
                flows.set()
                self._links.append((client, server, flows))
                for ends in (client, server), (server, client):
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
                    threading.Thread(target=self._pump, args=[*ends, flows], daemon=True).start()

    def _pump(self, source, sink, flows):
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                flows.wait()
                for piece in self._cut(data):
                    sink.sendall(piece)
            sink.shutdown(socket.SHUT_WR)

    def count_connections(self):
        return len(self._links)

    def hold_up(self):
        for _, _, flows in self._links:
            flows.clear()

    def resume(self):
        for _, _, flows in self._links:
            flows.set()

    def end_connections(self):
        for client, server, _ in self._links:
            for sock in client, server:
                with contextlib.suppress(OSError):
                    sock.shutdown(socket.SHUT_RDWR)

    def close(self):
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.end_connections()
        self.resume()
        for client, server, _ in self._links:
            client.close()
            server.close()
