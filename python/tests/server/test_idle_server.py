"""What an idle server spares the nodes: the TLS handshakes of health checks, and reports without news."""

import contextlib
import logging
import os
import socket
import subprocess
from types import SimpleNamespace
from unittest import mock

import pytest
from Pyro5 import protocol, serializers, socketutil
from pyro_cluster._server import _reporter
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._settings._credentials import Reloading, TLSFiles

KNOCK = b"\x16PCHT"


@pytest.fixture
def files(tmp_path):
    pki = tmp_path / "pki"
    for args in ["init", pki], ["issue", pki, "--for", "node", "n1", "--host", "127.0.0.1"]:
        subprocess.run([os.environ["PCLUSTER_PROGRAM"], "tls", *args], check=True, capture_output=True)
    return TLSFiles(pki / "ca.pem", pki / "n1.pem", pki / "n1.key", common_name=False)


@contextlib.contextmanager
def serving(tls):
    dispatcher = Dispatcher("shop", Interface({}, {}), lambda operation: None, extra={"hello": lambda: None})
    with contextlib.closing(Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b"", tls=tls)) as daemon:
        daemon.start()
        yield "127.0.0.1", daemon.port


@contextlib.contextmanager
def health_check(address, context):
    def ask(kind, payload, annotations, answer):
        connection.send(protocol.SendingMessage(kind, 0, 1, serpent.serializer_id, payload, annotations).data)
        return protocol.recv_stub(connection, [answer]).annotations

    serpent = serializers.serializers["serpent"]
    with context.wrap_socket(socket.create_connection(address, 60), server_hostname=address[0]) as sock:
        connection = socketutil.SocketConnection(sock)
        ask(protocol.MSG_CONNECT, serpent.dumps({"handshake": "hello", "object": "shop"}), {}, protocol.MSG_CONNECTOK)
        yield lambda: ask(protocol.MSG_PING, b"ping", {"PCHC": b"", "PCHT": b""}, protocol.MSG_PING)


def test_a_health_check_learns_of_a_new_certificate(files):
    with serving(Reloading(files.server, files.paths)) as address, health_check(address, files.client()) as ask:
        assert ask().keys() == {"PCHC", "PCHT"}
        files.cert.write_bytes(files.cert.read_bytes() + b"\n")
        assert ask().keys() == {"PCHC"}


def test_a_server_does_not_vouch_for_a_context_that_its_program_may_change(files):
    context = files.server()
    with serving(lambda: context) as address, health_check(address, files.client()) as ask:
        assert ask().keys() == {"PCHC"}


def test_a_knock_shows_which_server_it_has_reached_and_is_not_logged(files, caplog):
    def knock(address):
        with socket.create_connection(address, 60) as sock, sock.makefile("rb") as reply:
            sock.sendall(KNOCK)
            return reply.read()

    caplog.set_level(logging.DEBUG, "pyro_cluster.serve")
    tls = Reloading(files.server, files.paths)
    with serving(tls) as address, serving(tls) as other, health_check(address, files.client()) as ask:
        assert knock(address) == ask()["PCHT"] != knock(other)
        assert not caplog.records


def test_an_idle_member_reports_less_often(monkeypatch):
    def sent(intervals):
        due = []
        for index in range(intervals):
            clock.now += 2
            client.read.reset_mock()
            reactor.call_later.call_args.args[1]()
            if client.read.called:
                due.append(index)
        return due

    clock = SimpleNamespace(now=0, monotonic=lambda: clock.now)
    client, reactor, totals = mock.Mock(), mock.Mock(), {"calls": 0, "raised": {}, "rejected": {}}
    running = []
    dispatcher = mock.Mock(latest_error=(0, ""), running_calls=lambda: running, totals=mock.Mock(report=totals.copy))
    monkeypatch.setattr(_reporter, "time", clock)
    monkeypatch.setattr(_reporter, "REACTOR", reactor)
    monkeypatch.setattr(_reporter, "run", lambda answer: answer)
    _reporter.Reporter(client, "PYRO:shop@host:1", dispatcher)

    assert sent(10) == [0, 4, 8]
    running.append(SimpleNamespace(_began=clock.now, _deadline=clock.now + 1))
    assert sent(40) == list(range(40))
    running.clear()
    totals["calls"] = 1
    assert sent(40) == [*range(31), 34, 38]
    client.read.side_effect = OSError("no node answers")
    assert sent(5) == [2, 3, 4]
