"""Each generated value arrives equal, or its sender gets an error: with and without hints, in calls, events and HTTP."""

import collections
import contextlib
import dataclasses
import datetime as dt
import enum
import http.client
import json
import math
import random
import urllib.parse
import uuid
from decimal import Decimal
from pathlib import PurePosixPath

import msgspec
import pyro_cluster as pc
import pytest
from generated_runs import COUNT, SEED
from kept_values import NO_HINT
from typed_service import TIMEOUT

REFUSALS = (pc.InvalidArgument, pc.SerializeError, pc.PyroError, TypeError, ValueError)


class Size(enum.Enum):
    SMALL = "s"


class Level(enum.IntEnum):
    HIGH = 2


KEYS = {
    int: [0, -7, 2**40, 2**70],
    str: ["", "7", "NaN", "größe 😀", "a&b=c", "aGk="],
    bool: [True, False],
    Decimal: [Decimal("2.50"), Decimal("1E+30")],
    uuid.UUID: [uuid.UUID(int=1)],
    dt.date: [dt.date(2027, 1, 2)],
    Size: [Size.SMALL],
    Level: [Level.HIGH],
}
LEAVES = KEYS | {
    float: [0.1, -2.0, 1e300, math.inf, -math.inf, math.nan],
    bytes: [b"", b"\xff"],
    complex: [1 + 2j],
    dt.datetime: [dt.datetime.fromisoformat(each) for each in ("2027-01-02T03:04:05.000006", "2027-01-02T03:04+02:00")],
    dt.timedelta: [dt.timedelta(1, 2, 3)],
    PurePosixPath: [PurePosixPath("a/b")],
    dict[str, str]: [{"data": "aGk=", "encoding": "base64"}, {"__class__": "bank.Account"}],
}


def draw(choices, depth=3):
    """Return a hint, and a function that makes values of it."""

    def leaf(table):
        hint = choices.choice(list(table))
        return hint, lambda: choices.choice(table[hint])

    def some(make):
        return [make() for _ in range(choices.randrange(3))]

    kind = choices.choice(["leaf", "leaf", "list", "set", "pair", "dict", "optional", "record"]) if depth else "leaf"
    if kind == "leaf":
        return leaf(LEAVES)
    key, make_key = leaf(KEYS)
    item, make = draw(choices, depth - 1)
    match kind:
        case "list":
            cls = choices.choice([list, tuple, collections.deque])
            return (tuple[item, ...] if cls is tuple else cls[item]), lambda: cls(some(make))
        case "set":
            cls = choices.choice([set, frozenset])
            return cls[key], lambda: cls(some(make_key))
        case "pair":
            return tuple[key, item], lambda: (make_key(), make())
        case "dict":
            return dict[key, item], lambda: {each: make() for each in some(make_key)}
        case "optional":
            return item | None, lambda: choices.choice([None, make()])
    cls = dataclasses.make_dataclass("Record", [("key", key), ("item", item)])
    return cls, lambda: cls(make_key(), make())


def are_equal(sent, arrived):
    if isinstance(sent, float) and math.isnan(sent):
        return isinstance(arrived, float) and math.isnan(arrived)
    if dataclasses.is_dataclass(sent):
        return type(arrived) is type(sent) and are_equal(vars(sent), vars(arrived))
    if isinstance(sent, dict):
        has_keys = isinstance(arrived, dict) and sent.keys() == arrived.keys()
        return has_keys and all(are_equal(item, arrived[key]) for key, item in sent.items())
    if isinstance(sent, list | tuple | collections.deque):
        return type(arrived) is type(sent) and len(sent) == len(arrived) and all(map(are_equal, sent, arrived))
    return sent == arrived


def drawn_cases():
    choices = random.Random(SEED)
    return [(hint, make()) for hint, make in (draw(choices) for _ in range(2 * COUNT))]


CASES = drawn_cases()


def methods_for(number, hint, slot):
    def take(self, value):
        slot.append(value)

    def give(self):
        return CASES[number][1]

    if hint is not NO_HINT:
        take.__annotations__, give.__annotations__ = {"value": hint}, {"return": hint}
    return {f"take{number}": take, f"give{number}": give}


@pytest.fixture(params=["hinted", "unhinted"])
def has_hints(request):
    return request.param == "hinted"


