"""The fast paths of the client and the server are optimizations, which must be indistinguishable from the slow path."""

import asyncio
import collections
import contextlib
import contextvars
import dataclasses
import datetime
import itertools
import socket
import subprocess
import threading
import uuid

import Pyro5.api
import pyro_cluster as pc
import pytest
from fast_paths import without_fast_path
from Pyro5.api import current_context
from pyro_cluster._client._member import PROBE_AFTER
from pyro_cluster._client._slow_path import SlowPath
from pyro_cluster._server import _fast_path as server_fast_path
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._stats import STATS
from pyro_cluster._settings._config import find_program
from pyro_cluster.testing import LocalCluster
from things import BOUND
from waiting import wait_until

SESSION = contextvars.ContextVar("session", default=None)


@dataclasses.dataclass
class Point:
    x: int


class Shop:
    def __init__(self):
        self.entered, self.proceed = threading.Event(), threading.Event()
        self.ids = []

    def add(self, a: int, b: int = 0) -> int:
        return a + b

    def echo(self, value):
        return value

    def pad(self, size: int) -> str:
        return "x" * size

    def keywords(self, **given):
        return given

    def move(self, point: Point) -> Point:
        return point

    def repeat(self, point: Point, count: int) -> list[Point]:
        return [point] * count

    def fail(self):
        raise LookupError("sold out")

    def leave(self):
        raise SystemExit(3)

    def unsendable(self):
        return threading.Lock()

    def count(self, n: int):
        yield from range(n)

    async def later(self):
        await asyncio.sleep(0)
        return pc.current_call().caller

    def session(self):
        return SESSION.get()

    async def session_later(self):
        return SESSION.get()

    async def sessions(self):
        yield SESSION.get()
        raise LookupError("sold out")

    def slow(self):
        threading.Event().wait(PROBE_AFTER * 1.2)
        return "done"

    def context(self):
        call, context = pc.current_call(), current_context
        has_own_id = context.correlation_id.hex == call.id
        known = context.msg_flags, context.serializer_id, sorted(context.annotations), context.client_sock_addr[0]
        return repr((call.caller, 0 < call.time_left <= BOUND + 1, has_own_id, *known))

    @pc.idempotent
    def lose_first_reply(self):
        self.ids.append(pc.current_call().id)
        if len(self.ids) % 2:
            current_context.client.sock.shutdown(socket.SHUT_RDWR)
        return self.ids[-1] == self.ids[-2:][0] and self.ids.count(self.ids[-1])

    def lose_reply(self, is_lost):
        if is_lost:
            current_context.client.sock.shutdown(socket.SHUT_RDWR)

    def hold(self, does_hold):
        if does_hold:
            self.entered.set()
            self.proceed.wait(BOUND)
        return does_hold


@pc.typed
class TypedShop(Shop):
    pass


VALUES = [
    None,
    True,
    -1,
    2**64,
    0.5,
    "tea",
    "\ud800",
    b"\0",
    "x" * 200,
    "x" * 20_000,
    "x" * 300_000,
    [1, {"a": (2, {3})}],
]
CALLS = [
    lambda shop: shop.add(1, 2),
    lambda shop: shop.add(a=1, b=2),
    lambda shop: shop.add("1", 2),
    lambda shop: shop.add(1, 2, 3),
    *(lambda shop, value=value: shop.echo(value) for value in VALUES),
    lambda shop: shop.echo(datetime.date(2001, 2, 3)),
    lambda shop: shop.echo(threading.Lock()),
    lambda shop: shop.keywords(data="dGVh", encoding="base64"),
    lambda shop: shop.keywords(__class__="float", value="1"),
    lambda shop: shop.move(Point(1)),
    lambda shop: (shop.move(point=Point(1)), current_context.response_annotations),
    lambda shop: shop.move(Point("one")),
    lambda shop: shop.move(Point(2**64)),
    lambda shop: shop.move(Point(1), 2),
    *(lambda shop, count=count: shop.repeat(Point(1), count) for count in (0, 100, 5000)),
    lambda shop: shop.fail(),
    lambda shop: shop.leave(),
    lambda shop: shop.unsendable(),
    lambda shop: list(shop.count(2)),
    lambda shop: shop.later(),
    lambda shop: shop.context(),
    lambda shop: shop.lose_first_reply(),
    lambda shop: (shop.lose_reply(False), shop.lose_reply(True)),
]


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("fast-path") / "pki"
    for args in ["init", directory], ["issue", directory, "--for", "node", "n1", "--host", "127.0.0.1"]:
        subprocess.run([find_program(), "tls", *args], check=True, capture_output=True)
    return {"CA": directory / "ca.pem", "CERT": directory / "n1.pem", "KEY": directory / "n1.key"}


