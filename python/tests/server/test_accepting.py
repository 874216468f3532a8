"""What a server does when all its clients connect at once, and with a health check that keeps its connection."""

import contextlib
import logging
import socket
import ssl
import struct
import sys
import threading
from unittest import mock

import pytest
from Pyro5 import client, protocol
from pyro_cluster._server import _backlog, _daemon
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from waiting import wait_until


@contextlib.contextmanager
def new_daemon(**options):
    dispatcher = Dispatcher("shop", Interface({}, {}), lambda operation: None, extra={"hello": lambda: None})
    with contextlib.closing(Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b"", **options)) as daemon:
        yield daemon


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows a hang-up behind unread bytes")
def test_the_newest_client_goes_first_and_those_that_have_left_are_skipped(monkeypatch):
    started = []
    all_started = threading.Event()

    def start(thread, start_thread=threading.Thread.start):
        if thread.name.startswith("pyro-cluster client"):
            _, peer = thread._args
            started.append(peer)
        start_thread(thread)
        if len(started) == 10:
            all_started.set()

    with new_daemon() as daemon, contextlib.ExitStack() as sockets:
        clients = [sockets.enter_context(socket.create_connection(("127.0.0.1", daemon.port))) for _ in range(20)]
        for impatient in clients[::2]:
            impatient.sendall(b"PYRO")
            impatient.close()
        monkeypatch.setattr(threading.Thread, "start", start)
        daemon.start()

        assert all_started.wait(60)
        assert started == [waiting.getsockname() for waiting in reversed(clients[1::2])]


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize("sees_hang_ups", [False, True] if sys.platform == "linux" else [False])
def test_age_counts_only_in_a_full_backlog_that_cannot_see_hang_ups(monkeypatch, sees_hang_ups, is_full):
    monkeypatch.setattr(_daemon, "_MAX_BACKLOG", 1 if is_full else 2)
    if not sees_hang_ups:
        monkeypatch.delattr("select.POLLRDHUP", raising=False)
    with (
        new_daemon() as daemon,
        socket.create_connection(("127.0.0.1", daemon.port)),
        mock.patch.object(_backlog, "time") as clock,
    ):
        daemon._listener.setblocking(False)
        clock.monotonic.return_value = 0
        wait_until(lambda: daemon._fill_backlog() or daemon._backlog)
        clock.monotonic.return_value = 3600
        daemon._fill_backlog()
        arrival = daemon._backlog.take()
        assert (arrival is None) == (is_full and not sees_hang_ups)
        if arrival:
            arrival.sock.close()


def test_a_client_that_resets_before_the_tls_handshake_causes_no_warning(caplog):
    accepted, reset = threading.Event(), threading.Event()

    def late_tls():
        accepted.set()
        reset.wait(60)
        return ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)

    caplog.set_level(logging.DEBUG, "pyro_cluster.serve")
    with new_daemon(tls=late_tls) as daemon:
        daemon.start()
        with socket.create_connection(("127.0.0.1", daemon.port)) as impatient:
            address = str(impatient.getsockname())
            impatient.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            impatient.sendall(b"hello")
            assert accepted.wait(60)
        reset.set()
        records = wait_until(lambda: [record for record in caplog.records if address in record.getMessage()])

    assert [record.levelname for record in records] == ["DEBUG"]


@contextlib.contextmanager
def health_check(daemon):
    def is_confirmed(objects=b"shop"):
        ping = protocol.SendingMessage(protocol.MSG_PING, 0, 0, 1, b"ping", annotations={"PCHC": objects})
        proxy._pyroConnection.send(ping.data)
        return "PCHC" in protocol.recv_stub(proxy._pyroConnection, [protocol.MSG_PING]).annotations

    daemon.start()
    with client.Proxy(f"PYRO:shop@127.0.0.1:{daemon.port}") as proxy:
        proxy._pyroBind()
        yield is_confirmed


def test_a_server_confirms_its_objects_while_it_accepts_connections():
    with new_daemon() as daemon, health_check(daemon) as is_confirmed:
        assert is_confirmed()
        assert not is_confirmed(b"shop\nbank")
        daemon.drain(deadline=0)
        assert not is_confirmed()


def test_a_health_check_delays_no_drain(monkeypatch):
    with new_daemon() as daemon, health_check(daemon) as is_confirmed:
        calls = []
        monkeypatch.setattr(daemon._activity, "begin", lambda: calls.append("begin"))
        assert is_confirmed()
        assert not calls


def test_a_health_check_leaves_a_tight_limit_to_the_clients():
    with new_daemon(max_connections=4) as daemon, health_check(daemon) as is_confirmed:
        assert not is_confirmed()
