"""No call ends an object, and each one runs once."""

import contextlib
import signal
import threading

import Pyro5.errors
import pytest
from world import eventually, key

pytestmark = pytest.mark.faults


class Money:
    def __init__(self):
        self.cents = 5


def test_calls_that_close_the_connection(world):
    world.begin()
    world.call("deposit", "joe", 1)
    with pytest.raises(Pyro5.errors.SerializeError, match="Money"):
        world.call("deposit", "joe", Money())
    with pytest.raises(Pyro5.errors.SecurityError, match="not for you"):
        world.call("forbid")
    assert world.call("deposit", "joe", 1) == 2
    world.change_leader()
    assert world.call("deposit", "joe", 1) == 3


def test_many_large_calls(world):
    world.begin(1)
    with world.proxy() as bank:
        bank._pyroSerializer = "marshal"
        for i in range(1, 200):
            assert bank.upload("x" * 390_000) == i * 390_000


@pytest.mark.parametrize(("method", "what"), [("open", "object"), ("names", "iterator")])
def test_result_that_lives_on_one_member_is_refused(world, method, what):
    world.begin(2)
    with pytest.raises(TypeError, match=what):
        world.call(method)
    assert world.call("deposit", "joe", 1) == 1


@contextlib.contextmanager
def supervised(members):
    """Start members again when they die, and yield the list of deaths."""
    deaths, done = [], threading.Event()

    def supervise():
        while not done.wait(0.02):
            for member in members:
                if member.process.poll() is not None:
                    deaths.append(member)
                    member.restart()

    thread = threading.Thread(target=supervise)
    thread.start()
    try:
        yield deaths
    finally:
        done.set()
        thread.join()


def test_poison_call_stays_skipped(world):
    world.begin(2)
    world.call("deposit", "joe", 1)
    world.tool("save")
    with supervised(world.members) as deaths:
        with pytest.raises(Pyro5.errors.PyroError):
            world.call("crash")
        assert world.call("deposit", "joe", 1) == 2
        eventually(lambda: all(member.call("balances") is not None for member in world.members))
        world.await_sync()
        deaths.clear()
        world.change_leader()
        assert world.call("deposit", "joe", 1) == 3
        world.await_sync()
        assert deaths == []


def test_blocking_call_is_reported_and_can_be_skipped(world):
    world.begin()
    world.call("deposit", "joe", 1)
    with world.proxy() as bank, pytest.raises(Pyro5.errors.TimeoutError):
        bank._pyroTimeout = 0.5
        bank.block()
    eventually(lambda: "block" in world.tool("status"))
    assert "block" in world.tool("skip")
    assert world.call("deposit", "joe", 1) == 2


def test_hung_member_stops_no_calls(world):
    world.begin()
    world.call("deposit", "joe", 1)
    members = world.status()["members"]
    hung = next((i for i, member in enumerate(members) if member.get("primary")), 1)
    world.members[hung].process.send_signal(signal.SIGSTOP)
    assert [world.call("balances") for _ in range(6)] == [{"joe": 1}] * 6
    assert world.call("deposit", "joe", 1) == 2
    eventually(lambda: not world.status()["members"][hung]["in_step"])
    world.members[hung].process.send_signal(signal.SIGCONT)
    world.await_sync()
    assert [world.call("balances") for _ in range(6)] == [{"joe": 2}] * 6


def test_slow_read_runs_at_most_once_on_each_member(world):
    def reports():
        return [member.call("reports", target="control") for member in world.members]

    def resyncs():
        return [member["since"] for member in world.status()["members"]]

    def runs_of_one_read():
        """Return None after an election, since a new leader repeats the read."""
        synced, before = resyncs(), reports()
        world.call("report", node=(world.cluster.leader() + 1) % 3)
        runs = [now - then for now, then in zip(reports(), before, strict=True)]
        return runs if resyncs() == synced else None

    world.begin()
    assert max(eventually(runs_of_one_read)) == 1


def test_key_makes_a_call_run_once(world):
    world.begin(2)

    def deposit(sequence, floor=1, node=0):
        with world.proxy(node) as bank, key("teller", sequence, floor):
            return bank.deposit("joe", 10)

    assert [deposit(1, node=node) for node in range(3)] == [10] * 3
    assert deposit(2) == 20
    world.change_leader()
    assert deposit(1) == 10
    world.tool("save")
    world.change_leader()
    assert deposit(2) == 20
    world.mode = {"active": "primary", "primary": "active"}[world.mode]
    world.replicate()
    assert [deposit(1), deposit(3, floor=2), deposit(2)] == [10, 30, 20]
    with pytest.raises(Pyro5.errors.PyroError, match="has expired"):
        deposit(1)
    assert world.call("balances") == {"joe": 30}
