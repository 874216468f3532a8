"""Calls that are transactions, with a leader that is played by the test, and then with real nodes."""

import asyncio
import contextlib
import copy
import random

import Pyro5.api
import pyro_cluster as pc
import pytest
from deployments import Deployment
from pyro_cluster._state._replica_state import ReplicaState
from pyro_cluster.testing import LocalReplica
from table_leader import Leader, read, start, take_over
from table_model import Account, Shelves, random_step


@pytest.mark.parametrize("mapping", [dict, pc.Table])
@pytest.mark.parametrize("seed", range(10))
def test_only_calls_that_are_atomic_and_raise_change_nothing(seed, mapping):
    rng, model = random.Random(seed), Shelves(dict)
    primary = ReplicaState("shelves", Shelves(mapping))
    leader = Leader(primary, rng)
    leader.resync(primary)

    def run(shelves):
        for step in steps:
            shelves.step(*step)

    for _ in range(300):
        steps, atomic = [random_step(rng) for _ in range(rng.randint(1, 3))], rng.random() < 0.7
        before, raises = copy.deepcopy(model), False
        try:
            run(model)
        except KeyError, StopIteration:
            raises, model = True, before if atomic else model
        with pytest.raises((KeyError, StopIteration)) if raises else contextlib.nullcontext():
            primary.call(run, False, atomic)
        assert primary.rolled_back == (raises and atomic)

        if rng.random() < 0.3:
            leader.commit(*leader.collect(primary))
            if rng.random() < 0.3:
                primary = take_over(leader, Shelves(mapping))
        if rng.random() < 0.5:
            assert read(primary, Shelves.contents) == model.contents()


@pytest.mark.parametrize("atomic", [True, False])
def test_call_with_an_unsavable_state_fails_alone(atomic):
    leader, primary = start(Shelves(dict))
    primary.call(lambda shelves: shelves.step("count", "a", 0, 5), False)
    with pytest.raises(pc.PyroError, match="rolled back: cannot save Shelves.callback"):
        primary.call(lambda shelves: shelves.spoil("count", "a", 0, 7), False, atomic)
    leader.commit(*leader.collect(primary))
    assert read(take_over(leader, Shelves(dict)), lambda shelves: shelves.count) == 5


OMITTING = """
class Shop:
    def __init__(self, mapping):
        self.accounts = mapping()
    def __getstate__(self):
        return {{"accounts": self.accounts}}
    def __setstate__(self, state):
        vars(self).update(state, omitted={})
"""


class Gathering:
    def __init__(self, mapping):
        self.accounts = mapping({"joe": 0})

    async def transfer(self):
        async def debit():
            raise LookupError

        async def credit():
            await waiting["may_credit"].wait()
            self.accounts["joe"] += 500

        waiting["may_credit"] = asyncio.Event()
        waiting["credit"] = asyncio.create_task(credit())
        await asyncio.gather(debit(), waiting["credit"])

    async def balance_after_credit(self):
        waiting["may_credit"].set()
        await asyncio.gather(waiting["credit"], return_exceptions=True)
        return self.accounts["joe"]


waiting = {}


@pytest.mark.parametrize("mapping", [dict, pc.Table])
def test_task_that_outlives_its_failed_call_changes_nothing(mapping):
    with LocalReplica(Gathering(mapping)) as replica:
        bank = replica.proxy()
        with pytest.raises(LookupError):
            bank.transfer()
        assert bank.balance_after_credit() == 0


@pytest.mark.parametrize("mapping", ["dict", "table"])
@pytest.mark.parametrize(("value", "change"), [("set()", "|= {1}"), ("0", "+= 1")])
def test_rollback_renews_omitted_data(mapping, value, change):
    server = Deployment(OMITTING.format(value), mapping)
    with pytest.raises(ZeroDivisionError):
        server.write(f"shop.omitted {change}; 1 / 0")
    assert not server.read("shop.omitted")


