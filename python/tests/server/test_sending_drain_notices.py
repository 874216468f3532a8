"""A draining server tells the clients that wait for it that it still lives."""

import contextlib
import marshal
import queue
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
import serpent
from lone_server import daemon_of_server, lone_server
from Pyro5 import protocol
from pyro_cluster._codec import _fast_messages
from pyro_cluster._codec._wire import HEADER_SIZE, Message, encode, encode_annotations
from pyro_cluster._server import _daemon
from pyro_cluster.testing import find_program
from things import BOUND
from waiting import wait_until

MARSHAL = 2
NOTICE = encode(protocol.MSG_RESULT, 0, 65535, 1, b"", b"PCDR\0\0\0\0")


class Slow:
    def __init__(self):
        self.begun, self.may_end = queue.Queue(), threading.Event()

    def wait(self, size):
        self.begun.put(None)
        self.may_end.wait(BOUND)
        return "x" * size


class SlowReplica:
    slow = None  # A replica's own attributes are saved, and a Slow cannot be.

    def wait(self, size):
        return self.slow.wait(size)


class RawClient:
    def __init__(self, sock, reader, slow):
        self._sock, self._reader, self._slow = sock, reader, slow

    def shake_hands(self, abilities):
        annotations = {} if abilities is None else {"PCAB": abilities, "PCPK": b""}
        hello = serpent.dumps({"handshake": "hello", "object": "it"})
        self._sock.sendall(encode(protocol.MSG_CONNECT, 0, 0, 1, hello, encode_annotations(annotations)))
        assert Message(self.read()).type == protocol.MSG_CONNECTOK
        self._sock.sendall(encode(protocol.MSG_PING, 0, 0, 1, b"ping"))  # The fast path takes no first message.
        self.read()

    def begin(self, size=1, is_fast=False, flags=0):
        call = "it", "wait", (size,), {}
        if is_fast:
            self._sock.sendall(_fast_messages.write_request(call, 7, 600_000, None, b""))
        else:
            self._sock.sendall(encode(protocol.MSG_INVOKE, flags, 7, 1, serpent.dumps(call)))
        self._slow.begun.get(timeout=BOUND)

    def read(self):
        """Return the next message, or no bytes at the end."""
        try:
            header = self._reader.read(HEADER_SIZE)
        except ssl.SSLError as error:
            assert "EOF" in str(error)
            return b""
        return header and header + self._reader.read(Message(header).size - HEADER_SIZE)

    def read_reply(self):
        return next(message for message in iter(self.read, b"") if message != NOTICE)


@pytest.fixture(scope="module", params=["plain", "tls"])
def contexts(request, tmp_path_factory):
    if request.param == "plain":
        return None, None
    folder = tmp_path_factory.mktemp("notices")
    for args in (["init", "pki"], ["issue", "pki", "app", "--for", "server", "--host", "127.0.0.1"]):
        subprocess.run([find_program(), "tls", *args], cwd=folder, check=True, capture_output=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "pki/app.pem", folder / "pki/app.key")
    return server, ssl.create_default_context(cafile=folder / "pki/ca.pem")


@pytest.fixture
def slow():
    slow = Slow()
    yield slow
    slow.may_end.set()


@pytest.fixture
def daemon(slow, contexts, monkeypatch):
    for name in "_GRACE", "_QUIET", "_POLL_INTERVAL", "_NOTICE_INTERVAL":
        monkeypatch.setattr(_daemon, name, 0.001)
    with lone_server(slow, tls=contexts[0]) as daemon:
        yield daemon


@pytest.fixture
def dial(daemon, slow, contexts):
    def dial(abilities=b"\x08"):
        sock = socket.create_connection(("127.0.0.1", daemon.port), BOUND)
        if tls := contexts[1]:
            sock = tls.wrap_socket(sock, server_hostname="127.0.0.1")
        client = RawClient(stack.enter_context(sock), stack.enter_context(sock.makefile("rb")), slow)
        client.shake_hands(abilities)
        return client

    with contextlib.ExitStack() as stack:
        yield dial


