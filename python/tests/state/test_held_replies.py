"""A primary sends the replies of a batch together, and the leader still knows which call is at fault."""

import contextlib
import ctypes
import json
import os
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.errors
import pyro_cluster as pc
import pytest
from fast_paths import without_fast_path
from Pyro5 import protocol, serializers, socketutil
from pyro_cluster._server import _held_replies
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._server._replica import Replica
from pyro_cluster._server._runner import Runner
from pyro_cluster._settings._credentials import TLSFiles
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux holds replies")

BOUND = 60
MARSHAL = serializers.serializers["marshal"]
DELTA = "pc_get_state", [], {"PCTB": bytes(8)}


class Counter:
    def __init__(self):
        self.count = 0

    def add(self, seconds=0):
        time.sleep(seconds)
        self.count += 1
        return self.count

    def wait_for(self, path):
        wait_until(lambda: os.path.exists(path))

    def misbehave(self, how=None):
        if how == "hang":
            ctypes.PyDLL(None).sleep(BOUND)  # This holds the GIL, so no thread could send the replies.
        if how == "crash":
            os._exit(1)

    @pc.read_only
    def total(self):
        return self.count


def call(method, *args):
    return method, args, {}


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    pki = tmp_path_factory.mktemp("held") / "pki"
    for args in ["init", pki], ["issue", pki, "--for", "node", "n1", "--host", "127.0.0.1"]:
        subprocess.run([os.environ["PCLUSTER_PROGRAM"], "tls", *args], check=True, capture_output=True)
    return {"CA": pki / "ca.pem", "CERT": pki / "n1.pem", "KEY": pki / "n1.key"}


@pytest.fixture(params=["plain", "tls"])
def tls_files(request):
    return request.getfixturevalue("pki") if request.param == "tls" else {}


class Leader:
    """The leader's end of a connection to a replica."""

    def __init__(self, sock, handshake):
        self._connection = socketutil.SocketConnection(sock)
        hello = MARSHAL.dumps({"handshake": handshake, "object": "counter"})
        self._connection.send(self._message(protocol.MSG_CONNECT, hello, {"PCAB": b"\0"}))
        self.offers = protocol.recv_stub(self._connection, [protocol.MSG_CONNECTOK]).annotations
        self.run(call("total"))  # The first request takes the slow path.

    def _message(self, kind, payload, annotations):
        return bytes(protocol.SendingMessage(kind, 0, 0, MARSHAL.serializer_id, payload, annotations).data)

    def request(self, method, args, annotations):
        return self._message(protocol.MSG_INVOKE, MARSHAL.dumpsCall("counter", method, args, {}), annotations)

    def send(self, *calls):
        self._connection.send(b"".join(self.request(*each) for each in calls))

    def receive(self):
        return protocol.recv_stub(self._connection, [protocol.MSG_RESULT])

    def run(self, *calls):
        self.send(*calls)
        return [self.receive() for _ in calls]


@pytest.fixture
def lead(tls_files, monkeypatch):
    """Start a replica, and return its leader."""
    monkeypatch.setattr(_held_replies, "_MAX_WORK", BOUND)  # A busy machine would otherwise release the replies.
    files = TLSFiles(*tls_files.values(), common_name=False) if tls_files else None

    def lead(**offers):
        replica = Replica("counter", Counter(), Runner(), atomic={})
        extra = {"pc_get_state": replica.get_state}
        dispatcher = Dispatcher("counter", Interface.of(Counter), replica.read, extra, write=replica.write)
        tls = files.server if files else lambda: None
        daemon = Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=b"", validate=replica.admit, tls=tls)
        stack.enter_context(contextlib.closing(daemon)).start()
        sock = socket.create_connection(("127.0.0.1", daemon.port), BOUND)
        if files:
            sock = files.client().wrap_socket(sock, server_hostname="127.0.0.1")
        return Leader(stack.enter_context(sock), {"token": replica.new_token(), "term": 1, "packed": True, **offers})

    with contextlib.ExitStack() as stack:
        yield lead


def service_time(reply):
    stated = reply.annotations.get("PCST")
    return stated and int.from_bytes(stated) / 1e6


def test_held_replies_state_their_service_times(lead):
    leader = lead(held_replies=True)
    assert "PCST" in leader.offers
    began = time.monotonic()
    slow, quick, failed, delta = leader.run(call("add", 0.03), call("add"), call("add", "no number"), DELTA)
    assert [MARSHAL.loads(reply.data) for reply in (slow, quick)] == [1, 2]
    assert failed.flags & protocol.FLAGS_EXCEPTION
    assert service_time(slow) >= 0.03
    assert sum(map(service_time, (slow, quick, failed))) <= time.monotonic() - began
    assert service_time(delta) is None