class Bank:
    def __init__(self):
        self.accounts = pc.Table({"ann": Account(100)})

    def _debit(self):
        self.accounts["ann"].balance -= 1

    @pc.atomic(False)
    def keep(self):
        self._debit()
        raise KeyError("kept")

    @pc.atomic(False)
    def keep_around_atomic(self):
        self.undo()

    @pc.atomic
    def undo(self):
        self.keep()

    async def undo_async(self):
        await asyncio.sleep(0)
        self.keep()

    def survive(self):
        with contextlib.suppress(KeyError):
            self.undo()

    def exit(self):
        self._debit()
        raise SystemExit

    def unsendable(self):
        self._debit()
        return {"result": range(3), "cycle": object()}

    def iterate(self):
        self._debit()
        return iter([1])

    def vetoed(self):
        self._debit()

    @property
    def balance(self):
        return self.accounts["ann"].balance

    @balance.setter
    def balance(self, value):
        self.keep()


@contextlib.contextmanager
def veto(invocation):
    yield
    if invocation.method == "vetoed":
        raise PermissionError("after the method")


@pytest.fixture(scope="module")
def bank(shared_cluster):
    server = pc.Server("atomic.bank", Bank(), replicated=True, cluster=shared_cluster.address, interceptors=[veto])
    with server, Pyro5.api.Proxy(f"PYRO:atomic.bank@{shared_cluster.address.split(',')[0]}") as bank:
        assert server.ready.wait(60)
        yield bank


@pytest.mark.parametrize(
    ("method", "error", "debit"),
    [
        ("keep", KeyError, 1),
        ("keep_around_atomic", KeyError, 1),
        ("undo", KeyError, 0),
        ("undo_async", KeyError, 0),
        ("survive", None, 1),
        ("exit", RuntimeError, 0),
        ("unsendable", Exception, 0),
        ("iterate", TypeError, 0),
        ("vetoed", PermissionError, 0),
    ],
)
def test_the_method_that_the_client_calls_decides(bank, method, error, debit):
    before = bank.balance
    with pytest.raises(error) if error else contextlib.nullcontext():
        getattr(bank, method)()
    assert before - bank.balance == debit


def test_setter_may_be_atomic(bank):
    before = bank.balance
    with pytest.raises(KeyError):
        bank.balance = 0
    assert bank.balance == before


runs = []


@pc.atomic
class Base:
    def __init__(self):
        self.numbers = []


class Numbers(Base):
    def add(self, number):
        runs.append(number)
        self.numbers.append(number)
        if number % 3 == 0:
            raise ValueError(number)

    @pc.read_only
    def all(self):
        return self.numbers


def test_no_call_of_a_batch_runs_again_for_one_that_raises(shared_cluster):
    async def add_all():
        async with await pc.aio.connect(shared_cluster.address, timeout=60) as cluster:
            numbers = cluster.proxy("atomic.numbers")
            await asyncio.gather(*(numbers.add(number) for number in range(60)), return_exceptions=True)
            return await numbers.all()

    with pc.Server("atomic.numbers", Numbers(), replicated=True, cluster=shared_cluster.address) as server:
        assert server.ready.wait(60)
        assert sorted(asyncio.run(add_all())) == [number for number in range(60) if number % 3]
    assert sorted(runs) == list(range(60))


@pytest.mark.parametrize("obj", [Bank(), Numbers()])
def test_server_that_is_not_replicated_refuses_it(obj):
    with pytest.raises(ValueError, match="uses @atomic.*add replicated=True"):
        pc.Server("bank", obj)


@pc.atomic(False)
class Keeping(Numbers):
    @pc.atomic
    def undone(self):
        self.add(6)


def test_nearest_mark_decides():
    with LocalReplica(Keeping()) as replica:
        numbers = replica.proxy()
        for call in lambda: numbers.add(3), numbers.undone:
            with pytest.raises(ValueError):
                call()
        assert numbers.all() == [3]
    runs.clear()


def test_mark_without_an_effect_is_refused():
    class Inner(Bank):
        @pc.atomic
        def _debit(self):
            pass

    with pytest.raises(TypeError, match="_debit is @atomic, but clients cannot call it"):
        pc.Server("bank", Inner(), replicated=True)
    with pytest.raises(TypeError, match="put it innermost"):
        pc.atomic(property(lambda self: 0))
