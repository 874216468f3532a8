"""Packed messages deliver what serpent does, and what was accepted can be read."""

import collections
import datetime as dt
import enum
import math
import os
import random
import struct
import subprocess
import time
import uuid
from decimal import Decimal
from fractions import Fraction
from types import SimpleNamespace

import msgpack
import numpy
import Pyro5.api
import pyro_cluster as pc
import pytest
import serpent
from Pyro5.serializers import serializers
from pyro_cluster._codec import _msgpack, _packed, _serpent, _values
from pyro_cluster._codec._encoding import ClientCodec, ServerCodec

SERPENT, MSGPACK = serializers["serpent"], serializers["msgpack"]


class Level(enum.IntEnum):
    LOW = 1


class Text(str):
    pass


KEYS = ["", "a", "é\0", "data", "encoding", 0, 1, -(2**63), 2**64 - 1, True]
ODD_KEYS = [None, 1.0, (1, 2), Level.LOW, Decimal(1), "__class__", "\ud800", 2**64, dt.date.min]
LEAVES = [*KEYS, None, -0.0, 0.1, math.nan, -math.inf, b"", b"\xff", bytearray(b"x"), Decimal("9.990")]
LEAVES += [uuid.UUID(int=7), dt.datetime.fromisoformat("2026-01-31T22:00+01:00"), dt.time(1), dt.timedelta(1.5)]
ODD_LEAVES = [*ODD_KEYS, 1j, memoryview(b"x"), msgpack.ExtType(1, b"\x90"), msgpack.Timestamp(1), object()]
ODD_LEAVES += [KeyError(1), collections.deque([1]), collections.OrderedDict(a=1), collections.Counter("aa")]
ODD_LEAVES += [{"data": "eA==", "encoding": "base64"}, {"__class__": "float", "value": "1"}]
ODD_KEYS += [Text("a")]  # as a value it keeps its content, unlike with serpent


def generate(rng, depth):
    def pick(usual, odd):
        return rng.choice(odd if rng.random() < 0.08 else usual)

    kind, count = rng.choice([None, list, tuple, dict, dict, set, frozenset]), range(rng.randrange(4))
    if kind is None or not depth:
        return pick(LEAVES, ODD_LEAVES)
    if kind is dict:
        return {pick(KEYS, ODD_KEYS): generate(rng, depth - 1) for _ in count}
    return kind(generate(rng, depth - 1) if kind in (list, tuple) else pick(KEYS, ODD_KEYS) for _ in count)


def exact(value):
    if isinstance(value, dict | list | tuple | set):
        items = map(exact, value.items() if isinstance(value, dict) else value)
        return f"{type(value).__name__}({', '.join(sorted(items) if isinstance(value, set) else items)})"
    return repr(value)


def outcome(function):
    try:
        return exact(function())
    except Exception as error:  # noqa: BLE001 (it is the outcome)
        return type(error)


def assert_like_serpent(value):
    client, server = ClientCodec(SERPENT, direct=True), ServerCodec(SERPENT, {}, packs=True, typed=False)
    call = ("object", "method", (value,), {"key": value})
    stock = outcome(lambda: SERPENT.loadsCall(serpent.dumps(call, module_in_classname=True, bytes_repr=True)))
    assert outcome(lambda: server.loadsCall(client.dump_call(*call)[0])) == stock, value

    server.loadsCall(client.dump_call("object", "method", (), {})[0])
    stock = outcome(lambda: _serpent.restore_bytes(SERPENT.loads(SERPENT.dumps(value))))
    if not isinstance(stock, str) and isinstance(outcome(lambda: SERPENT.dumps(value)), str):
        stock = pc.SerializeError  # whatever Pyro5 raises for a result that it cannot read
    got = outcome(lambda: client.load_result(SimpleNamespace(data=server.dumps(value, {}), annotations={}), False))
    assert got == stock, value


def test_random_values_arrive_as_with_serpent():
    rng = random.Random(1)
    values = [generate(rng, 3) for _ in range(2000)]
    for value in values:
        assert_like_serpent(value)
    assert 1000 < sum(_packed.pack([value], [value]) is not None for value in values) < 1900


