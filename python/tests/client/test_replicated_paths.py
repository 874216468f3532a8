"""Calls of a replicated object go straight to the leader, and take the fast paths, with no other effect than speed."""

import contextlib
import dataclasses
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pyro_cluster as pc
import pytest
from fast_paths import without_fast_path
from Pyro5.api import current_context
from pyro_cluster._client import _policy
from pyro_cluster._client._slow_path import SlowPath
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster.testing import LocalCluster
from things import BOUND
from waiting import wait_until


@dataclasses.dataclass
class Point:
    x: int


class Till:
    def __init__(self):
        self.amounts = []

    def add(self, amount: int) -> int:
        self.amounts.append(amount)
        return sum(self.amounts)

    @pc.atomic(False)
    def add_and_fail(self):
        self.add(100)
        raise LookupError("sold out")

    def fail_atomically(self):
        self.add_and_fail()

    def unsendable(self):
        self.add(1000)
        return threading.Lock()

    @pc.read_only
    def total(self) -> int:
        return sum(self.amounts)

    @pc.read_only
    def publish_in_read(self):
        pc.current_call().publish("sales", 1)

    def echo(self, value):
        return value

    def move(self, point: Point) -> Point:
        return point

    def count(self):
        yield 1

    def context(self):
        call, context = pc.current_call(), current_context
        context.response_annotations["NOTE"] = b"thanks"
        has_own_id = context.correlation_id.hex == call.id
        annotations = {key: bytes(value) for key, value in context.annotations.items()}
        return repr((call.caller, call.time_left, has_own_id, context.msg_flags, annotations))


@pc.typed
class TypedTill(Till):
    pass


def with_context(till):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(current_context, "annotations", {"MINE": b"1"})
        patch.setattr(current_context, "correlation_id", uuid.UUID(int=7))
        return till.context()


CALLS = [
    lambda till: till.add_and_fail(),
    lambda till: till.add(1),
    lambda till: till.add(amount=2),
    lambda till: till.add(1, 2),
    lambda till: till.fail_atomically(),
    lambda till: till.unsendable(),
    lambda till: till.publish_in_read(),
    *(lambda till, value=value: till.echo(value) for value in (None, 2**64, b"\0", "x" * 20_000, [{"a": (2, {3})}])),
    lambda till: till.move(Point(1)),
    lambda till: till.move(Point("one")),
    lambda till: till.count(),
    lambda till: till.context(),
    with_context,
    lambda till: till.total(),
]


def outcome(call, till):
    try:
        return repr(call(till)), {key: bytes(value) for key, value in current_context.response_annotations.items()}
    except Exception as error:  # noqa: BLE001 (it is compared)
        return type(error), str(error)


@pytest.fixture
def clock(monkeypatch):
    """Stops the time of the policy, so that a busy machine does not end its preference for the leader."""
    clock = SimpleNamespace(now=time.monotonic(), monotonic=lambda: clock.now)
    monkeypatch.setattr(_policy, "time", clock)
    return clock


@pytest.mark.parametrize("cls", [Till, TypedTill])
def test_all_paths_have_the_same_outcomes(shared_cluster, monkeypatch, clock, cls):
    def observe(*slow_ends):
        name = uuid.uuid4().hex
        with monkeypatch.context() as patch, pc.connect(shared_cluster.address) as cluster:
            without_fast_path(patch, *slow_ends)
            with pc.Server(name, cls(), cluster=cluster, replicated=True, drain_timeout=0):
                till = cluster.proxy(name, cls, timeout=BOUND)
                # The first call of a method on a connection always takes the slow path.
                return [outcome(call, till) for call in CALLS for _ in range(3)]

    wanted = observe("client", "server")
    assert wanted[-1] == ("309", {})
    assert observe() == wanted


def test_batches_take_the_fast_paths(shared_cluster, monkeypatch, clock):
    name, slow_ends = uuid.uuid4().hex, []
    go_on, call = SlowPath.go_on, Dispatcher._call

    def counted_go_on(self, member):
        slow_ends.append(("client", self._call.name))
        return go_on(self, member)

    def counted_call(self, info, target, method, *args):
        slow_ends.append(("server", method))
        return call(self, info, target, method, *args)

    monkeypatch.setattr(SlowPath, "go_on", counted_go_on)
    monkeypatch.setattr(Dispatcher, "_call", counted_call)
    with (
        pc.connect(shared_cluster.address) as cluster,
        pc.Server(name, TypedTill(), cluster=cluster, replicated=True, drain_timeout=0),
        ThreadPoolExecutor(4) as threads,
    ):
        till = cluster.proxy(name, TypedTill, timeout=BOUND)
        assert sorted(threads.map(till.add, [1] * 200)) == list(range(1, 201))
        assert [till.total() for _ in range(200)] == [200] * 200
    # Each connection has a first call, and a busy machine may delay some replies.
    assert max(slow_ends.count((end, method)) for end in ("client", "server") for method in ("add", "total")) < 60


@pytest.fixture
def picked(monkeypatch):
    """The locations of the nodes that calls have chosen."""
    locations, pick = [], _policy.Balanced.pick

    def noted_pick(self, *args):
        member = pick(self, *args)
        if member:
            locations.append(member.location)
        return member

    monkeypatch.setattr(_policy.Balanced, "pick", noted_pick)
    return locations


@pytest.fixture
def nodes_of_calls(picked, clock):
    def call(till, pause):
        picked.clear()
        for _ in range(60):
            clock.now += pause
            till.add(1)
        return set(picked)

    return call


@pytest.mark.long
def test_consecutive_calls_follow_the_leader(connect, local_cluster, nodes_of_calls):
    with pc.Server("till", Till(), replicated=True, drain_timeout=0), connect(local_cluster.address) as cluster:
        till = cluster.proxy("till", Till, timeout=BOUND)
        assert len(nodes_of_calls(till, pause=1)) == 3
        for change in (lambda: None), (lambda: local_cluster.run("cluster", "transfer")), local_cluster.kill_leader:
            change()
            nodes_of_calls(till, pause=0.01)  # These calls find the leader.
            assert nodes_of_calls(till, pause=0.01) == {local_cluster.addresses[local_cluster.leader()]}
        assert till.total() == 7 * 60


@pytest.mark.long
def test_concurrent_calls_stay_spread(local_cluster, nodes_of_calls, picked):
    may_run = threading.Event()

    def hold(call):
        if call.method == "total":
            may_run.wait(BOUND)
        return contextlib.nullcontext()

    with (
        pc.Server("till", Till(), replicated=True, drain_timeout=0, interceptors=[hold]),
        pc.connect() as cluster,
        ThreadPoolExecutor(12) as threads,
    ):
        till = cluster.proxy("till", Till, timeout=BOUND)
        nodes_of_calls(till, pause=0)
        picked.clear()
        for calls in range(1, 13):
            threads.submit(till.total)
            wait_until(lambda calls=calls: len(picked) >= calls)
        may_run.set()
    assert len(set(picked)) == 3


@pytest.mark.long
def test_a_client_keeps_its_rate_at_each_node(nodes_of_calls):
    with (
        LocalCluster(args=["--max-rate", "1000"]) as nodes,
        pc.connect(nodes.address) as cluster,
        pc.Server("till", Till(), cluster=cluster, replicated=True, drain_timeout=0),
    ):
        till = cluster.proxy("till", Till, timeout=BOUND)
        nodes_of_calls(till, pause=0)
        assert len(nodes_of_calls(till, pause=0)) == 3
