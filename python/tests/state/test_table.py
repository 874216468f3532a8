"""Tables, with a leader that is played by the test."""

import collections
import copy
import dataclasses
import datetime
import decimal
import enum
import http
import logging
import pickle
import random
import sys
import uuid
import zoneinfo

import attrs
import pydantic
import pyro_cluster as pc
import pytest
from pyro_cluster._state._replica_state import ReplicaState
from pyro_cluster._state._storing._table_store import HEADER
from table_leader import Leader, read, start, take_over
from table_model import Account, Shelves, random_step


def outcome(function):
    try:
        return function()
    except (KeyError, StopIteration) as error:
        return type(error)


@pytest.mark.parametrize("seed", range(30))
def test_tables_equal_dicts_whatever_the_leader_does(seed):
    rng = random.Random(seed)
    members = [ReplicaState("shelves", Shelves(pc.Table)) for _ in range(3)]
    leader, primary = Leader(members[0], rng), members[0]
    model, committed = Shelves(dict), Shelves(dict)
    in_flight, backups, snapshots = [], [], []
    leader.resync(primary)

    def elect(member):
        in_flight.clear()
        leader.resync(member)
        assert read(member, Shelves.contents) == committed.contents()
        return member, copy.deepcopy(committed)

    for _ in range(400):
        match rng.choices(["call", "send", "commit", "bad", "elect", "follow", "restart", "freeze", "compact", "backup", "restore", "load"],
                          [40, 20, 20, 4, 4, 6, 1, 3, 3, 1, 1, 1])[0]:  # fmt: skip
            case "call":
                step = random_step(rng)
                assert outcome(lambda: primary.call(lambda obj: obj.step(*step), False, False)) == outcome(  # noqa: B023
                    lambda: model.step(*step)  # noqa: B023
                )
            case "send" if len(in_flight) < 2:
                in_flight.append((leader.collect(primary), copy.deepcopy(model)))
            case "commit" if in_flight:
                change, committed = in_flight.pop(0)
                leader.commit(*change)
            case "bad" if model.tables:
                with pytest.raises(pc.PyroError, match="rolled back"):
                    primary.call(lambda obj: obj.spoil(*random_step(rng)), False)
            case "elect":  # also the same member, which is a rollback
                primary, model = elect(rng.choice(members))
            case "follow" if (member := rng.choice(members)) is not primary:
                leader.resync(member)
            case "restart" if members[i := rng.randrange(3)] is not primary:
                members[i] = ReplicaState("shelves", Shelves(pc.Table))
            case "freeze":
                snapshots.append(rng.choice(members).snapshot(leader.head))
            case "compact" if snapshots:
                leader.compact(*snapshots.pop(0))
            case "backup":
                backups.append((leader.plain, list(leader.chain), committed))
            case "restore" if backups:
                leader.plain, chain, committed = rng.choice(backups)
                leader.chain = list(chain)
                primary, model = elect(rng.choice(members))
            case "load":  # as with a leader that knows no deltas
                leader.plain, leader.chain, committed = primary.dump(), [], model
                primary, model = elect(rng.choice(members))
        assert read(primary, Shelves.contents) == model.contents()


@pytest.mark.parametrize("seed", range(5))
def test_outside_a_server_a_table_is_a_dict(seed):
    rng, tables, dicts = random.Random(seed), Shelves(pc.Table), Shelves(dict)
    for _ in range(500):
        step = random_step(rng)
        assert outcome(lambda: tables.step(*step)) == outcome(lambda: dicts.step(*step))  # noqa: B023
        assert tables.contents() == dicts.contents()
    assert copy.deepcopy(tables).tables == pickle.loads(pickle.dumps(tables)).tables == dicts.tables


class Bank:
    def __init__(self, accounts=0):
        self.accounts = pc.Table({f"a{i}": Account(i) for i in range(accounts)})
        self.other = pc.Table()


def deposit(bank):
    bank.accounts["a1"].balance += 1