def test_cycles_and_deep_values():
    cycle, deep = [], []
    cycle += [(cycle,)] * 50
    for _ in range(250):
        deep = [deep]
    assert_like_serpent(cycle)
    assert_like_serpent(deep)


def test_registered_classes_keep_their_encoding():
    Pyro5.api.register_class_to_dict(dt.date, lambda day: {"year": day.year})
    try:
        assert_like_serpent([dt.datetime.now(dt.UTC)])
    finally:
        Pyro5.api.unregister_class_to_dict(dt.date)


class Echo:
    def echo(self, value):
        return value


@pytest.mark.parametrize("replicated", [False, True])
def test_two_ends_with_the_package_pack(cluster, shared_cluster, monkeypatch, replicated):
    name, unpacked, unpack = f"echo-{uuid.uuid4()}", [], _packed.unpack
    monkeypatch.setattr(_packed, "unpack", lambda data: unpacked.append(unpack(data)) or unpacked[-1])
    monkeypatch.setattr(_packed, "unpack_call", _packed.unpack)  # The server's fast path has its own decoder.
    with pc.Server(name, Echo(), cluster=shared_cluster.address, replicated=replicated) as server:
        assert server.ready.wait(60)
        proxy = cluster.proxy(name)
        for value in [2] * 10 + [2**64, (3, {4}), [0.0] * 50_000]:  # the first call through each node is in serpent
            assert proxy.echo(value) == value
        assert [name, "echo", [2], {}] in unpacked and [2] in unpacked
        late = dt.datetime.fromisoformat("9000-01-01T00:00:00.000001")  # a float of seconds would round it
        assert cluster.proxy(name, serializer="msgpack").echo(late) == late


class Counter:
    count = 0

    def add(self, amount):
        self.count += amount
        return self.count


def test_calls_fall_back_to_serpent_in_active_mode(shared_cluster, monkeypatch):
    name, address = "packed-counter", shared_cluster.address
    with (
        pc.connect(address, timeout=60) as cluster,
        pc.Server(name, Counter(), cluster=address, replicated=True) as server,
    ):
        assert server.ready.wait(60)
        counter = cluster.proxy(name)
        assert [counter.add(1) for _ in range(5)] == [1, 2, 3, 4, 5]
        command = [os.environ["PCLUSTER_PROGRAM"], "replicate", name, "--mode", "active"]
        subprocess.run(command, env=os.environ | {"PCLUSTER_NS": address}, check=True)
        monkeypatch.delattr(_packed, "unpack")
        assert [counter.add(1) for _ in range(5)] == [6, 7, 8, 9, 10]


def test_naive_datetimes_keep_their_time_across_zones():
    times, annotations = [dt.datetime.fromisoformat(f"2026-03-08T0{hour}:30") for hour in (1, 2, 3)], {}
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", "EST5EDT,M3.2.0,M11.1.0")
            time.tzset()
            payload = _msgpack.dump(times, annotations)
            assert payload == MSGPACK.dumps(times)
    finally:
        time.tzset()
    assert _msgpack.parse(payload, annotations["PCTZ"], classes=True) == times


@pytest.mark.parametrize("serializer", [SERPENT, MSGPACK])
@pytest.mark.parametrize("value", [{"mean": numpy.float64(-1.5)}, {b"key": 1}, {1: 2}, {(1, b"x"): 2}])
def test_stored_events_are_readable(serializer, value):
    assert _values.load(serializer, serializer.dumps(value), "") == value


def test_zero_time_of_go():
    payload = msgpack.packb(msgpack.ExtType(0x32, struct.pack("<d", -62135596800)))
    assert _values.load(MSGPACK, payload, "").isoformat() == "0001-01-01T00:00:00"


def test_unreadable_values():
    class Length(float):
        def __repr__(self):
            return "Length()"

    assert SERPENT.loads(_values.dump_event(SERPENT, numpy.float64(1.5))) == 1.5
    with pytest.raises(pc.SerializeError, match="not published"):
        _values.dump_event(SERPENT, {Fraction(1, 2): "half"})
    with pytest.raises(pc.SerializeError, match="it ran: ValueError"):
        _values.load(SERPENT, SERPENT.dumps(Length()), "it ran")
