"""Typed calls send what a release has sent, and make the same values of the release's messages."""

import ast
import json
import marshal

import msgpack
import pyro_cluster as pc
import pytest
import tapped_calls
import typed_calls
from released import RECORDED, recorded_calls

FAST_MESSAGES = (b"\x94", b"\x91")  # the first bytes of a request and of a reply


def unpack(payload):
    return msgpack.unpackb(payload, strict_map_key=False, object_pairs_hook=list, ext_hook=unpack_extension)


def unpack_extension(code, data):
    return f"extension {code}", data


def readable(encoding, message):
    """Decode a message without the package. Its spelling may change, as that of marshal does with Python's version."""
    payload = bytes.fromhex(message["payload"])
    if encoding == "msgpack" or (encoding == "fast" and payload.startswith(FAST_MESSAGES)):
        data = unpack(payload)
    elif encoding == "json":
        data = json.loads(payload)
    elif encoding == "marshal":
        data = marshal.loads(payload)
    else:
        data = ast.unparse(ast.parse(payload))
    return message | {"payload": repr(data)}


@pytest.fixture(scope="module")
def client(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=typed_calls.TIMEOUT) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def server(client):
    with tapped_calls.serving(client) as server:
        yield server


@pytest.mark.parametrize("release", RECORDED)
@pytest.mark.parametrize("encoding", typed_calls.ENCODINGS)
def test_calls_match_the_record(client, server, release, encoding):
    recorded = recorded_calls(release, encoding)
    assert recorded
    got, want = {}, {}
    with tapped_calls.caller(client, server, encoding) as call:
        for case, then in recorded.items():
            now = call(case, then)
            for part in "argument", "result":
                got[case, part] = now[part]
                want[case, part] = then[part]
            for part in "request", "reply":
                got[case, part] = readable(encoding, now[part])
                want[case, part] = readable(encoding, then[part])
    assert got == want