def test_costs_do_not_depend_on_the_size(monkeypatch):
    costs = []
    for accounts in 10, 5000:
        leader, primary = start(Bank(accounts))
        leader.write(primary, deposit)
        standby = take_over(leader, Bank())
        loads = []
        with monkeypatch.context() as patch:
            patch.setattr(Account, "__setstate__", lambda a, state: loads.append(vars(a).update(state)), raising=False)  # noqa: B023
            commit = leader.write(primary, deposit)
            looked = leader.write(primary, lambda bank: bank.accounts["a2"].balance)
            primary.call(deposit, False)
            leader.collect(primary)
            costs.append((commit // 10, looked, leader.resync(primary), leader.resync(standby) // 10, len(loads)))
        assert read(primary, lambda bank: bank.accounts["a1"].balance) == 3
    assert costs[0] == pytest.approx(costs[1], abs=1)
    assert costs[0][1:3] == (0, 0)


@dataclasses.dataclass(unsafe_hash=True)
class Customer:
    name: str


@dataclasses.dataclass(frozen=True)
class Currency:
    code: str


class Rate(pydantic.BaseModel, frozen=True):
    percent: int


class Supplier(pydantic.BaseModel):
    name: str

    def __hash__(self):
        return hash(self.name)


@attrs.define(unsafe_hash=True)
class Carrier:
    name: str = attrs.field(validator=attrs.validators.instance_of(str))


@attrs.frozen
class Unit:
    name: str


class Kind(enum.Enum):
    PLAIN = 1
    GOLD = 2


def assign(key, value):
    return lambda bank: bank.accounts.__setitem__(key, value(bank))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (assign("b", lambda bank: bank.accounts["a1"]), r"accounts\['b'\]: it shares a mutable Account with .*'a1'"),
        (assign("b", lambda bank: copy.copy(bank.accounts["a1"])), "shares a mutable list"),
        (lambda bank: bank.other.update(b=bank.accounts["a1"]), "shares a mutable Account"),
        (lambda bank: setattr(bank, "last", bank.accounts["a1"].notes), "list with the rest of the object"),
        (lambda bank: bank.other.update(dict.fromkeys("bc", Customer("ann"))), "shares a mutable Customer"),
        (lambda bank: bank.other.update(dict.fromkeys("bc", Supplier(name="x"))), "shares a mutable Supplier"),
        (lambda bank: bank.other.update(dict.fromkeys("bc", Carrier("x"))), "shares a mutable Carrier"),
        (assign("b", lambda bank: bank), "cannot contain a table"),
        (assign("b", lambda bank: pc.Table()), "cannot contain a table"),
        (assign("b", lambda bank: lambda: 0), r"cannot save Bank.accounts\['b'\]"),
        (assign("b", lambda bank: collections.abc.Sized), "not on the allow-list"),
        (assign(("b", Kind.GOLD), lambda bank: 1), "a key of type Kind"),
        (lambda bank: setattr(bank, "callback", lambda: 0), "cannot save Bank.callback:"),
    ],
)
def test_call_that_cannot_be_saved_fails_alone(change, message):
    leader, primary = start(Bank(3))
    primary.call(deposit, False)
    with pytest.raises(pc.PyroError, match="the call was rolled back: .*" + message):
        primary.call(lambda bank: (deposit(bank), change(bank)), False)
    leader.write(primary, deposit)
    assert read(take_over(leader, Bank()), lambda bank: (dict(bank.accounts), len(bank.other), len(vars(bank)))) == (
        {"a0": Account(0), "a1": Account(3), "a2": Account(2)},
        0,
        2,
    )


def test_values_may_be_shared_and_records_moved():
    zone = zoneinfo.ZoneInfo("UTC")
    values = [Currency("EUR"), Kind.GOLD, datetime.datetime(2026, 1, 1, tzinfo=zone), Account, (1, "x"), uuid.uuid4()]
    values += Rate(percent=3), Unit("kg")
    keys = ["k", b"k", 7, None, values[2], values[2].date(), ("k", values[5])]

    def change(bank):
        bank.constants = tuple(values)
        bank.other.update({key: list(values) for key in keys})
        bank.other["moved"] = bank.accounts.pop("a1")

    leader, primary = start(Bank(2))
    leader.write(primary, change)
    assert read(take_over(leader, Bank()), lambda b: b.other == dict.fromkeys(keys, values) | {"moved": Account(1)})


