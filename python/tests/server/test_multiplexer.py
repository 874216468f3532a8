"""The server's end of a multiplexed connection, as a client in another language sees it, with and without TLS."""

import contextlib
import random
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
import serpent
from multiplexed import Site
from Pyro5 import protocol
from pyro_cluster._codec._wire import HEADER_SIZE, Message, encode, encode_annotations
from pyro_cluster.testing import find_program
from waiting import WAIT_TIMEOUT, wait_until

SERPENT, MULTIPLEXED, NOTICE = 1, b"\x10", 65535


class RawClient:
    def __init__(self, sock, reader, name):
        self.sock, self._reader, self._name = sock, reader, name

    def shake_hands(self, abilities):
        hello = serpent.dumps({"handshake": "hello", "object": self._name})
        self.sock.sendall(encode(protocol.MSG_CONNECT, 0, 0, SERPENT, hello, encode_annotations({"PCAB": abilities})))
        return self.read().annotations.get("PCAB")

    def request(self, number, method, *args, serializer=SERPENT, annotations=b""):
        payload = serpent.dumps((self._name, method, args, {}))
        return encode(protocol.MSG_INVOKE, 0, number, serializer, payload, annotations)

    def call(self, number, method, *args):
        self.sock.sendall(self.request(number, method, *args))

    def read(self):
        """Return the next message, or None at the end."""
        try:
            header = self._reader.read(HEADER_SIZE)
        except ssl.SSLError, ConnectionError:
            return None
        if not header:
            return None
        message = Message(header)
        message.complete(header + self._reader.read(message.size - HEADER_SIZE))
        return message

    def read_reply(self):
        return next(message for message in iter(self.read, None) if message.seq != NOTICE)

    def read_result(self):
        reply = self.read_reply()
        return reply.seq, serpent.loads(bytes(reply.data))


@pytest.fixture(scope="module", params=["plain", "tls"])
def contexts(request, tmp_path_factory):
    if request.param == "plain":
        return None, None
    folder = tmp_path_factory.mktemp("multiplexer")
    for args in (["init", "pki"], ["issue", "pki", "app", "--for", "server", "--host", "127.0.0.1"]):
        subprocess.run([find_program(), "tls", *args], cwd=folder, check=True, capture_output=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(folder / "pki/app.pem", folder / "pki/app.key")
    return server, ssl.create_default_context(cafile=folder / "pki/ca.pem")


@pytest.fixture
def site(shared_cluster):
    with Site(shared_cluster.address) as site:
        yield site


@pytest.fixture
def service(site, contexts):
    return site.serve(tls=contexts[0], host="127.0.0.1")


@pytest.fixture
def dial(site, service, contexts):
    def dial():
        sock = socket.create_connection(("127.0.0.1", int(site.servers[0].uri.rpartition(":")[2])), WAIT_TIMEOUT)
        if tls := contexts[1]:
            sock = tls.wrap_socket(sock, server_hostname="127.0.0.1")
        return RawClient(stack.enter_context(sock), stack.enter_context(sock.makefile("rb")), site.name)

    with contextlib.ExitStack() as stack:
        yield dial


@pytest.fixture
def client(dial):
    client = dial()
    assert client.shake_hands(MULTIPLEXED) == MULTIPLEXED
    return client


def test_the_flags_of_a_go_client_get_a_plain_connection(dial):
    assert dial().shake_hands(b"\x0f") is None


def test_an_invalid_request_fails_only_itself_wherever_the_bytes_are_cut(client, service):
    client.call(1, "hold", "done")
    invalid = (
        client.request(2, "note", "x" * 200_000)
        + client.request(3, "note", 0, serializer=99)
        + client.request(4, "note", 0, annotations=b"HALF\0\0\0\xff")
        + encode(protocol.MSG_CONNECT, 0, 5, SERPENT, b"")
    )
    rng, data = random.Random(1), invalid + client.request(6, "text", 3)
    while data:
        size = rng.choice([1, 39, 41, 5000])
        client.sock.sendall(data[:size])
        data = data[size:]

    replies = {reply.seq: reply for reply in (client.read_reply() for _ in range(5))}
    assert [number for number in sorted(replies) if "PCNX" in replies[number].annotations] == [2, 3, 4, 5]
    assert serpent.loads(bytes(replies[6].data)) == "xxx"
    service.release()
    assert client.read_result() == (1, "done")
    assert not service.notes


def test_two_requests_with_one_number_end_the_connection(client, service):
    client.call(1, "hold")
    client.call(1, "note", "second")
    assert client.read() is None
    assert not service.notes


def test_replies_stay_whole_while_the_client_does_not_read(client, service):
    sizes = {number: number % 3 * 3_000_000 for number in range(1, 13)}
    for number, size in sizes.items():
        client.call(number, "text", size)
    time.sleep(0.3)  # The socket fills meanwhile.
    assert {number: len(text) for number, text in (client.read_result() for _ in sizes)} == sizes


def test_a_drain_refuses_new_calls_and_ends_the_connection_after_the_last_reply(site, client, service):
    client.call(1, "hold", "x" * 1000)
    client.call(2, "hold_async", "y")
    wait_until(lambda: len(service.held) == 2)
    with ThreadPoolExecutor() as pool:
        pool.submit(site.servers[0].close)
        assert "PCDR" in client.read().annotations
        client.call(3, "note", "late")
        refusal = client.read_reply()
        assert (refusal.seq, "PCNX" in refusal.annotations) == (3, True)
        service.release()
        assert dict([client.read_result(), client.read_result()]) == {1: "x" * 1000, 2: "y"}
        assert {message.seq for message in iter(client.read, None)} <= {NOTICE}
    assert not service.notes


def test_the_threads_of_a_connection_end_with_it(client, service):
    before = set(threading.enumerate())
    for number in range(1, 11):
        client.call(number, "hold")
    wait_until(lambda: len(service.held) == 10)
    workers = [
        thread for thread in set(threading.enumerate()) - before if thread.name.startswith("pyro-cluster client")
    ]
    assert len(workers) >= 9
    client.sock.shutdown(socket.SHUT_RDWR)
    service.release()
    wait_until(lambda: not any(thread.is_alive() for thread in workers))


def test_a_call_is_refused_if_no_thread_can_start(client, service, monkeypatch):
    def fail(_):
        raise RuntimeError("can't start new thread")

    client.sock.sendall(encode(protocol.MSG_PING, 0, 1, SERPENT, b"ping"))
    client.read_reply()
    start = threading.Thread.start
    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", lambda thread: (fail if "client" in thread.name else start)(thread))
        client.call(1, "note", "refused")
        assert "PCNX" in client.read_reply().annotations
    client.call(1, "note", "later")
    client.read_reply()
    assert service.notes == ["later"]
