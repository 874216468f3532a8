"""Loading a state that another version of the classes has saved."""

import importlib.machinery
import pickle
import sys
import types

import pyro_cluster as pc
import pytest
from pyro_cluster._state._replica_state import ReplicaState, new_codec
from pyro_cluster._state._storing._allowlist import AllowList


@pytest.fixture
def define(monkeypatch):
    """Run source as a module, in place of its earlier version."""

    def define(source, name="__main__"):
        module = types.ModuleType(name)
        monkeypatch.setitem(sys.modules, name, module)
        exec(source, vars(module))  # noqa: S102
        return module

    return define


OLD = """
class Bank:
    def __init__(self):
        self.accounts = {}
"""

NEW = """
class Bank:
    def __init__(self):
        self.accounts = {}
        self.history = []
        self.views = [self, self.accounts]
"""


def saved_by_old_version(define, slots=False):
    old = define(OLD + "    __slots__ = ['accounts']" * slots)
    bank = old.Bank()
    bank.accounts["joe"] = 10
    return new_codec(old.Bank()).dump(bank)


@pytest.mark.parametrize("slots", [False, True])
@pytest.mark.parametrize("module", ["__main__", "bank_in_a_module"])
def test_new_version_gets_its_new_attributes(define, slots, module):
    state = saved_by_old_version(define, slots)
    new = define(NEW + "    __slots__ = ['accounts', 'history', 'views']" * slots, module)
    codec = new_codec(new.Bank())
    bank = codec.load(state)
    assert (type(bank), bank.accounts, bank.history) == (new.Bank, {"joe": 10}, [])
    assert bank.views[0] is bank
    assert bank.views[1] is bank.accounts
    bank.history.append("rolled back")
    assert codec.load(state).history == []


def test_other_class_refuses_the_state_until_it_has_an_alias(define):
    state = saved_by_old_version(define)
    renamed = define(OLD.replace("Bank", "Ledger"))
    with pytest.raises(ValueError, match="cannot load the state as Ledger: .*'Bank'"):
        new_codec(renamed.Ledger()).load(state)
    renamed.Bank = renamed.Ledger
    assert new_codec(renamed.Ledger()).load(state).accounts == {"joe": 10}
    both = define(OLD + OLD.replace("Bank", "Ledger"))
    with pytest.raises(ValueError, match="an instance of __main__.Bank"):
        new_codec(both.Ledger()).load(state)


MIGRATION = """
    def __setstate__(self, state):
        if "_Bank__accounts" in state:
            state["_Ledger__accounts"] = state.pop("_Bank__accounts")
        vars(self).update(state)
"""


def test_renamed_attribute_is_refused_until_it_is_migrated(define):
    private = OLD.replace("accounts", "__accounts")
    old = define(private)
    bank = old.Bank()
    bank._Bank__accounts["joe"] = 10
    state = new_codec(old.Bank()).dump(bank)
    renamed = private.replace("Bank", "Ledger")
    with pytest.raises(ValueError, match="has _Bank__accounts, .* _Ledger__accounts instead: .*__setstate__"):
        new_codec(define(renamed + "Bank = Ledger").Ledger()).load(state)
    migrated = new_codec(define(renamed + MIGRATION + "Bank = Ledger").Ledger()).load(state)
    assert vars(migrated) == {"_Ledger__accounts": {"joe": 10}}


# How a record class begins, and how it gives a field a new list.
RECORDS = {
    "dataclass": ("@dataclass\nclass Account:", "field(default_factory=list)"),
    "slots": ("@dataclass(slots=True)\nclass Account:", "field(default_factory=list)"),
    "frozen slots": ("@dataclass(slots=True, frozen=True)\nclass Account:", "field(default_factory=list)"),
    "attrs": ("@attrs.define\nclass Account:", "attrs.Factory(list)"),
    "pydantic": ("class Account(pydantic.BaseModel):", "[]"),
}


@pytest.fixture(params=RECORDS)
def kind(request):
    return request.param


@pytest.fixture
def version(define, kind):
    """Return the codec of a version whose Account has these fields."""

    def version(*fields):
        head, new_list = RECORDS[kind]
        record = "\n    ".join([head, *fields]).replace("LIST", new_list)
        return new_codec(define(f"import attrs, pydantic\nfrom dataclasses import *\n{record}\n{OLD}").Bank())

    return version


def state_with(codec, **values):
    module = sys.modules["__main__"]
    bank = module.Bank()
    bank.accounts = {name: module.Account(**values) for name in ("ann", "joe")}
    return codec.dump(bank)


def test_new_fields_get_their_defaults(version):
    state = state_with(version("balance: int"), balance=10)
    codec = version("balance: int", "limit: int = 5", "tags: list = LIST")
    ann, joe = codec.load(codec.dump(codec.load(state))).accounts.values()
    assert (ann.balance, ann.limit, ann.tags) == (10, 5, [])
    assert ann.tags is not joe.tags


@pytest.mark.parametrize(
    ("fields", "named"), [(["balance: int", "owner: str"], "owner"), (["cents: int = 0"], "balance")]
)
def test_required_or_renamed_field_is_refused(version, fields, named):
    state = state_with(version("balance: int"), balance=10)
    with pytest.raises(ValueError, match=f"{named}.*__setstate__"):
        version(*fields).load(state)


@pytest.mark.parametrize("kind", ["frozen slots"])
def test_positional_fields_must_not_move(version):
    state = state_with(version("balance: int"), balance=10)
    with pytest.raises(ValueError, match="balance has moved"):
        version("limit: int = 0", "balance: int = 0").load(state)