def test_key_of_a_deletion_is_checked():
    leader, primary = start(Bank())
    leader.write(primary, assign(404, lambda bank: "missing"))
    with pytest.raises(pc.PyroError, match="a key of type HTTPStatus"):
        primary.call(lambda bank: bank.accounts.pop(http.HTTPStatus(404)), False)


def test_queue_is_drained_in_linear_time():
    class Counting(set):
        lookups = 0

        def __contains__(self, key):
            self.lookups += 1
            return super().__contains__(key)

    def drain(bank):
        bank.accounts._entries.deleted = deleted = Counting()
        return [bank.accounts.pop(next(iter(bank.accounts))).balance for _ in range(300)], deleted.lookups

    order, lookups = start(Bank(300))[1].call(drain, False)
    assert order == list(range(300))
    assert lookups < 10 * 300


def test_initial_object_is_checked():
    bank = Bank(2)
    bank.first = bank.accounts["a0"]
    with pytest.raises(TypeError, match="shares a mutable"):
        ReplicaState("bank", bank)


def test_entry_is_a_copy_after_its_call():
    leader, primary = start(Bank(2))
    kept = primary.call(lambda bank: bank.accounts["a1"], False)
    kept.balance = 100
    leader.write(primary, deposit)
    assert read(primary, lambda bank: bank.accounts["a1"].balance) == 2


def test_reads_change_nothing():
    leader, primary = start(Bank(2))
    leader.write(primary, lambda bank: None)
    with pytest.raises(pc.PyroError, match=r"Bank.accounts\['a1'\].balance has changed"):
        read(primary, deposit)
    with pytest.raises(TypeError, match="read_only"):
        read(primary, lambda bank: bank.accounts.pop("a1"))
    with pytest.raises(pc.PyroError, match="Bank.callback"):
        read(primary, lambda bank: setattr(bank, "callback", lambda: 0))
    leader.write(primary, deposit)
    assert read(
        primary, lambda bank: ([a.balance for a in bank.accounts.values()], bank.accounts._entries.updated)
    ) == (
        [0, 2],
        {},
    )


def test_keys_must_not_change_during_iteration():
    def add_while_iterating(bank):
        for key in bank.accounts:
            bank.accounts[key] = Account(bank.accounts["a0"].balance)
        for key in bank.accounts:
            bank.accounts[key + "x"] = Account(0)

    with pytest.raises(RuntimeError, match="changed during iteration"):
        start(Bank(3))[1].call(add_while_iterating, False)


def test_limit_fails_only_calls_that_grow():
    leader, primary = start(Bank(), max_table_bytes=1000)
    leader.write(primary, lambda bank: bank.accounts.update(a=b"x" * 400, b=b"x" * 400))
    with pytest.raises(pc.PyroError, match=r"would have 1,2\d\d bytes, and max_table_bytes is 1,000"):
        primary.call(lambda bank: bank.other.update(c=b"x" * 400), False)
    smaller = ReplicaState("bank", Bank(), max_table_bytes=100)
    leader.resync(smaller)
    leader.write(smaller, lambda bank: bank.accounts.update(a=b"y" * 400))
    leader.write(smaller, lambda bank: bank.accounts.pop("a"))
    leader.write(smaller, lambda bank: bank.accounts.pop("b"))
    assert smaller.sizes()[1] == 0


@pytest.fixture
def redefine(monkeypatch):
    """Replaces a class of this module, as a new version of the program does."""

    def redefine(name, cls):
        if cls is None:
            return monkeypatch.delattr(sys.modules[__name__], name)
        cls.__module__, cls.__name__, cls.__qualname__ = __name__, name, name
        return monkeypatch.setattr(sys.modules[__name__], name, cls)

    return redefine


def test_version_without_a_stored_class_stays_unready(redefine):
    leader, old = start(Bank(300))
    leader.write(old, assign("last", lambda bank: [Customer("ann")]))
    with_customer = list(leader.chain)
    leader.write(old, lambda bank: bank.accounts.pop("last"))
    without = leader.chain
    redefine("Customer", None)

    new = ReplicaState("bank", Bank())
    leader.chain = with_customer
    for _ in range(2):  # the leader tries again
        with pytest.raises(ValueError, match="cannot load the state as Bank: .*Customer"):
            leader.resync(new)
    leader.chain = without
    assert leader.resync(new) < 1000
    assert read(new, lambda bank: len(bank.accounts)) == 300


