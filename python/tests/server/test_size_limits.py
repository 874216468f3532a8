"""What a message may cost its receiver: the size after decompression, and the tokens of serpent."""

import contextlib
import threading
import time
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
import serpent
from Pyro5 import protocol
from pyro_cluster._codec import _serpent_cost
from pyro_cluster.testing import LocalCluster

SECRET = "ann:" + "a" * 16
MANY = 1_300_000  # numbers, which with their commas exceed the limit for serpent


class Store:
    def size(self, value):
        return len(value)

    def make(self, size):
        return "x" * size


@pytest.fixture(scope="module")
def server(shared_cluster):
    with pc.connect(shared_cluster.address) as cluster, pc.Server("sizes", Store(), cluster=cluster) as server:
        yield server


@pytest.fixture
def stock(server):
    with Pyro5.api.Proxy(server.uri) as proxy:
        proxy._pyroBind()
        yield proxy


@pytest.fixture
def compression(monkeypatch):
    monkeypatch.setattr(Pyro5.config, "COMPRESSION", True)


def request_of_size(argument):
    """Return a call of ``size`` whose argument is given in serpent."""
    return protocol.SendingMessage(protocol.MSG_INVOKE, 0, 1, 1, b"('sizes','size',(%b,),{})" % argument).data


def answer(proxy, request):
    """Return the result or the exception."""
    proxy._pyroConnection.send(request)
    return Pyro5.serializers.serializers["serpent"].loads(protocol.recv_stub(proxy._pyroConnection).data)


@contextlib.contextmanager
def memory_below(limit):
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < limit
    finally:
        tracemalloc.stop()


def test_a_server_refuses_what_inflates_beyond_the_limit_without_holding_it(stock, compression, monkeypatch):
    too_large, large = request_of_size(b"'%b'" % (b"x" * 50_000_000)), request_of_size(b"'%b'" % (b"x" * 10_000_000))
    monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", 40_000_000)
    with memory_below(20_000_000):
        assert "inflates to more than 40000000 bytes" in str(answer(stock, too_large))
    assert answer(stock, large) == 10_000_000


def test_a_client_refuses_what_inflates_beyond_the_limit(server, shared_cluster, compression, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", 1_000_000)
    with pc.connect(shared_cluster.address) as cluster:
        proxy = cluster.proxy("sizes")
        with pytest.raises(pc.OutcomeUnknown, match="inflates to more than 1000000 bytes"):
            proxy.make(2_000_000)
        assert proxy.make(900_000) == "x" * 900_000


def test_only_a_permitted_caller_may_send_a_large_request(tmp_path, monkeypatch):
    (tmp_path / "secrets").write_text(SECRET)
    with (
        LocalCluster(1, [], {"PCLUSTER_SECRET_FILE": str(tmp_path / "secrets")}) as nodes,
        pc.connect(nodes.address, secret=SECRET) as cluster,
        pc.Server("sizes", Store(), cluster=cluster, acl=True) as server,
        Pyro5.api.Proxy(server.uri) as stranger,
    ):
        stranger._pyroBind()
        for is_compressed in False, True:
            monkeypatch.setattr(Pyro5.config, "COMPRESSION", is_compressed)
            request = request_of_size(b"'%b'" % (b"x" * 20_000_000))
            with memory_below(5_000_000):
                denial = answer(stranger, request)
            assert isinstance(denial, PermissionError) and "requires a secret" in str(denial)
            stranger._pyroInvoke("ping", (), {}, objectId="Pyro.Daemon")
            assert cluster.proxy("sizes").size("x" * 200_000) == 200_000


def test_too_many_values_are_refused_only_in_serpent(stock, server, shared_cluster):
    with pytest.raises(Pyro5.errors.MessageTooLargeError, match=r"takes 2,500,000 tokens.*msgpack"):
        stock.size([0] * MANY)
    stock._pyroSerializer = "msgpack"
    assert stock.size([0] * MANY) == MANY
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        assert cluster.proxy("sizes").size([1000] * MANY) == MANY


@pytest.mark.parametrize("bytes_repr", [False, True])
@pytest.mark.parametrize("piece", ["0,", "'0,", "\\'\"[0],\n#", "\\", b"0,'\"\\\xff"], ids=ascii)
def test_long_strings_and_bytes_are_single_tokens(stock, piece, bytes_repr, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "SERPENT_BYTES_REPR", bytes_repr)
    assert stock.size(["", piece * MANY, "", piece * MANY]) == 4


@pytest.mark.parametrize("before", ["''", r"'\\'", r"'\''", '"\'"', "b'#'", "'''a'b'''", "b'''a'b'''", "0 # it's\n"])
def test_values_are_counted_after_any_kind_of_text(stock, before, monkeypatch):
    monkeypatch.setattr(_serpent_cost, "MAX_TOKENS", 100_000)
    assert answer(stock, request_of_size(f"[{before},{'0,' * 10}'']".encode())) == 12
    refusal = answer(stock, request_of_size(f"[{before},{'0,' * 50_000}'']".encode()))
    assert isinstance(refusal, Pyro5.errors.MessageTooLargeError)


def test_a_handshake_has_the_same_limit(shared_cluster):
    with (
        pc.connect(shared_cluster.address) as cluster,
        pc.Server("sizes-greeted", Store(), cluster=cluster, max_handshake_bytes=10_000_000) as server,
        Pyro5.api.Proxy(server.uri) as proxy,
    ):
        proxy._pyroHandshake = [0] * MANY
        with pytest.raises(Pyro5.errors.CommunicationError, match="too many values for serpent"):
            proxy._pyroBind()


def test_large_requests_are_decoded_one_at_a_time(server, monkeypatch):
    decoding, company, loads = set(), [], serpent.loads

    def slow_loads(payload):
        if len(payload) > 10_000:
            decoding.add(threading.get_ident())
            time.sleep(0.05)
            company.append(len(decoding))
            decoding.remove(threading.get_ident())
        return loads(payload)

    def call(_):
        with Pyro5.api.Proxy(server.uri) as proxy:
            return proxy.size([0] * 10_000)

    monkeypatch.setattr(serpent, "loads", slow_loads)
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(call, range(4))) == [10_000] * 4
    assert company == [1] * 4
