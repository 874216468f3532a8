"""A version that lacks a field keeps it in the entries that it replaces, and a misspelt migration is refused."""

from unittest import mock

import pytest
from class_versions import Version
from deployments import Deployment
from object_lives import definitions_of_last_release
from pyro_cluster._state._upgrading import _upgrade

OLD = "@dataclass(frozen=True)\nclass Account:\n    value: int\n"
NEW = OLD + "    blocked: bool = False\n"
BLOCK = "shop.accounts[0] = Account(5, True)"
DEPOSIT = "shop.accounts[0] = Account(shop.accounts[0].value + 1)"


def after_rollback(first, *calls, old=OLD, new=NEW):
    """Return the new version, after it has run one call, and the old version the others."""
    server = Deployment(old, "table", Deployment(new, "table").write(first))
    for call in calls:
        state = server.write(call)
    return Deployment(new, "table", state)


@pytest.mark.parametrize("kind", ["plain", "dataclass", "frozen", "attrs with dict", "pydantic"])
def test_replaced_entry_keeps_a_newer_field(kind):
    old, new = Version(kind).source(), Version(kind, own=("balance", "tags", "limit")).source()
    deposit = "shop.accounts[0] = Account(balance=shop.accounts[0].balance + 1)"
    server = after_rollback("shop.accounts[0] = Account(balance=5, limit=9)", deposit, deposit, old=old, new=new)
    assert server.read("shop.accounts[0].balance, shop.accounts[0].limit") == (7, 9)


def test_model_keeps_a_private_attribute_and_which_fields_were_set():
    old = "class Account(pydantic.BaseModel):\n    value: int\n"
    new = old + "    limit: int = 0\n    _held: int = 0\n"
    first = "shop.accounts[0] = Account(value=5, limit=9); shop.accounts[0]._held = 3"
    server = after_rollback(first, DEPOSIT.replace("Account(", "Account(value="), old=old, new=new)
    assert server.read("shop.accounts[0].model_dump(exclude_unset=True)") == {"value": 6, "limit": 9}
    assert server.read("shop.accounts[0]._held") == 3


def test_field_outlasts_a_restart_of_the_old_version():
    state = Deployment(NEW, "table").write(BLOCK)
    for _ in range(2):
        state = Deployment(OLD, "table", state).write(DEPOSIT)
    assert Deployment(NEW, "table", state).read("astuple(shop.accounts[0])") == (7, True)


@pytest.mark.parametrize(
    "call",
    [
        "shop.accounts[0] = Account(6)",
        "shop.accounts[0] = Account(1); " + DEPOSIT,
        "shop.accounts[0] = Account(shop.accounts.pop(0).value)",
    ],
)
def test_entry_that_is_deleted_or_not_read_loses_the_field(call):
    assert after_rollback(BLOCK, call).read("shop.accounts[0].blocked") is False


def test_record_of_the_application_stays_as_it_is():
    old = OLD + "EMPTY = Account(0)\n"
    server = after_rollback(BLOCK, "shop.accounts[0]; shop.accounts[0] = EMPTY", "shop.accounts[1] = EMPTY", old=old)
    assert server.read("[each.blocked for each in shop.accounts.values()]") == [True, False]


OWNER = "@dataclass\nclass Owner:\n    held: object\n"
A, B = "Account(1, True)", "Account(2, False)"
NESTED = {
    "field": (A, "Account(7)", "[held]", [True]),
    "dict": (f"dict(a={A}, b={B})", "dict(b=Account(7), a=Account(8))", "held.values()", [False, True]),
    "one item": (f"[{A}, {B}]", "[Account(7), held[1]]", "held", [True, False]),
    "rebuilt items": (f"[{A}, {B}]", "[Account(1), Account(2), Account(3)]", "held", [True, False, False]),
    "inserted item": (f"[{A}, {B}]", "[Account(7), *held]", "held", [False, True, False]),
    "shifted items": (f"[{B}, {A}]", "[held[1], Account(7)]", "held", [True, False]),
}


@pytest.mark.parametrize("change", ["shop.accounts[0].held = {}", "shop.accounts[0] = Owner({})"])
@pytest.mark.parametrize("case", NESTED)
def test_nested_record_keeps_the_field_of_its_place(case, change):
    before, after, records, want = NESTED[case]
    call = "held = shop.accounts[0].held; " + change.format(after)
    server = after_rollback(f"shop.accounts[0] = Owner({before})", call, old=OLD + OWNER, new=NEW + OWNER)
    assert server.read(f"(lambda held: [each.blocked for each in {records}])(shop.accounts[0].held)") == want