@pytest.fixture(params=["plain", "tls"])
def address(request, monkeypatch):
    if request.param == "plain":
        yield request.getfixturevalue("shared_cluster").address
        return
    files = request.getfixturevalue("certificates")
    for name, path in files.items():
        monkeypatch.setenv("PCLUSTER_TLS_" + name, str(path))
    args = [f"--tls-cert={files['CERT']}", f"--tls-key={files['KEY']}", f"--tls-client-ca={files['CA']}"]
    with LocalCluster(1, args) as nodes:
        yield nodes.address


@pytest.fixture
def slow_calls(monkeypatch):
    """Counts the calls of each object that have taken the slow path, at each end."""
    counts, go_on, dispatch = collections.Counter(), SlowPath.go_on, Dispatcher.dispatch

    def counted_go_on(self, member):
        counts["client", self._group.name] += 1
        return go_on(self, member)

    def counted_dispatch(self, *args):
        counts["server", self.name] += 1
        return dispatch(self, *args)

    monkeypatch.setattr(SlowPath, "go_on", counted_go_on)
    monkeypatch.setattr(Dispatcher, "dispatch", counted_dispatch)
    return counts


@contextlib.contextmanager
def served(address, cls, count=1, **options):
    name, shop = uuid.uuid4().hex, cls()
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(pc.Server(name, shop, cluster=address, drain_timeout=0, **options))
        stack.callback(shop.proceed.set)
        yield name, shop


def outcome(call, proxy, name):
    try:
        return repr(call(proxy))
    except (pc.NotExecuted, pc.OutcomeUnknown) as error:
        return type(error)  # the text has the port, and the words of the operating system
    except Exception as error:  # noqa: BLE001 (it is compared)
        return type(error), str(error).replace(name, "NAME")


def counts_of(name):
    STATS.catch_up()
    return {method: stats.outcomes for (served, method), stats in STATS.methods.copy().items() if served == name}


@pytest.mark.parametrize("cls", [Shop, TypedShop])
@pytest.mark.long
def test_all_ways_have_the_same_outcomes(connect, address, monkeypatch, cls):
    def observe(*slow_ends):
        with monkeypatch.context() as patch, served(address, cls) as (name, _), connect(address) as cluster:
            without_fast_path(patch, *slow_ends)
            proxy = cluster.proxy(name, cls, timeout=BOUND)
            # The first call of a method on a connection always takes the slow path.
            outcomes = [outcome(call, proxy, name) for call in CALLS for _ in range(3)]
            outcomes += [proxy.slow(), proxy.slow()]
            wait_until(lambda: sum(counts_of(name)["lose_reply"].values()) == 6)  # no reply says when these have ended
            return outcomes, counts_of(name)

    wanted = observe("client", "server")
    assert wanted[0][:3] == ["3"] * 3
    for slow_ends in (), ("client",), ("server",):
        assert observe(*slow_ends) == wanted, slow_ends


