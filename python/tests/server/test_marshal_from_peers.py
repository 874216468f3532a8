"""The bytes of a peer never reach marshal.loads, which is not safe for damaged data. All messages here are valid."""

import marshal
import socket
import traceback
import uuid
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from lone_server import lone_server
from Pyro5 import protocol, serializers, socketutil
from replicas import serve

MARK = "from a peer"
VALUE = [MARK, 2**70, 1.5, None, b"\0", {"a": (1, True)}, {3}]


@Pyro5.api.expose
class Notes:
    def echo(self, value):
        return value

    def fail(self):
        raise ValueError(MARK)

    def unpack(self, blob):
        return isinstance(blob, Pyro5.api.SerializedBlob), blob.info, blob.deserialized()


@pc.typed
class TypedNotes:
    def echo(self, value: str) -> str:
        return value


@pytest.fixture(autouse=True)
def _forbid_marshal_loads(monkeypatch):
    """Use marshal, and fail the test if the package passes a marked message to ``marshal.loads``."""
    stock_loads, callers = marshal.loads, []

    def loads(data):
        if MARK.encode() in bytes(data):
            modules = [frame.f_globals["__name__"] for frame, _ in traceback.walk_stack(None)]
            callers.extend(module for module in modules if module.startswith("pyro_cluster."))
        return stock_loads(data)

    monkeypatch.setattr(marshal, "loads", loads)
    monkeypatch.setattr(Pyro5.config, "SERIALIZER", "marshal")
    yield
    assert not callers


@pytest.fixture
def name():
    return f"notes-{uuid.uuid4().hex}"


def test_handshake_call_and_blob_of_a_stock_client():
    with lone_server(Notes()) as server, Pyro5.api.Proxy(server.uri) as notes:
        notes._pyroHandshake = MARK
        assert notes.echo(VALUE) == VALUE
        assert notes.echo(value=notes._pyroUri) == notes._pyroUri
        assert notes.unpack(Pyro5.api.SerializedBlob(MARK, VALUE)) == (True, MARK, VALUE)
        with pytest.raises(ValueError, match="code objects"):
            notes.echo([compile("1", "file", "eval")])
        assert notes.echo(1) == 1


def test_large_shared_value_is_accepted_in_a_call_but_not_in_a_handshake():
    rows = [bytes(200_000)] * 12_000
    with lone_server(Notes()) as server, Pyro5.api.Proxy(server.uri) as notes:
        assert len(notes.echo(rows)) == len(rows)

        notes._pyroRelease()
        notes._pyroHandshake = [frozenset(range(6000))] * 6000
        with pytest.raises(Pyro5.errors.CommunicationError, match="references expand"):
            notes.echo(1)


def test_typed_call(cluster):
    with lone_server(TypedNotes()) as server:
        assert cluster.proxy(server.uri, TypedNotes).echo(MARK) == MARK


def test_replies_of_a_stock_server(cluster):
    class Greeting(Pyro5.api.Daemon):
        def validateHandshake(self, conn, data):
            return MARK

    with Greeting("127.0.0.1") as daemon, ThreadPoolExecutor() as threads:
        uri = daemon.register(Notes())
        threads.submit(daemon.requestLoop)
        try:
            notes = cluster.proxy(str(uri))
            assert notes.echo(VALUE) == VALUE
            with pytest.raises(ValueError, match=MARK):
                notes.fail()
        finally:
            daemon.shutdown()


def test_arguments_that_the_leader_relays(shared_cluster, name):
    node = shared_cluster.address.split(",")[0]
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        serve(cluster, name, Notes()),
        Pyro5.api.Proxy(f"PYRONAME:{name}@{node}") as notes,
    ):
        assert notes.echo(VALUE) == VALUE


def test_event(cluster, name):
    with cluster.subscribe(name) as events:
        cluster.broadcast(name, VALUE)
        assert events.get(60).data == VALUE


@pytest.mark.parametrize("serializer", serializers.serializers.values(), ids=serializers.serializers)
def test_handshake_cannot_make_the_server_use_a_stock_proxy(serializer, monkeypatch):
    """A stock proxy would read the reply of its own server with ``marshal.loads``."""
    calls = []
    monkeypatch.setattr(Pyro5.api.Proxy, "__getitem__", lambda _proxy, key: calls.append(key))
    with lone_server(Notes()) as server:
        uri = Pyro5.api.URI(server.uri)
        hello = serializer.dumps(Pyro5.api.Proxy(uri))
        with socketutil.SocketConnection(socket.create_connection((uri.host, uri.port), timeout=60)) as connection:
            connection.send(protocol.SendingMessage(protocol.MSG_CONNECT, 0, 0, serializer.serializer_id, hello).data)
            assert protocol.recv_stub(connection).type == protocol.MSG_CONNECTFAIL
    assert not calls
