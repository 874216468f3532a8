"""A program written against the first release of the package. It runs unchanged with each version."""

import asyncio
import collections
import dataclasses
import datetime
import decimal
import enum
import json
import sys
import uuid

import pyro_cluster as pc

TIMEOUT = 60


@dataclasses.dataclass
class Point:
    x: int


class Colour(enum.Enum):
    RED = 1


class Overdrawn(Exception):
    def __init__(self, account, missing):
        super().__init__(account)
        self.missing = missing


def unknown_exception():
    class Local(Exception):
        pass

    return Local("only here")


VALUES = {
    "scalars": [None, True, -1, 0.1, -0.0, "größe\n😀"],
    "big int": 2**70,
    "infinity": float("inf"),
    "nan": float("nan"),
    "complex": 1 + 2j,
    "bytes": b"\x00\xff",
    "bytearray": bytearray(b"a"),
    "nested": {"a": [(1, b"b"), ()]},
    "base64 dict": {"data": "YQ==", "encoding": "base64"},
    "tuple": (1, 2),
    "set": {1},
    "empty set": set(),
    "frozenset": frozenset([1]),
    "int key": {1: 2},
    "tuple key": {(1, 2): 3},
    "deque": collections.deque([1]),
    "defaultdict": collections.defaultdict(int, a=1),
    "namedtuple": collections.namedtuple("Pair", "a b")(1, 2),
    "decimal": decimal.Decimal("1.10"),
    "uuid": uuid.UUID(int=1),
    "date": datetime.date(2026, 1, 2),
    "naive datetime": datetime.datetime.fromisoformat("2026-01-02T03:04:05"),
    "aware datetime": datetime.datetime.fromisoformat("2026-01-02T03:04:05+02:00"),
    "timedelta": datetime.timedelta(seconds=90),
    "enum": Colour.RED,
    "dataclass": Point(1),
    "exception": ValueError("as a value"),
}
EXCEPTIONS = {
    "ValueError": ValueError("bad", 1),
    "KeyError": KeyError(("a", 1)),
    "OSError": FileNotFoundError(2, "missing"),
    "TimeoutError": TimeoutError("of the method"),
    "own class": Overdrawn("joe", 5),
    "unknown class": unknown_exception(),
}


class Ordinary:
    def __init__(self):
        self._count = 0

    def describe(self, value):
        return repr(value)

    def value(self, name):
        return VALUES[name]

    def fail(self, name):
        raise EXCEPTIONS[name]

    def add(self):
        self._count += 1
        return self._count


def serve():
    """Serve until standard input ends."""
    with (
        pc.connect(timeout=TIMEOUT) as cluster,
        pc.Server("group", Ordinary(), cluster=cluster, host="127.0.0.1") as group,
        pc.Server("replicated", Ordinary(), cluster=cluster, host="127.0.0.1", replicated=True) as replicated,
    ):
        assert group.ready.wait(TIMEOUT) and replicated.ready.wait(TIMEOUT)
        print("serving", flush=True)
        sys.stdin.read()


def outcome(show, method, *args, **kwargs):
    try:
        return show(method(*args, **kwargs))
    except Exception:  # noqa: BLE001 (each serializer has its own)
        return None


def raised(proxy, name):
    try:
        proxy.fail(name)
    except Exception as error:  # noqa: BLE001 (the class is the result)
        attributes = {key: value for key, value in vars(error).items() if not key.startswith("_")}
        return f"{type(error).__name__} {error.args} {attributes}"
    return "nothing"


def values(target):
    """Return how each value and exception arrives. Values that are refused are left out: they may work later."""
    seen = {}
    with pc.connect(timeout=TIMEOUT) as cluster:
        for serializer in None, "json", "marshal", "msgpack":
            proxy, prefix = cluster.proxy(target, serializer=serializer), serializer or "default"
            for name, value in VALUES.items():
                seen[f"{prefix} argument {name}"] = outcome(str, proxy.describe, value)
                seen[f"{prefix} result {name}"] = outcome(repr, proxy.value, name)
            seen[f"{prefix} keyword nested"] = outcome(str, proxy.describe, value=VALUES["nested"])
            for name in EXCEPTIONS:
                seen[f"{prefix} raises {name}"] = raised(proxy, name)
    return {key: text for key, text in seen.items() if text is not None}


def add():
    async def call():
        async with await pc.aio.connect(timeout=TIMEOUT) as cluster:
            return await cluster.proxy("replicated").add()

    return asyncio.run(call())


def coordinate():
    """Use names, leases and locks, and publish an event."""
    with pc.connect(timeout=TIMEOUT) as cluster:
        with cluster.watch("thing") as watch:
            with cluster.lease(TIMEOUT) as lease:
                cluster.register("thing", "PYRO:thing@127.0.0.1:1", lease=lease)
                seen = [cluster.lookup("thing")]
            seen += [watch.get(TIMEOUT).action for _ in range(2)]
        with cluster.elect("chair", "joe", ttl=TIMEOUT):
            seen.append(cluster.holder("chair").value)
        cluster.create_topic("orders")
        cluster.publish("orders", {"raw": b"\xff", "sizes": [1, 2.5]}, id="first")
        return [*seen, cluster.holder("chair")]


def consume():
    with pc.connect(timeout=TIMEOUT) as cluster, cluster.subscribe("orders", durable="billing") as events:
        event = events.get(TIMEOUT)
        event.ack()
        return repr(event.data)


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:])))