@pytest.mark.parametrize(("cls", "servers", "options"), [(Shop, 1, {}), (TypedShop, 3, {"max_concurrency": 4})])
def test_eligible_calls_take_the_fast_paths(connect, address, slow_calls, cls, servers, options):
    with served(address, cls, servers, **options) as (name, _), connect(address) as cluster:
        proxy = cluster.proxy(name, cls, timeout=BOUND)
        assert [proxy.add(i, 1) for i in range(100)] == list(range(1, 101))
        assert len(proxy.pad(300_000)) == 300_000  # With TLS, this reply takes several writes.
    # Each connection has a first call, and a busy machine may delay some replies.
    assert servers <= slow_calls["client", name] < 30
    assert servers <= slow_calls["server", name] < 30


def test_typed_records_take_the_fast_paths(connect, shared_cluster, slow_calls):
    seen = []

    def note(call):
        seen.append((call.args, call.annotations))
        return contextlib.nullcontext()

    address = shared_cluster.address
    with served(address, TypedShop, interceptors=[note]) as (name, _), connect(address) as cluster:
        proxy = cluster.proxy(name, TypedShop, timeout=BOUND)
        assert [proxy.repeat(Point(1), 2) for _ in range(100)] == [[Point(1)] * 2] * 100
    assert seen == [(({"x": 1}, 2), {})] * 100
    assert slow_calls["client", name] < 30
    assert slow_calls["server", name] < 30


def recorder(events, label):
    """Return an interceptor that notes all that it can see."""

    @contextlib.contextmanager
    def record(call):
        arguments = repr((call.args, call.kwargs))
        carried = {key: (type(value), bytes(value)) for key, value in current_context.annotations.items()}
        events.append((label, call.method, arguments, call.annotations, carried, SESSION.get(), Shop().context()))
        SESSION.set(label)
        try:
            yield
        except Exception as error:
            events.append((label, "rolls back", repr(error), repr(error.__context__)))
            raise
        events.append((label, "commits"))

    return record


def refuse(call):
    raise PermissionError("closed")


@contextlib.contextmanager
def fail_to_commit(call):
    yield
    raise Pyro5.errors.TimeoutError("no commit")


@contextlib.contextmanager
def replace_error(call):
    try:
        yield
    except LookupError as error:
        raise SystemExit(4) from error


@contextlib.contextmanager
def meddle(call):
    call.kwargs["b"] = 5
    yield
    current_context.response_annotations["NOTE"] = b"thanks"


INTERCEPTORS = [
    lambda call: contextlib.nullcontext(),
    lambda call: contextlib.suppress(Exception),
    lambda call: "no context manager",
    refuse,
    fail_to_commit,
    replace_error,
    meddle,
]
INTERCEPTED_CALLS = [
    lambda shop: (shop.add(1), sorted(current_context.response_annotations)),
    lambda shop: shop.add(a=1, b=2),
    lambda shop: shop.echo([1, {"a": (2, {3})}]),
    lambda shop: shop.fail(),
    lambda shop: shop.leave(),
    lambda shop: shop.unsendable(),
    lambda shop: shop.session(),
    lambda shop: shop.session_later(),
    lambda shop: list(shop.count(2)),
    lambda shop: list(shop.sessions()),
]


@pytest.mark.parametrize(("cls", "annotations"), [(Shop, {}), (TypedShop, {"PCTP": b"trace", "USER": b"ann"})])
def test_interceptors_cannot_tell_the_ways_apart(shared_cluster, monkeypatch, cls, annotations):
    middle = None

    def annotate(call):
        call.annotations.update(annotations)
        return contextlib.nullcontext()

    def intercept_with_middle(call):
        return middle(call)

    def observe(*slow_ends):
        nonlocal middle
        events, fast_calls, begin = [], [], server_fast_path.begin
        interceptors = [recorder(events, "outer"), intercept_with_middle, recorder(events, "inner")]
        with (
            monkeypatch.context() as patch,
            served(shared_cluster.address, cls, interceptors=interceptors, max_concurrency=1) as (name, _),
            pc.connect(shared_cluster.address, interceptors=[annotate]) as cluster,
        ):
            without_fast_path(patch, *slow_ends)
            patch.setattr(server_fast_path, "begin", lambda *args: fast_calls.append(None) or begin(*args))
            proxy = cluster.proxy(name, cls, timeout=BOUND)
            for middle, call in itertools.product(INTERCEPTORS, INTERCEPTED_CALLS):
                events.append((middle, outcome(call, proxy, name)))
            return events, counts_of(name), len(fast_calls)

    wanted_events, wanted_counts, fast_calls = observe("client", "server")
    assert fast_calls == 0
    order = [("outer", "add"), ("inner", "add"), ("inner", "commits"), ("outer", "commits")]
    assert [event[:2] for event in wanted_events[:4]] == order

    events, counts, fast_calls = observe()
    assert events == wanted_events
    assert counts == wanted_counts
    # The first call of each connection takes the slow path, and on a busy machine a probe may open another one.
    assert fast_calls > (len(INTERCEPTORS) - 1) * len(INTERCEPTED_CALLS)