@pytest.mark.parametrize("value", [int, decimal.Decimal, lambda n: Currency(str(n))])
def test_removed_enum_member_is_found_in_any_entry(redefine, value):
    redefine("Kind", enum.Enum("Kind", {"PLAIN": value(1), "GOLD": value(2)}))
    leader, old = start(Bank())
    leader.write(old, lambda bank: bank.accounts.update({i: Kind(value(1 + (i == 299))) for i in range(300)}))
    redefine("Kind", enum.Enum("Kind", {"PLAIN": value(1)}))
    with pytest.raises(ValueError, match="cannot load the state as Bank: .*(not a valid Kind|GOLD)"):
        take_over(leader, Bank())


def test_default_that_would_differ_at_each_read_is_refused(redefine):
    leader, old = start(Bank())
    leader.write(old, assign("ann", lambda bank: Customer("ann")))
    token = dataclasses.field(default_factory=uuid.uuid4)
    redefine("Customer", dataclasses.make_dataclass("_", ["name", ("token", uuid.UUID, token)]))
    with pytest.raises(ValueError, match="Customer.token differs each time"):
        take_over(leader, Bank())


def test_default_of_a_new_field_is_fixed_at_the_upgrade(redefine):
    def version(**default):
        since = ("since", int, dataclasses.field(**default))
        redefine("Customer", dataclasses.make_dataclass("_", ["name", since]))
        return take_over(leader, Bank())

    def since(member):
        return read(member, lambda bank: bank.accounts["ann"].since)

    leader, old = start(Bank(2))
    leader.write(old, assign("ann", lambda bank: Customer("ann")))
    clock = [1]
    new = version(default_factory=lambda: clock[0])
    clock[0] = 2
    assert since(new) == 1
    leader.write(new, deposit)
    assert since(version(default=3)) == since(version(default_factory=uuid.uuid4)) == 1


def test_stored_default_is_not_lost_in_a_rename(redefine):
    leader, old = start(Bank(2))
    leader.write(old, assign("ann", lambda bank: Customer("ann")))
    redefine("Customer", second := dataclasses.make_dataclass("_", ["name", ("cur", str, "EUR")]))
    leader.write(take_over(leader, Bank()), deposit)

    def migrate(self, state):
        vars(self).update(name=state["name"], currency=state.get("cur", ""))

    third = dataclasses.make_dataclass("_", ["name", ("currency", str, "")], namespace={"__setstate__": migrate})
    redefine("Customer", third)
    with pytest.raises(ValueError, match="Customer.cur only as a default"):
        take_over(leader, Bank())
    redefine("Customer", second)
    leader.write(take_over(leader, Bank()), lambda bank: list(bank.accounts.values()))
    redefine("Customer", third)
    assert read(take_over(leader, Bank()), lambda bank: bank.accounts["ann"].currency) == "EUR"


def test_default_of_a_named_tuple_must_stay(redefine):
    redefine("Customer", collections.namedtuple("_", "name"))
    leader, old = start(Bank(2))
    leader.write(old, assign("ann", lambda bank: Customer("ann")))
    redefine("Customer", collections.namedtuple("_", "name cur", defaults=["EUR"]))
    leader.write(take_over(leader, Bank()), deposit)
    assert read(take_over(leader, Bank()), lambda bank: bank.accounts["ann"].cur) == "EUR"
    redefine("Customer", collections.namedtuple("_", "name cur", defaults=["USD"]))
    with pytest.raises(ValueError, match="Customer.cur only as a default"):
        take_over(leader, Bank())


def test_field_without_a_default_is_sought_in_all_entries(redefine):
    def fill(bank):
        bank.accounts.update({i: Customer("ann") for i in range(150)})
        for i in range(149):
            bank.accounts[i].ref = i  # as a later version has left it

    leader, old = start(Bank())
    leader.write(old, fill)
    redefine("Customer", dataclasses.make_dataclass("_", ["name", "ref"]))
    with pytest.raises(ValueError, match="stored records lack Customer.ref"):
        take_over(leader, Bank())