@pytest.mark.parametrize("is_fast", [False, True])
@pytest.mark.parametrize("size", [1, 8 << 20])
def test_notices_repeat_until_the_reply_begins(daemon, dial, slow, size, is_fast):
    client = dial()
    client.begin(size, is_fast)
    with ThreadPoolExecutor() as pool:
        drained = pool.submit(daemon.drain, time.monotonic() + BOUND)
        assert [client.read() for _ in range(3)] == [NOTICE] * 3
        slow.may_end.set()
        assert b"x" * size in client.read_reply()
        assert drained.result()
    daemon.close()
    assert client.read() == b""


def test_only_a_client_that_has_asked_and_waits_gets_one_before_it_is_cut_off(daemon, dial):
    waiting, idle, oneway = dial(b"\x0f\x00"), dial(), dial()
    unaware = [dial(abilities) for abilities in (None, b"", b"\x07\x08")]
    oneway.begin(flags=protocol.FLAGS_ONEWAY)
    for client in waiting, *unaware:
        client.begin()
    daemon.close()
    assert set(iter(waiting.read, b"")) == {NOTICE}
    for client in idle, oneway, *unaware:
        assert client.read() == b""


def test_a_full_buffer_neither_blocks_the_drain_nor_tears_a_notice(daemon, dial, slow):
    client = dial()
    client.begin()
    (connection,) = daemon._connections
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)

    def fill():
        for _ in range(5000):
            connection.send_drain_notice()
        return connection._unsent_notice

    wait_until(fill)
    assert not daemon.drain(deadline=0)
    slow.may_end.set()
    wait_until(lambda: not connection.owes_reply)
    assert client.read_reply().endswith(b"'x'")


def test_a_replica_sends_notices_between_the_replies_to_a_batch(slow, contexts, monkeypatch):
    for name in "_GRACE", "_QUIET", "_POLL_INTERVAL", "_NOTICE_INTERVAL":
        monkeypatch.setattr(_daemon, name, 0.001)
    monkeypatch.setattr(SlowReplica, "slow", slow)
    server_tls, client_tls = contexts
    server = pc.Server("it", SlowReplica(), replicated=True)
    notice = encode(protocol.MSG_RESULT, 0, 65535, MARSHAL, b"", b"PCDR\0\0\0\0")
    hello = marshal.dumps({"handshake": {"token": server._replica.new_token(), "term": 1}, "object": "it"})
    calls = [("it", "wait", (8 << 20,), {}), ("it", "pc_get_state", (), {})]

    with contextlib.ExitStack() as stack:
        daemon = stack.enter_context(daemon_of_server(server, server_tls))
        sock = stack.enter_context(socket.create_connection(("127.0.0.1", daemon.port), BOUND))
        if client_tls:
            sock = stack.enter_context(client_tls.wrap_socket(sock, server_hostname="127.0.0.1"))
        leader = RawClient(sock, stack.enter_context(sock.makefile("rb")), slow)
        sock.sendall(encode(protocol.MSG_CONNECT, 0, 0, MARSHAL, hello, encode_annotations({"PCAB": b"\x08"})))
        assert Message(leader.read()).type == protocol.MSG_CONNECTOK
        batch = (encode(protocol.MSG_INVOKE, 0, n, MARSHAL, marshal.dumps(call)) for n, call in enumerate(calls, 1))
        sock.sendall(b"".join(batch))
        slow.begun.get(timeout=BOUND)

        # The port must not close before the first notice, or a leader behind a proxy would take the server for lost.
        first_messages, close_port = [], _daemon.REACTOR.unwatch
        with monkeypatch.context() as patch:
            patch.setattr(
                _daemon.REACTOR, "unwatch", lambda port: (first_messages.append(leader.read()), close_port(port))
            )
            assert not daemon.drain(deadline=0)
        assert first_messages == [notice]

        drained = stack.enter_context(ThreadPoolExecutor()).submit(daemon.drain, time.monotonic() + BOUND)
        assert [leader.read() for _ in range(3)] == [notice] * 3
        slow.may_end.set()
        result, refusal = (message for message in iter(leader.read, b"") if message != notice)
        assert (Message(result).seq, Message(refusal).seq) == (1, 2)
        assert b"x" * (8 << 20) in result
        assert Message(refusal).flags & protocol.FLAGS_EXCEPTION
        assert drained.result()