@pytest.fixture
def service(shared_cluster, has_hints):
    """Yield the name and the class of a service that has two methods for each case, and the list of its arguments."""
    slot, methods = [], {}
    for number, (hint, _) in enumerate(CASES):
        methods |= methods_for(number, hint if has_hints else NO_HINT, slot)
    cls = type("Service", (), methods)
    with pc.Server(f"http.{uuid.uuid4()}", cls(), cluster=shared_cluster.address, drain_timeout=0) as server:
        assert server.ready.wait(TIMEOUT)
        yield server.name, cls, slot


@pytest.fixture
def client(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster:
        yield cluster


def check(send, least_share):
    """Send each case, and check that none has changed, and that not too many were refused."""
    changed, refused = [], []
    for number, (hint, value) in enumerate(CASES):
        try:
            arrived = send(number, hint, value)
        except REFUSALS as error:
            refused.append((hint, value, error))
            continue
        if not are_equal(value, arrived):
            changed.append((hint, value, arrived))
    assert changed == []
    assert len(refused) <= (1 - least_share) * len(CASES), refused[:5]
    return refused


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "json", "marshal"])
def test_calls(client, service, has_hints, serializer):
    name, cls, slot = service
    proxy = client.proxy(name, cls, serializer=serializer)

    def as_argument(number, hint, value):
        getattr(proxy, f"take{number}")(value)
        return slot.pop()

    share = 0.8 if has_hints else 0.2
    check(as_argument, share)
    assert slot == [], "a method has run although its argument was refused"
    for hint, value, error in check(lambda number, *_: getattr(proxy, f"give{number}")(), share):
        assert "cannot be read" not in str(error), f"the receiver has refused {value!r} as {hint}, and not the sender"


def test_events(client, has_hints):
    topic = f"values-{uuid.uuid4()}"

    def send(number, hint, value):
        options = {"type": hint} if has_hints else {}
        with client.subscribe(f"{topic}.{number}", **options) as events:
            client.broadcast(f"{topic}.{number}", value, **options)
            try:
                return events.get(TIMEOUT).data
            except pc.SerializeError as error:
                return error  # The sender has got no error, so this counts as a change.

    check(send, 0.8 if has_hints else 0.2)


def in_json(value):
    """Return a value as an HTTP caller writes it: in its wire form, with text for what JSON lacks."""
    if isinstance(value, float) and not math.isfinite(value):
        return {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}[repr(value)]
    if dataclasses.is_dataclass(value):
        return in_json(vars(value))
    if isinstance(value, dict):
        return {in_json(key): in_json(item) for key, item in value.items()}
    if isinstance(value, list | tuple | set | frozenset | collections.deque):
        return [in_json(item) for item in value]
    if isinstance(value, bytes):
        return {"data": msgspec.to_builtins(value), "encoding": "base64"}
    if isinstance(value, dt.timedelta):
        return value.total_seconds()
    return msgspec.to_builtins(value, enc_hook=str)


def test_the_gateway(shared_cluster, service, has_hints):
    name, _, slot = service
    host, port = shared_cluster.addresses[0].split(":")

    def ask(path, body=None):
        gateway.request("POST" if body else "GET", f"/pyro/{name}/{path}", body)
        response = gateway.getresponse()
        text = response.read()
        answer = json.loads(text or "null", parse_constant=lambda word: pytest.fail(f"{word} is no JSON: {text}"))
        if response.status != 200:
            raise ValueError(answer)
        return answer

    def in_body(number, hint, value):
        sent = json.loads(json.dumps(in_json(value)))
        ask(f"take{number}", json.dumps({"args": [sent]}))
        arrived = slot.pop()
        return arrived if has_hints or not are_equal(sent, arrived) else value  # Without hints, JSON arrives.

    def in_url(number, hint, value):
        if hint not in (int, float, bool, str):
            return value
        ask(f"take{number}?value={urllib.parse.quote(str(in_json(value)))}")
        return slot.pop()

    def there_and_back(number, hint, value):
        ask(f"take{number}", json.dumps({"args": [ask(f"give{number}")]}))
        return slot.pop()

    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=TIMEOUT)) as gateway:
        check(in_body, 0.9)
        if has_hints:
            assert check(in_url, 1) == []
            check(there_and_back, 0.8)