def test_tables_in_a_defaultdict():
    leader, primary = start(Bank())
    leader.write(primary, lambda bank: setattr(bank, "tenants", collections.defaultdict(pc.Table)))
    for name in "abc":
        leader.write(take_over(leader, Bank()), lambda bank: bank.tenants[name].update(x=1))  # noqa: B023
    assert read(take_over(leader, Bank()), lambda bank: bank.tenants == {name: {"x": 1} for name in "abc"})


def test_default_may_depend_on_its_record(redefine):
    leader, old = start(Bank())
    leader.write(old, lambda bank: bank.accounts.update(a=Carrier("a"), b=Carrier("bb")))
    size = attrs.field(default=attrs.Factory(lambda carrier: len(carrier.name), takes_self=True))
    redefine("Carrier", attrs.make_class("_", {"name": attrs.field(), "size": size}, slots=True))
    assert read(take_over(leader, Bank()), lambda bank: [each.size for each in bank.accounts.values()]) == [1, 2]


def test_dict_idioms():
    table = pc.Table({"a": 1})
    table |= {"b": 2}
    other = table.copy()
    del other["a"]
    assert other | {"c": 3} == {"b": 2, "c": 3}
    assert (list(reversed(table.keys())), other) == (["b", "a"], {"b": 2})


def test_entries_of_earlier_versions_get_new_fields(redefine):
    leader, old = start(Bank())
    leader.write(old, assign("ann", lambda bank: Customer("ann")))
    redefine("Customer", dataclasses.make_dataclass("_", [("title", str)]))
    with pytest.raises(ValueError, match="has name, and this version has title"):
        take_over(leader, Bank())
    redefine(
        "Customer", dataclasses.make_dataclass("_", ["name", ("tags", list, dataclasses.field(default_factory=list))])
    )
    new = take_over(leader, Bank())
    leader.write(new, lambda bank: bank.accounts["ann"].tags.append("new"))
    assert read(take_over(leader, Bank()), lambda bank: bank.accounts["ann"]) == Customer("ann", ["new"])


def test_dict_becomes_a_table_and_back_only_when_asked(caplog):
    initial = Bank()
    initial.accounts, initial.other = {f"a{i}": Account(i) for i in range(1000)}, None
    leader, old = start(initial)
    with caplog.at_level(logging.WARNING):
        new = take_over(leader, Bank())
    assert "accounts is stored as a dict" in caplog.text
    assert leader.write(new, deposit) > 10_000
    leader.write(new, lambda bank: setattr(bank, "accounts", pc.Table(bank.accounts)))
    assert leader.write(new, deposit) < 300
    leader.write(new, lambda bank: setattr(bank, "accounts", dict(bank.accounts)))
    assert not leader.chain
    leader.resync(old)
    assert read(old, lambda bank: (len(bank.accounts), bank.accounts["a1"])) == (1000, Account(3))


class IndexedBank(Bank):
    def __init__(self, accounts=0):
        super().__init__(accounts)
        self.size = 0

    def __setstate__(self, state):
        vars(self).update(state)
        if "a0" in self.accounts:
            self.size = len(self.accounts) + self.accounts["a0"].balance


def test_setstate_may_read_tables():
    leader, primary = start(IndexedBank(3))
    leader.write(primary, lambda bank: setattr(bank, "size", -1))
    assert read(take_over(leader, IndexedBank()), lambda bank: bank.size) == 3


def test_large_plain_state_is_noted_once(caplog):
    leader, primary = start(Bank())
    for _ in range(2):
        leader.write(primary, lambda bank: setattr(bank, "blob", random.randbytes(101 << 10)))
    assert caplog.text.count("keep records in a pc.Table") == 1


def test_damaged_state_is_refused_and_changes_nothing():
    _, member = start(Bank(3))
    state = member.dump()
    for end in range(0, len(state), 7):
        with pytest.raises(ValueError, match="state"):
            member.load(state[:end])
    rng = random.Random(1)
    for at in rng.sample(range(len(HEADER), len(state)), 100):
        with pytest.raises(ValueError, match="damaged|cut off"):
            member.load(state[:at] + bytes([state[at] ^ 1 << rng.randrange(8)]) + state[at + 1 :])
    assert member.dump() == state