def test_items_that_a_field_identifies_keep_theirs_when_all_are_replaced():
    old = OLD + "    price: int = 0\n"
    first = "shop.accounts[0] = [Account(1, 5, True), Account(2, 5)]"
    call = "shop.accounts[0] = [replace(each, price=6) for each in shop.accounts[0]]"
    server = after_rollback(first, call, old=old, new=old + "    blocked: bool = False\n")
    assert server.read("[each.blocked for each in shop.accounts[0]]") == [True, False]


PLAIN = "class Account:\n    def __init__(self, value):\n        self.value = value\n"


def test_attribute_that_no_version_declares_ends_with_its_record():
    server = Deployment(PLAIN, "table")
    server.write("shop.accounts[0] = Account(5); shop.accounts[0].blocked = True")
    server.write(DEPOSIT)
    assert server.read("vars(shop.accounts[0])") == {"value": 6}


def test_attribute_that_a_method_sets_is_known():
    state = Deployment(PLAIN + "        self.blocked = True\n", "table").write("shop.accounts[0] = Account(5)")
    server = Deployment(PLAIN + "    def block(self):\n        self.blocked = True\n", "table", state)
    server.write(DEPOSIT)
    assert server.read("vars(shop.accounts[0])") == {"value": 6}


def test_field_that_a_migration_leaves_behind_is_not_converted_again():
    copies = OLD.replace("value", "cents") + (
        "    def __setstate__(self, state):\n"
        "        vars(self).update(state, cents=state['value'] * 100 if 'value' in state else state['cents'])\n"
    )
    server = Deployment(copies, "table", Deployment(OLD, "table").write("shop.accounts[0] = Account(5)"))
    server.write("shop.accounts[0] = Account(shop.accounts[0].cents + 1)")
    assert server.read("shop.accounts[0].cents") == 501


MIGRATES = """
@dataclass
class Account:
    funds: int = 0
    def __setstate__(self, state):
        if "value" in state:
            {}
        vars(self).update(state)
"""
MISSPELT = MIGRATES.format("state['fund'] = state.pop('value')")


@pytest.mark.parametrize("mapping", ["dict", "table"])
class TestSpelling:
    def deploy(self, source, mapping, **options):
        state = Deployment(OLD, mapping).write("shop.accounts[0] = Account(5)")
        return Deployment(source, mapping, state, **options)

    def test_misspelt_migration_is_refused(self, mapping):
        with pytest.raises(ValueError, match="Account removes value and creates fund, .* does not set funds"):
            self.deploy(MISSPELT, mapping)
        assert "tolerate" in self.deploy(MISSPELT, mapping, tolerate="[Account]").notes

    @pytest.mark.parametrize(
        ("source", "funds"),
        [
            (MIGRATES.format("state['funds'] = state.pop('value')"), 5),
            (MIGRATES.format("del state['value']"), 0),
            (MIGRATES.format("state.update(archived=state.pop('value'), funds=0)"), 0),
            (MISSPELT + "    fund = None\n", 0),
            (MISSPELT + "    def legacy(self):\n        return self.fund\n", 0),
        ],
    )
    def test_similar_migration_is_accepted(self, mapping, source, funds):
        assert self.deploy(source, mapping).read("shop.accounts[0].funds") == funds

    def test_version_that_the_last_release_has_accepted_still_loads(self, mapping):
        with definitions_of_last_release(), mock.patch.object(_upgrade, "check_spelling"):
            state = self.deploy(MISSPELT, mapping).write()
        assert Deployment(MISSPELT, mapping, state).read("shop.accounts[0].fund") == 5


def test_misspelt_migration_of_the_served_class_is_refused():
    old = "class Shop:\n    def __init__(self, mapping):\n        self.value = 0\n"
    new = old.replace("value", "funds") + MISSPELT[MISSPELT.index("    def __setstate__") :]
    state = Deployment(old, "dict").write("shop.value = 5")
    with pytest.raises(ValueError, match="Shop removes value and creates fund"):
        Deployment(new, "dict", state)
    assert Deployment(new.replace("'fund'", "'funds'"), "dict", state).read("shop.funds") == 5