def test_an_older_leader_gets_no_held_replies(lead):
    leader = lead()
    assert "PCST" not in leader.offers
    assert [service_time(reply) for reply in leader.run(call("add"), call("add"), DELTA)] == [None] * 3


def test_the_reply_of_a_slow_call_is_not_held(lead, monkeypatch):
    leader = lead(held_replies=True)
    monkeypatch.setattr(_held_replies, "_MAX_WORK", 0.005)
    assert service_time(leader.run(call("add", 0.01), DELTA)[0]) is None


def test_a_read_is_answered_while_the_next_call_hangs(lead, tmp_path):
    leader = lead(held_replies=True)
    leader.send(call("total"), call("wait_for", str(tmp_path / "end")), DELTA)
    read = leader.receive()
    (tmp_path / "end").touch()
    assert MARSHAL.loads(read.data) == 0
    assert service_time(read) is not None


@pytest.mark.parametrize("failure", [None, TypeError("cannot save"), Pyro5.errors.SecurityError("no"), "unsendable"])
def test_both_paths_answer_a_request_for_the_delta_alike(lead, monkeypatch, failure):
    def get_state(_):
        if isinstance(failure, Exception):
            raise type(failure)(*failure.args)
        return (object(),) if failure else (b"delta", False, (1, 2, 3))

    def observe():
        leader = lead(held_replies=True)
        with monkeypatch.context() as patch:
            dispatch, slow_requests = Dispatcher.dispatch, []
            patch.setattr(Dispatcher, "dispatch", lambda *args: slow_requests.append(1) or dispatch(*args))
            outcomes = [(each.flags, MARSHAL.loads(each.data)) for each in leader.run(DELTA, DELTA)]
        return [(flags, repr(value)) for flags, value in outcomes], len(slow_requests)

    monkeypatch.setattr(Replica, "get_state", get_state)
    outcomes, slow_requests = observe()
    assert slow_requests == 0
    assert bool(outcomes[0][0] & protocol.FLAGS_EXCEPTION) == bool(failure)
    without_fast_path(monkeypatch, "server")
    assert observe() == (outcomes, 2)


@pytest.fixture
def deployment(tls_files, monkeypatch):
    """A node, three servers in processes of their own, and a proxy."""
    variables = {f"PCLUSTER_TLS_{name}": str(path) for name, path in tls_files.items()}
    with contextlib.ExitStack() as stack:
        # A primary that holds the GIL must last until the status reports its call.
        nodes = stack.enter_context(LocalCluster(1, ["--primary-timeout", f"{BOUND}s"], variables))
        for name, value in {**variables, "PCLUSTER_NS": nodes.address}.items():
            monkeypatch.setenv(name, value)
        for _ in range(3):
            server = stack.enter_context(
                subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            )
            stack.callback(server.kill)
            assert server.stdout.readline().strip() == b"True"
        yield nodes, stack.enter_context(pc.connect()).proxy("counter", Counter, timeout=BOUND)


@pytest.mark.faults
@pytest.mark.parametrize("how", ["hang", "crash"])
def test_only_the_call_at_fault_is_blamed(deployment, tmp_path, how):
    nodes, counter = deployment
    for _ in range(20):  # The leader puts calls into one batch only if it knows that they are quick.
        counter.add(), counter.total(), counter.misbehave()

    with ThreadPoolExecutor(5) as threads:

        def queue(method, *args):
            future = threads.submit(method, *args)
            time.sleep(0.2)
            return future

        queue(counter.wait_for, str(tmp_path / "queued"))
        read, before, guilty, after = (
            queue(counter.total),
            queue(counter.add),
            queue(counter.misbehave, how),
            queue(counter.add),
        )
        (tmp_path / "queued").touch()
        if how == "hang":
            status = "replicate", "status", "counter", "--output", "json"
            blocked = wait_until(lambda: json.loads(nodes.run(*status)).get("blocked"), interval=0.5)
            assert blocked["method"] == "misbehave"
            assert "misbehave" in nodes.run("replicate", "skip", "counter")
        with pytest.raises(Pyro5.errors.PyroError, match="misbehave"):
            guilty.result()
        assert [read.result(), before.result(), after.result()] == [20, 21, 22]


if __name__ == "__main__":
    with pc.Server("counter", Counter(), replicated=True, ttl=BOUND) as server:
        print(server.ready.wait(BOUND), flush=True)
        sys.stdin.read()
