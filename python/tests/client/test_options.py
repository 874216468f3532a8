"""The options of a proxy, with real servers, threads and asyncio. The tests in simulation/ have the detailed rules."""

import asyncio
import contextlib
import threading
import uuid
from collections.abc import AsyncIterator
from datetime import timedelta
from decimal import Decimal
from typing import Protocol

import Pyro5.api
import pyro_cluster as pc
import pytest
from runtimes import by_key
from things import BOUND, Thing, daemon_of, group_of, names
from waiting import wait_until


class DatabaseDown(Exception):
    pass


@pc.typed
class Prices:
    def __init__(self, number):
        self._number, self._runs = number, 0
        self._error, self._proceed = None, threading.Event()
        self._proceed.set()

    def _work(self):
        self._runs += 1
        self._proceed.wait(BOUND)
        if self._error:
            raise self._error
        return Decimal(self._number)

    @pc.read_only
    def price(self, key: str = "", retry_on: int = 0) -> Decimal:
        return self._work()

    def order(self) -> Decimal:
        return self._work()

    def members(self) -> str:
        return "the object's own method"

    def feed(self) -> AsyncIterator[int]:
        async def numbers():
            yield self._number

        return numbers()


@contextlib.contextmanager
def serving(shared_cluster, *objects, **options):
    """Serve a group whose first member gets all calls while it is healthy, and yield its name."""
    name = uuid.uuid4().hex
    with contextlib.ExitStack() as stack:
        for each, weight in zip(objects, [1_000_000, 1], strict=False):
            server = pc.Server(name, each, cluster=shared_cluster.address, weight=weight, drain_timeout=0, **options)
            assert stack.enter_context(server).ready.wait(BOUND)
        yield name


@pytest.fixture
def pair(shared_cluster):
    first, second = Prices(0), Prices(1)
    with serving(shared_cluster, first, second) as name:
        yield name, first, second
        first._proceed.set()


@pytest.mark.parametrize("earlier_calls", [0, 2], ids=["slow path", "fast path"])
@pytest.mark.parametrize("option", ["retry_on", "hedge_after", "Unavailable"])
def test_a_typed_call_goes_to_the_other_member(cluster, pair, option, earlier_calls):
    name, first, _ = pair
    options = {"retry_on": {"retry_on": DatabaseDown}, "hedge_after": {"hedge_after": 0.05}, "Unavailable": {}}[option]
    for _ in range(earlier_calls):
        assert cluster.proxy(name, Prices).price() == 0
    if option == "hedge_after":
        first._proceed.clear()
    else:
        first._error = DatabaseDown() if option == "retry_on" else pc.Unavailable("no database")
    price = cluster.proxy(name, Prices, **options).price(key="tea", retry_on=3)
    assert (type(price), price) == (Decimal, 1)


def test_retry_on_exception_does_not_repeat_an_invalid_argument(cluster, pair):
    with pytest.raises(pc.InvalidArgument) as raised:
        cluster.proxy(pair[0], retry_on=Exception).price(key=1)
    first = max(cluster.members(pair[0]), key=lambda member: member.weight)
    assert first.uri.partition("@")[2] in str(raised.value.__cause__)


def test_a_typed_call_by_key_stays_with_its_member(cluster, pair):
    name, first, second = pair
    prices = by_key(cluster.proxy(name, Prices, retry_on=DatabaseDown), "ann")
    assert [prices.price(key="tea") for _ in range(3)] == [Decimal(0)] * 3
    assert prices.members() == "the object's own method"
    first._error = pc.Unavailable("no database")
    with pytest.raises(pc.NotExecuted) as raised:
        prices.order()
    assert (raised.value.code, second._runs) == ("unavailable", 0)


def test_a_stub_keeps_its_generators_in_a_block(shared_cluster, pair):
    class Feed(Protocol):
        def feed(self) -> AsyncIterator[int]: ...

    async def main():
        cluster = await pc.aio.connect(shared_cluster.address, timeout=BOUND)
        async with cluster, cluster.stub(pair[0], Feed) as stub:
            return [number async for number in stub.feed()]

    assert asyncio.run(main()) == [0]


def test_a_stub_by_key_keeps_its_generators(shared_cluster, pair):
    class Feed(Protocol):
        def feed(self) -> AsyncIterator[int]: ...

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            return [number async for number in pc.by_key(cluster.stub(pair[0], Feed), "ann").feed()]

    assert asyncio.run(main()) == [0]


@Pyro5.api.expose
class Stock(Thing):
    reads = 0

    @pc.read_only
    def read(self):
        self.reads += 1
        raise ValueError("broken")


