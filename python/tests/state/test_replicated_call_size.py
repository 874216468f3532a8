"""A call of a replicated object takes 400 KiB of bytes, however its client encodes them."""

import enum
import random
import zlib

import Pyro5.api
import pyro_cluster as pc
import pytest
import serpent
from replicas import serve

NAME = "sizes.vault"
SIZE = 400 << 10
BLOBS = {"random": random.Random(1).randbytes(SIZE), "zeros": bytes(SIZE)}  # serpent writes four bytes for a zero


class Label(enum.Enum):
    SECRET = 1


class Vault:
    last = None

    def put(self, blob, label=None):
        self.last = self.check(blob)
        return self.last

    @Pyro5.api.oneway
    def drop(self, blob):
        self.put(blob)

    @pc.read_only
    def check(self, blob):
        return zlib.crc32(serpent.tobytes(blob))

    def latest(self):
        return self.last


@pytest.fixture(scope="module", params=range(3))
def node(request, shared_cluster):
    """The address of each node, since followers forward calls to the leader."""
    with pc.connect(shared_cluster.address, timeout=60) as cluster, serve(cluster, NAME, Vault()):
        yield shared_cluster.addresses[request.param]


@pytest.mark.parametrize("content", BLOBS)
def test_package(connect, node, content):
    blob = BLOBS[content]
    with connect(node, timeout=60) as cluster:
        vault = cluster.proxy(f"PYRO:{NAME}@{node}")
        assert vault.put(blob) == vault.put(blob, Label.SECRET) == vault.check(blob) == zlib.crc32(blob)


@pytest.mark.parametrize("serializer", ["serpent", "marshal", "msgpack"])
def test_stock_client(node, serializer):
    with Pyro5.api.Proxy(f"PYRO:{NAME}@{node}") as vault:
        vault._pyroSerializer = serializer
        assert vault.put(BLOBS["random"]) == vault.check(BLOBS["random"]) == zlib.crc32(BLOBS["random"])
        vault.drop(BLOBS["zeros"])
        assert vault.latest() == zlib.crc32(BLOBS["zeros"])


def test_larger_call_is_refused(node):
    with pc.connect(node, timeout=60) as cluster:
        vault = cluster.proxy(NAME)
        before = vault.put(b"small")
        with pytest.raises(pc.PyroError, match="a replicated object takes at most"):
            vault.put(bytes(2 * SIZE))
        assert vault.latest() == before
