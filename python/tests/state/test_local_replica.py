"""LocalReplica. Each test with the fixture ``host`` also runs on real nodes, so that the two cannot drift apart."""

import asyncio
import contextlib
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica
from waiting import wait_until

BOUND = 60


@dataclass
class Transfer:
    source: str
    target: str
    amount: Decimal


@pc.typed
class Bank:
    def __init__(self, topic, container=pc.Table):
        self.topic = topic
        self.accounts = container()

    def open(self, balances: dict[str, Decimal]) -> None:
        self.accounts.update(balances)

    def transfer(self, source: str, target: str, amount: Decimal, delay: float | None = None) -> Transfer:
        transfer = Transfer(source, target, amount)
        pc.current_call().publish(self.topic, transfer, type=Transfer, key=source, delay=delay)
        self.accounts[source] -= amount
        self.accounts[target] += amount
        return transfer

    @pc.read_only
    def balances(self) -> dict[str, Decimal]:
        return dict(self.accounts.items())


@pc.atomic(False)
class Counter:
    """It is neither atomic nor typed, and has no table at first."""

    def __init__(self, topic):
        self.topic = topic
        self.count = 0

    def add(self, id=""):
        self.count += 1
        pc.current_call().publish(self.topic, self.count, id=id)
        return self.count

    def add_and_raise(self):
        self.add()
        raise KeyError("half done")

    def add_and_spoil(self):
        self.add()
        self.lock = threading.Lock()

    def add_and_lose_a_peer(self):
        self.add()
        raise Pyro5.errors.CommunicationError("of a nested call")

    async def add_later(self):
        await asyncio.sleep(0)
        return self.add()

    @Pyro5.api.oneway
    def add_unanswered(self):
        self.add()

    def gain_table(self):
        self.table = pc.Table({1: 2})

    def lose_table(self):
        del self.table

    def stream(self):
        return iter([1])

    def echo(self, value):
        return value

    @pc.read_only
    def publish_in_a_read(self):
        pc.current_call().publish(self.topic, 0)

    @pc.read_only
    def change_in_a_read(self):
        self.count += 100

    @pc.read_only
    def context(self):
        return [pc.current_call().caller, pc.current_call().time_left]

    @property
    def value(self):
        return self.count

    @value.setter
    def value(self, count):
        self.count = count


class LocalHost:
    def __init__(self, stack):
        self.topic = "events"
        self._stack = stack

    def serve(self, obj, **options):
        self._replica = self._stack.enter_context(LocalReplica(obj, **options))
        return self._replica.proxy()

    def events(self, count, type=None):
        return self._replica.published(self.topic.upper(), type)


class RealHost:
    def __init__(self, stack, address):
        self.topic = f"paired-{uuid.uuid4()}"
        self._stack = stack
        self._cluster = stack.enter_context(pc.connect(address, timeout=BOUND))
        self._cluster.create_topic(self.topic)

    def serve(self, obj, **options):
        server = pc.Server(self.topic, obj, replicated=True, cluster=self._cluster, drain_timeout=0, **options)
        assert self._stack.enter_context(server).ready.wait(BOUND)
        return self._cluster.proxy(self.topic, type(obj))

    def events(self, count, type=None):
        with self._cluster.subscribe(self.topic.upper(), durable="test", type=type) as events:
            received = []
            for _ in range(count):
                with events.get(BOUND) as event:
                    received.append(event)
            return received


@pytest.fixture(params=["local", "real"])
def host(request):
    with contextlib.ExitStack() as stack:
        if request.param == "local":
            yield LocalHost(stack)
        else:
            yield RealHost(stack, request.getfixturevalue("shared_cluster").address)


@pytest.mark.parametrize("container", [dict, pc.Table])
def test_calls_are_converted_and_rolled_back_with_their_events(host, container):
    bank = host.serve(Bank(host.topic, container))
    bank.open({"ann": "100", "joe": 0})
    with pytest.raises(KeyError, match="nobody"):
        bank.transfer("ann", "nobody", Decimal(1))
    with pytest.raises(pc.InvalidArgument):
        bank.transfer("ann", "joe", "a lot")
    transfer = Transfer("ann", "joe", Decimal("0.10"))
    assert bank.transfer("ann", "joe", "0.10") == transfer

    assert bank.balances() == {"ann": Decimal("99.90"), "joe": Decimal("0.10")}
    [event] = host.events(1, Transfer)
    assert (event.data, event.key, event.id) == (transfer, "ann", "")


def test_concurrent_calls_run_in_turn_within_the_limit_of_tables(host):
    bank = host.serve(Bank(host.topic), max_table_bytes=2000)
    bank.open({"ann": 100, "joe": 0})
    with pytest.raises(Pyro5.errors.PyroError, match="max_table_bytes"):
        bank.open(dict.fromkeys(map(str, range(100)), 0))
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: bank.transfer("ann", "joe", 1), range(40)))
    assert bank.balances() == {"ann": 60, "joe": 40}
    assert len(host.events(40)) == 40