def test_rollback_keeps_new_fields_or_is_refused(version, kind):
    new = "balance: int", "limit: int = 0"
    state = state_with(version(*new), balance=10, limit=7)
    old = version("balance: int")
    if kind in ("dataclass", "pydantic"):
        state = old.dump(old.load(state))
        assert version(*new).load(state).accounts["joe"].limit == 7
    else:
        with pytest.raises(ValueError, match="limit"):
            old.load(state)


def test_rollback_keeps_new_attributes(define):
    new = define(NEW)
    bank = new.Bank()
    bank.history.append("kept")
    state = new_codec(new.Bank()).dump(bank)
    old = new_codec(define(OLD).Bank())
    state = old.dump(old.load(state))
    assert new_codec(define(NEW).Bank()).load(state).history == ["kept"]


def upgraded(define, source, old, new):
    """Save the ``value`` of one version, and load it in another. They differ in what replaces ``@@``."""
    source = f"import enum, typing, pydantic\n{source}\n{OLD}"
    module = define(source.replace("@@", old))
    bank = module.Bank()
    bank.accounts = module.value
    state = new_codec(module.Bank()).dump(bank)
    return new_codec(define(source.replace("@@", new)).Bank()).load(state).accounts


@pytest.mark.parametrize(
    ("source", "old", "new"),
    [
        ("class R(typing.NamedTuple):\n @@: int\nvalue = R(5)", "shipping", "discount"),
        ("R = enum.Enum('R', 'NEW @@')\nvalue = R.PAID", "PAID", "CANCELLED PAID"),
        ("class R:\n @@ = 0\n def __init__(self): self.@@ = 5\nvalue = R()", "balance", "cents"),
    ],
)
def test_value_that_would_change_its_meaning_is_refused(define, source, old, new):
    assert upgraded(define, source, old, old)
    with pytest.raises(ValueError, match=old):
        upgraded(define, source, old, new)


def test_key_with_a_new_field_is_found(define):
    source = "class R(pydantic.BaseModel, frozen=True):\n id: int\n @@\n"
    source += "value = [{R(id=i): {R(id=-i)}} for i in range(100)]"
    loaded, module = upgraded(define, source, "", "region: str = 'eu'"), sys.modules["__main__"]
    assert all(module.R(id=-i) in loaded[i][module.R(id=i)] for i in range(100))


def test_records_of_the_package_load_from_where_they_were():
    allowed = AllowList(object, [pc.Holder])
    assert allowed.resolve("pyro_cluster._lock", "Holder") is pc.Holder


@pytest.mark.parametrize(("module", "name"), [("_names", "Change"), ("_lock", "Holder"), ("_subscribe", "Event")])
def test_pickles_of_release_03_find_the_records_of_the_package(module, name):
    assert pickle.loads(f"cpyro_cluster.{module}\n{name}\n.".encode()) is getattr(pc, name)


def codec_of(define, source):
    return new_codec(define(f"from dataclasses import *\n{source}\n{OLD}").Bank())


FORGETFUL = """
@dataclass
class Account:
    funds: int
    limit: int = 0

    def __setstate__(self, state):
        self.funds = state.get("funds", state.get("balance"))
"""


def test_setstate_that_forgets_a_field_cannot_save_it(define):
    with pytest.raises(TypeError, match="Account changes each time .*loses limit"):
        state_with(codec_of(define, FORGETFUL), funds=10, limit=500)


def test_slots_that_would_hide_the_stored_values_are_refused(define):
    source = "class Mixin: pass\n@dataclass(slots={})\nclass Account(Mixin):\n    balance: int"
    state = state_with(codec_of(define, source.format(False)), balance=10)
    with pytest.raises(ValueError, match="has become a kind of class"):
        codec_of(define, source.format(True)).load(state)


BY_POSITION = """
@dataclass(slots=True, frozen=True)
class Account:
    {}: int
    {}: int

def restore(self, state):
    self.__init__(*state)

Account.__setstate__ = restore
"""


def test_a_setstate_does_not_let_positional_fields_swap(define):
    state = state_with(codec_of(define, BY_POSITION.format("balance", "limit")), balance=10, limit=500)
    with pytest.raises(ValueError, match="has moved"):
        codec_of(define, BY_POSITION.format("limit", "balance")).load(state)


SHOP = """
import pyro_cluster as pc
class Shop:
    def __init__(self):
        self.accounts, self.counts, self.orders = pc.Table(), pc.Table(), pc.Table()
"""


def test_refusal_names_every_table_that_needs_a_missing_module(define, monkeypatch):
    records = define("class Account: ...\nclass Order: ...", "moved_records")
    records.__spec__ = importlib.machinery.ModuleSpec("moved_records", None, origin="/shop/moved_records.py")
    records.__spec__.has_location = True
    shop = define(SHOP).Shop
    old = ReplicaState("shop", shop())

    def fill(shop):
        shop.accounts[1], shop.counts[1], shop.orders[1] = records.Account(), 1, records.Order()

    old.call(fill, False)
    state = old.dump()
    monkeypatch.delitem(sys.modules, "moved_records")
    with pytest.raises(ValueError, match=r"'moved_records'.* \(in entries of Shop.accounts and Shop.orders\)"):
        ReplicaState("shop", shop()).load(state)


def test_view_of_a_table_keeps_the_name_that_releases_have_stored():
    view = AllowList(pc.Table, ["pyro_cluster"]).resolve("pyro_cluster._state._table", "_Keys")
    assert view is type(pc.Table().keys())