def test_a_session_is_not_retried_but_another_call_of_a_stock_server_is(cluster, shared_cluster):
    objects = Stock(), Stock()
    with contextlib.ExitStack() as stack:
        name = group_of(shared_cluster, *(stack.enter_context(daemon_of(each)) for each in objects))
        proxy = cluster.proxy(name, Stock, retry_on=ValueError)
        with pytest.raises(ValueError, match="broken"):
            proxy.read()
        assert [each.reads for each in objects] == [1, 1]
        with proxy as session, pytest.raises(ValueError, match="broken"):
            session.read()
        assert sum(each.reads for each in objects) == 3


class Counter:
    def __init__(self):
        self.count = 0

    def add(self):
        self.count += 1
        return self.count


class Replicated(Counter):
    reads = 0

    @pc.read_only
    def fail(self):
        Replicated.reads += 1
        raise ValueError("broken")


ALL_OPTIONS = {"retry_on": ValueError, "hedge_after": 0.05, "silence_timeout": 0.3}


def warned_options(caplog):
    return sorted(record.args[0] for record in caplog.records if "has no effect" in record.msg)


def test_options_without_effect_warn_once_and_the_call_is_made(cluster, shared_cluster, caplog):
    with serving(shared_cluster, Counter()) as name:
        proxy = cluster.proxy(name, Counter, **ALL_OPTIONS)
        assert [proxy.add(), proxy.add()] == [1, 2]
        assert warned_options(caplog) == ["hedge_after", "retry_on"]

        caplog.clear()
        assert by_key(cluster.proxy(cluster.lookup(name), Counter, **ALL_OPTIONS), "ann").add() == 3
        assert warned_options(caplog) == ["by_key", "hedge_after", "retry_on", "silence_timeout"]


def test_options_that_apply_do_not_warn(cluster, pair, caplog):
    by_key(cluster.proxy(pair[0], Prices, **ALL_OPTIONS), "ann").price()
    assert warned_options(caplog) == []


def test_a_replicated_object_is_called_without_the_options(cluster, shared_cluster, caplog):
    name, before = uuid.uuid4().hex, Replicated.reads
    with pc.Server(name, Replicated(), cluster=shared_cluster.address, replicated=True) as server:
        assert server.ready.wait(BOUND)
        proxy = cluster.proxy(name, Replicated, **ALL_OPTIONS)
        assert by_key(proxy, "ann").add() == 1
        with pytest.raises(ValueError, match="broken"):
            proxy.fail()
    assert Replicated.reads == before + 1
    assert warned_options(caplog) == ["by_key", "hedge_after", "retry_on", "silence_timeout"]


@pytest.mark.parametrize(
    ("options", "error", "text"),
    [
        ({"retry_on": "ValueError"}, TypeError, "an exception class"),
        ({"retry_on": (ValueError, ValueError())}, TypeError, "an exception class"),
        ({"retry_on": KeyboardInterrupt}, TypeError, "an exception class"),
        ({"retry_on": pc.NotExecuted}, ValueError, "NotExecuted is not one of them"),
        ({"retry_on": pc.InvalidArgument}, ValueError, "InvalidArgument is not one of them"),
        ({"hedge_after": 0}, ValueError, "positive"),
        ({"hedge_after": float("nan")}, ValueError, "positive"),
        ({"hedge_after": True}, ValueError, "positive"),
        ({"hedge_after": timedelta(seconds=1)}, TypeError, "total_seconds"),
        ({"silence_timeout": 0.05}, ValueError, "at least 0.1 s"),
    ],
)
def test_a_wrong_value_is_refused_when_the_proxy_is_made(cluster, options, error, text):
    with pytest.raises(error, match=text):
        cluster.proxy("prices", **options)


def test_by_key_refuses_what_is_not_a_proxy_or_a_string(cluster):
    with pytest.raises(TypeError, match="want a proxy"):
        pc.by_key("prices", "ann")
    with pytest.raises(TypeError, match="must be a string"):
        by_key(cluster.proxy("prices"), 7)


def test_members_lists_the_dead_too(cluster, shared_cluster):
    with serving(shared_cluster, Counter(), zone="east") as name:
        with daemon_of(Stock()) as stopped, names(shared_cluster) as nodes:
            nodes.join(name, stopped, "old")
        wait_until(lambda: not all(member.alive for member in cluster.members(name)))
        alive, dead = sorted(cluster.members(name), key=lambda member: not member.alive)
        uri = cluster.lookup(name)
        assert alive == pc.Member(uri, uri, "east", 1_000_000, alive=True, standby=False, reason="")
        assert (dead.id, dead.uri, dead.weight, dead.alive) == ("old", stopped, 1, False)
        assert dead.reason
    with pytest.raises(pc.NamingError):
        cluster.members("no such group")