def test_a_call_that_is_not_atomic_is_undone_only_if_it_cannot_be_saved(host):
    counter = host.serve(Counter(host.topic))
    for change_of_form in counter.gain_table, counter.lose_table, counter.context:
        with pytest.raises(KeyError):
            counter.add_and_raise()
        with pytest.raises(Pyro5.errors.PyroError, match=r"the call was rolled back: .*cannot save Counter\.lock"):
            counter.add_and_spoil()
        change_of_form()
    assert counter.add(id="last") == 4
    assert [(event.data, event.id) for event in host.events(4)] == [(1, ""), (2, ""), (3, ""), (4, "last")]


def test_each_kind_of_call_runs_once(host):
    counter = host.serve(Counter(host.topic))
    counter.value = 10
    assert counter.add_later() == 11
    with pytest.raises(Pyro5.errors.PyroError, match="of a nested call"):
        counter.add_and_lose_a_peer()
    assert counter.add_unanswered() is None
    wait_until(lambda: counter.value == 13)
    assert [event.data for event in host.events(3)] == [11, 12, 13]


def test_what_a_replica_refuses_or_changes(host):
    counter = host.serve(Counter(host.topic))
    with pytest.raises(TypeError, match="cannot return an iterator"):
        counter.stream()
    with pytest.raises(TypeError, match="read-only call commits nothing"):
        counter.publish_in_a_read()
    with pytest.raises(pc.PyroError, match="Counter.count has changed"):
        counter.change_in_a_read()
    assert counter.value == 0
    with pytest.raises(AttributeError):
        counter.unknown()
    assert counter.echo([(1, 2), {3}]) == [(1, 2), {3}]
    pytest.raises(pc.InvalidArgument, counter.echo, Decimal(1)).match("would not arrive equal")
    assert counter.context() == [None, None]


def test_an_interceptor_can_undo_an_atomic_call(host):
    @contextlib.contextmanager
    def audit(invocation):
        yield
        if invocation.method == "transfer":
            raise PermissionError("no transfers today")

    bank = host.serve(Bank(host.topic), interceptors=[audit])
    bank.open({"ann": 1, "joe": 0})
    with pytest.raises(PermissionError):
        bank.transfer("ann", "joe", 1)
    assert bank.balances() == {"ann": 1, "joe": 0}


def test_each_proxy_has_its_own_caller():
    with LocalReplica(Counter("events")) as replica:
        proxies = [replica.proxy(caller=caller) for caller in ("ann", "zoë", None)]
        assert [proxy.context()[0] for proxy in proxies * 2] == ["ann", "zoë", None] * 2
        with pytest.raises(TypeError, match="caller"):
            replica.proxy(caller=7)


def test_events_are_listed_by_topic_with_their_delay():
    with LocalReplica(Bank("transfers")) as replica:
        replica.proxy().open({"ann": 5, "joe": 0})
        replica.proxy().transfer("ann", "joe", 1, delay=900)
        replica.proxy().transfer("ann", "joe", 2)
    assert [event.delay for event in replica.published("transfers")] == [900, 0]
    assert replica.published("others") == []
    with pytest.raises(pc.SerializeError):
        replica.published("transfers", int)


def test_a_snapshot_has_only_what_is_committed():
    with LocalReplica(Counter("events")) as replica:
        counter = replica.proxy()
        counter.add()
        with pytest.raises(pc.PyroError, match="change_in_a_read only reads, but Counter.count has changed"):
            counter.change_in_a_read()
        assert (counter.value, replica.snapshot().count) == (1, 1)


def test_a_snapshot_and_the_replica_do_not_change_each_other():
    initial = Bank("transfers")
    with LocalReplica(initial) as replica:
        bank = replica.proxy()
        bank.open({"ann": 5, "joe": 0})
        before = replica.snapshot()
        bank.transfer("ann", "joe", 1)
        with pytest.raises(TypeError, match="only while a call runs"):
            replica.snapshot().accounts["ann"] = Decimal(1000)
        assert dict(before.accounts) == {"ann": 5, "joe": 0}
        assert bank.balances() == {"ann": 4, "joe": 1}
        with pytest.raises(TypeError, match="use a proxy"):
            initial.accounts["ann"] = Decimal(1)

    assert replica.snapshot().accounts["ann"] == 4
    initial.accounts["ann"] = Decimal(1)
    with pytest.raises(pc.CommunicationError):
        bank.balances()


def test_the_settings_of_a_real_cluster_are_not_used(monkeypatch):
    for name in "NS", "CONTEXT", "SECRET_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY":
        monkeypatch.setenv(f"PCLUSTER_{name}", "/no such/thing")
    monkeypatch.setenv("PCLUSTER_SERVE_ACL", "true")
    monkeypatch.setattr(Pyro5.config, "SSL", True)
    with LocalReplica(Counter("events")) as replica:
        assert replica.proxy().add() == 1


def test_only_its_own_proxies_may_call():
    with LocalReplica(Counter("events")) as replica, Pyro5.api.Proxy(replica._server.uri) as stranger:
        for call in stranger.add, stranger.pc_get_state:
            with pytest.raises(Pyro5.errors.SecurityError):
                call()
        assert replica.snapshot().count == 0


def test_a_path_in_place_of_the_object_is_refused():
    with pytest.raises(TypeError, match="the object comes first"):
        LocalReplica("bank.state")
