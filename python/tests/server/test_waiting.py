"""A call that waits costs no CPU, and still notices that its client hangs up."""

import asyncio
import collections
import contextlib
import math
import os
import queue
import selectors
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import Pyro5.api
import pytest
from Pyro5 import protocol
from pyro_cluster._codec._wire import encode
from pyro_cluster._server import _connection, _watcher
from pyro_cluster._server._capacity import Capacity
from pyro_cluster._server._connection import Connection
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._server._runner import Runner
from pyro_cluster._server._watcher import WATCHER, Watcher
from waiting import wait_until

LONG = 60
PING = encode(protocol.MSG_PING, 0, 0, 1, b"ping", b"")


class Inbox:
    def __init__(self):
        self.events = queue.Queue()

    async def wait(self):
        self.events.put("waiting")
        try:
            await asyncio.Event().wait()
        finally:
            self.events.put("cancelled")

    async def follow(self):
        yield await self.wait()


class Served:
    """An Inbox, with a count of how often the server has looked at the socket of a call."""

    def __init__(self, stack, monkeypatch):
        self.inbox, self.capacity, self.checks = Inbox(), Capacity(1), collections.Counter()
        self._stack = stack
        is_lost = Connection.is_lost

        def counted(connection):
            self.checks[connection.peer] += 1
            return is_lost(connection)

        monkeypatch.setattr(Connection, "is_lost", counted)
        runner = stack.enter_context(contextlib.closing(Runner()))
        dispatcher = Dispatcher(
            "it", Interface.of(Inbox), lambda op: runner.run(op, self.inbox), None, self.capacity, cancel_abandoned=True
        )
        self.daemon = stack.enter_context(
            contextlib.closing(Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b""))
        )
        self.daemon.start()

    def begin(self, kind):
        """Return the socket of a client whose call waits."""
        if kind == "queued":
            self.begin("method")
        proxy = self._stack.enter_context(Pyro5.api.Proxy(f"PYRO:it@127.0.0.1:{self.daemon.port}"))
        proxy._pyroBind()
        request = "it", "wait", (), {}
        if kind == "generator":
            items = proxy.follow()
            items.proxy = None  # or it would close the stream with a call of its own
            request = "Pyro.Daemon", "get_next_stream_item", (items.streamId,), {}
        serializer = Pyro5.serializers.serializers["serpent"]
        sock = proxy._pyroConnection.sock
        sock.sendall(encode(protocol.MSG_INVOKE, 0, 9, serializer.serializer_id, serializer.dumpsCall(*request), b""))
        if kind == "queued":
            wait_until(lambda: self.capacity._queue)
        else:
            assert self.inbox.events.get(timeout=LONG) == "waiting"
        return sock

    def wake_ups(self, sock, seconds):
        before = self.checks[sock.getsockname()]
        time.sleep(seconds)
        return self.checks[sock.getsockname()] - before

    def await_end(self, kind):
        if kind == "queued":
            wait_until(lambda: not self.capacity._queue)
        else:
            assert self.inbox.events.get(timeout=LONG) == "cancelled"


@pytest.fixture
def served(monkeypatch):
    with contextlib.ExitStack() as stack:
        yield Served(stack, monkeypatch)


@pytest.mark.parametrize(
    ("kind", "seconds"), [("method", 0.5), ("generator", 0.5), pytest.param("queued", 3.5, marks=pytest.mark.faults)]
)
def test_a_waiting_call_sleeps_until_its_client_hangs_up(served, kind, seconds):
    sock = served.begin(kind)
    sock.sendall(PING)
    assert served.wake_ups(sock, seconds) <= 2  # at its start, and for the ping
    sock.close()
    served.await_end(kind)


def test_a_full_read_ahead_is_no_busy_loop(served, monkeypatch):
    monkeypatch.setattr(_connection, "_MAX_READ_AHEAD", 1)
    sock = served.begin("method")
    sock.sendall(PING * 1000)  # more than one read takes
    assert served.wake_ups(sock, 0.5) <= 1


@pytest.mark.parametrize("kind", ["method", "generator"])
def test_closing_the_server_ends_a_watched_call_and_the_watcher(served, kind):
    served.begin(kind)
    wait_until(lambda: WATCHER._sockets)
    served.daemon.close()
    served.await_end(kind)
    wait_until(lambda: WATCHER._sockets is None)


@pytest.mark.parametrize("shortage", ["files", "room"])
def test_a_call_that_cannot_be_watched_polls(served, monkeypatch, request, shortage):
    if shortage == "files":
        monkeypatch.setattr(_watcher, "_Sockets", mock.Mock(side_effect=OSError("too many open files")))
    else:
        monkeypatch.setattr(_watcher, "_MAX_SOCKETS", 0)
    watcher = Watcher()
    request.addfinalizer(watcher._retire)  # Without any room, it never starts the thread that would close its sockets.
    monkeypatch.setattr(_connection, "WATCHER", watcher)
    sock = served.begin("method")
    wait_until(lambda: served.wake_ups(sock, 0.2))
    sock.close()
    served.await_end("method")


def test_a_watcher_without_a_thread_says_so_and_recovers():
    watcher, readable = Watcher(), threading.Event()
    near, far = socket.socketpair()
    with near, far:
        with (
            mock.patch.object(_watcher.threading, "Thread", side_effect=RuntimeError("can't start new thread")),
            watcher.watch(far.fileno(), threading.Event()) as is_watched,
        ):
            assert not is_watched
        with watcher.watch(far.fileno(), readable):
            near.close()
            assert readable.wait(LONG)


def test_a_short_wait_is_not_watched(monkeypatch):
    monkeypatch.setattr(_connection, "_UNWATCHED", LONG)
    monkeypatch.setattr(_connection, "WATCHER", watcher := mock.Mock())
    near, far = socket.socketpair()
    with near, far:
        woken = threading.Event()
        threading.Timer(0.01, woken.set).start()
        Connection(far, "peer").wait(woken, math.inf)
    assert not watcher.watch.called


@pytest.mark.parametrize("selector", ["DefaultSelector", "SelectSelector"])  # Windows has only the second
def test_descriptors_are_reused_while_others_are_watched(monkeypatch, selector):
    monkeypatch.setattr(selectors, "DefaultSelector", getattr(selectors, selector))
    watcher = Watcher()

    def watch_many(_):
        for turn in range(50):
            near, far = socket.socketpair()
            readable = threading.Event()
            with near, far, watcher.watch(far.fileno(), readable) as is_watched:
                assert is_watched
                if turn % 2:
                    near.close()
                    assert readable.wait(LONG)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(watch_many, range(4)))
    wait_until(lambda: watcher._sockets is None)


def test_a_forked_child_and_its_parent_watch_apart(served):
    sock = served.begin("method")
    wait_until(lambda: WATCHER._sockets)
    if (child := os.fork()) == 0:
        status = 1
        try:
            near, far = socket.socketpair()
            with WATCHER.watch(far.fileno(), readable := threading.Event()):
                near.close()
                status = 0 if readable.wait(LONG) else 1
        finally:
            os._exit(status)
    assert os.waitpid(child, 0)[1] == 0
    sock.close()
    served.await_end("method")