def test_a_call_that_has_queued_takes_the_fast_path(shared_cluster, slow_calls):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, max_connections=2) as cluster:
            proxy = cluster.proxy(name, timeout=BOUND)
            return await asyncio.gather(*(proxy.add(i, 1) for i in range(100)))

    with served(shared_cluster.address, Shop) as (name, _):
        assert asyncio.run(main()) == list(range(1, 101))
    assert slow_calls["client", name] < 30


def test_the_reply_to_a_cancelled_call_reaches_no_other(address):
    async def main():
        async with await pc.aio.connect(address, max_connections=1) as cluster:
            proxy = cluster.proxy(name, timeout=BOUND)
            assert await proxy.hold(False) is False
            held = asyncio.create_task(proxy.hold(True))
            await asyncio.to_thread(shop.entered.wait, BOUND)
            held.cancel()
            await asyncio.wait([held])
            shop.proceed.set()
            assert await proxy.hold(False) is False
            assert not any(member.calls for member in proxy._group.members)

    with served(address, Shop) as (name, shop):
        asyncio.run(main())


def test_a_timeout_ends_a_call_that_took_the_fast_path(connect, shared_cluster):
    with served(shared_cluster.address, Shop) as (name, _), connect(shared_cluster.address) as cluster:
        assert cluster.proxy(name, timeout=BOUND).hold(False) is False
        with pytest.raises((pc.OutcomeUnknown, pc.NotExecuted), match="no reply within its timeout"):
            cluster.proxy(name, timeout=PROBE_AFTER / 2).hold(True)
        assert cluster.proxy(name, timeout=BOUND).hold(False) is False


def test_compression_and_the_limit_on_messages_hold(shared_cluster, monkeypatch):
    with served(shared_cluster.address, Shop) as (name, _), pc.connect(shared_cluster.address) as cluster:
        proxy = cluster.proxy(name, timeout=BOUND)
        proxy.echo(1)
        with monkeypatch.context() as patch:
            patch.setattr(Pyro5.config, "COMPRESSION", True)
            assert proxy.echo("x" * 10_000) == "x" * 10_000
        STATS.catch_up()
        stats = STATS.methods[name, "echo"]
        assert max(stats.received, stats.sent) < 1000

        monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", 9000)
        with pytest.raises(Pyro5.errors.ProtocolError, match="too large"):
            proxy.echo("x" * 10_000)


def test_a_server_that_drains_takes_no_call_on_the_fast_path(shared_cluster, monkeypatch):
    dispatchers, answer = [], server_fast_path.FastPath._answer
    monkeypatch.setattr(
        server_fast_path.FastPath, "_answer", lambda *args: dispatchers.append(args[0]._dispatcher) or answer(*args)
    )
    with served(shared_cluster.address, Shop) as (name, _), pc.connect(shared_cluster.address) as cluster:
        proxy = cluster.proxy(name, timeout=BOUND)
        wait_until(lambda: proxy.add(1) and dispatchers)
        dispatchers[0].activity.is_draining = True
        with pytest.raises(pc.NotExecuted):
            cluster.proxy(name, timeout=1).add(1)
