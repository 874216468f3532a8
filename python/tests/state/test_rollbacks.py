"""Going back to an earlier version of a class, or dropping a part of one, while records of the other version remain."""

import contextlib
import re

import pytest
from deployments import Deployment
from object_lives import definitions_of_last_release, other_checksums
from pyro_cluster._state._upgrading import _table_check


@pytest.fixture(params=["dict", "table"])
def mapping(request):
    return request.param


ADD = "shop.accounts[0] = Account(value=5)"
NEEDS_REWRITE = "still need the previous __setstate__ of Account, which this version {}: first run .*replicate rewrite"


def deploy(mapping, state, *sources):
    """Let each version commit a call that touches no record, and return the last state."""
    for source in sources:
        state = Deployment(source, mapping, state).write()
    return state


def setstate(statement="pass"):
    return f"    def __setstate__(self, state):\n        {statement}\n        vars(self).update(state)\n"


DATACLASS = "@dataclass\nclass Account:\n    {0}: int = 0\n"
RENAMING = {
    "dataclass": (DATACLASS, "state", "vars(self).update(state)"),
    "plain class": (
        "class Account:\n    {0} = 0\n    def __init__(self, {0}):\n        self.{0} = {0}\n",
        "state",
        "vars(self).update(state)",
    ),
    "pydantic": (
        "class Account(pydantic.BaseModel):\n    {0}: int = 0\n",
        "state['__dict__']",
        "super().__setstate__(state)",
    ),
}


def renamed(kind, new, *old):
    head, fields, ending = RENAMING[kind]
    moves = "".join(f"        if {name!r} in {fields}: {fields}[{new!r}] = {fields}.pop({name!r})\n" for name in old)
    hook = f"    def __setstate__(self, state):\n{moves}        {ending}\n"
    return head.format(new) + (hook if old else "")


@pytest.mark.parametrize("kind", RENAMING)
def test_renamed_field_with_a_default_can_be_rolled_back(mapping, kind):
    state = Deployment(renamed(kind, "value"), mapping).write(ADD)
    state = Deployment(renamed(kind, "funds", "value"), mapping, state).write("shop.accounts[1] = Account(funds=6)")
    server = Deployment(renamed(kind, "value", "funds"), mapping, state)
    assert server.read("[each.value for each in shop.accounts.values()]") == [5, 6]


def test_second_rename_of_a_list_field_works_once_the_entries_are_rewritten():
    def version(new, *old):
        return renamed("dataclass", new, *old).replace("int = 0", "list = field(default_factory=list)")

    state = Deployment(version("tags"), "table").write("shop.accounts[0] = Account(['red'])")
    state = deploy("table", state, version("labels", "tags"))
    third = version("topics", "tags", "labels")
    with pytest.raises(ValueError, match=NEEDS_REWRITE.format("changes")):
        Deployment(third, "table", state)

    state = Deployment(version("labels", "tags"), "table", state).rewrite()
    assert Deployment(third, "table", state).read("shop.accounts[0].topics") == ["red"]


def test_way_back_from_a_replaced_field_cannot_convert_its_default():
    def version(field, migration):
        hook = f"    def __setstate__(self, state):\n        {migration}\n        vars(self).update(state)\n"
        return f"@dataclass\nclass Account:\n    value: int = 0\n    {field}\n{hook}"

    first = version("memo: str = ''", "pass")
    state = Deployment(first, "table").write("for key in 0, 1, 2: shop.accounts[key] = Account(key)")
    state = Deployment(version("rate: int = 2", "state.pop('memo', None)"), "table", state).write("")
    with pytest.raises(ValueError, match="Account.rate only as a default"):
        Deployment(version("memo: str = ''", "state['value'] *= state.pop('rate', 1)"), "table", state)


@pytest.mark.parametrize("name", ["value", "funds"], ids=["alone", "beside a rename"])
def test_way_back_cannot_convert_a_field_that_entries_have_only_as_a_default(name):
    moves = f"if 'value' in state: state[{name!r}] = state.pop('value')"
    with_rate = DATACLASS.format(name) + "    rate: int = 2\n" + setstate(moves)
    multiplies = f"state['value'] = state.pop({name!r}, state.get('value')) * state.pop('rate', 1)"
    state = Deployment(DATACLASS.format("value"), "table").write("for key in 0, 1: shop.accounts[key] = Account(key)")
    state = deploy("table", state, with_rate)
    with pytest.raises(ValueError, match="only as a default"):
        Deployment(DATACLASS.format("value") + setstate(multiplies), "table", state)


def test_default_that_one_entry_gets_beside_a_migration_is_kept():
    first = DATACLASS.format("value")
    hook = setstate("if state['value'] < 299: state.setdefault('limit', 1)")
    state = Deployment(first, "table").write("for key in range(300): shop.accounts[key] = Account(key)")
    state = deploy("table", state, first + "    limit: int = 7\n" + hook)
    assert Deployment(first + "    limit: int = 8\n" + hook, "table", state).read("shop.accounts[299].limit") == 7


@pytest.mark.parametrize("name", ["value", "funds"], ids=["alone", "beside a rename"])
def test_rename_of_a_derived_field_cannot_drop_the_derivation(name):
    head = DATACLASS.format(name).replace(" = 0", "")
    rename = f"state[{name!r}] = state.pop('value', state.get({name!r}))"
    derives = (
        head + "    blocked: bool = False\n" + setstate(f"{rename}; state.setdefault('blocked', state[{name!r}] > 6)")
    )
    renames = head + "    frozen: bool = False\n" + setstate(f"{rename}; state['frozen'] = state.pop('blocked', False)")
    state = Deployment(DATACLASS.format("value"), "table").write(
        "for key in range(10): shop.accounts[key] = Account(key)"
    )
    state = deploy("table", state, derives)
    with pytest.raises(ValueError, match=NEEDS_REWRITE.format("changes")):
        Deployment(renames, "table", state)


def test_refusal_after_a_rolled_back_field_names_remedies_that_work():
    first = DATACLASS.format("value")
    with_note, with_vip = first + "    note: str = ''\n", first + "    vip: bool = False\n"
    state = deploy("table", Deployment(first, "table").write(ADD), with_note, first)
    remedies = "replicate rewrite.*declares that field.*rolled back, declare it again.*last resort.*Account.*tolerate"
    with pytest.raises(ValueError, match=remedies):
        Deployment(with_vip, "table", state)

    assert "last resort" not in Deployment(with_vip, "table", state, tolerate="[Account]").notes
    state = Deployment(with_vip + "    note: str = ''\n", "table", state).rewrite()
    assert Deployment(with_vip, "table", state).read("shop.accounts[0].value") == 5


def test_tolerate_lets_a_faulty_migration_be_corrected():
    converts = DATACLASS.format("cents") + setstate("if 'value' in state: state['cents'] = state.pop('value') * {}")
    state = deploy("table", Deployment(DATACLASS.format("value"), "table").write(ADD), converts.format(10))
    with pytest.raises(ValueError, match="which this version changes.*last resort, name Account in .*tolerate"):
        Deployment(converts.format(100), "table", state)

    server = Deployment(converts.format(100), "table", state, tolerate="[Account]")
    assert "accepted only because tolerate names it" in server.notes
    server = Deployment(converts.format(100), "table", server.write())
    assert (server.read("shop.accounts[0].cents"), server.notes) == (500, "")


WALLET = """
from collections import Counter, OrderedDict, defaultdict
class Group(set): ...
@dataclass(frozen=True)
class Holder:
    wallet: object
@dataclass(frozen=True)
class Wallet:
    owner: str
"""
CURRENCY = "    currency: str = 'EUR'\n"
WALLETS = "euros, dollars = Wallet(owner='ann'), Wallet(owner='ann', currency='USD'); shop.accounts[0] = "
BALANCES = "{euros: 1000, dollars: 7}"
MERGES = "stored keys that differ in Wallet.currency become equal"


@pytest.mark.parametrize(
    "container",
    [
        BALANCES,
        f"defaultdict(int, {BALANCES})",
        f"OrderedDict({BALANCES})",
        f"Counter({BALANCES})",
        "{euros, dollars}",
        "frozenset([euros, dollars])",
        "Group([euros, dollars])",
        "{(euros, 1): 1000, (dollars, 1): 7, 5: 0}",
        "{Holder(euros): 1000, Holder(dollars): 7}",
    ],
)
def test_version_that_would_merge_keys_is_refused(mapping, container):
    state = Deployment(WALLET, mapping).write("shop.accounts[1] = {Wallet('joe'): 1}")
    state = Deployment(WALLET + CURRENCY, mapping, state).write(WALLETS + container)
    with pytest.raises(ValueError, match=MERGES):
        Deployment(WALLET, mapping, state)


@pytest.mark.parametrize(
    "head",
    [
        "@attrs.frozen(slots=False)\nclass Wallet:\n    owner: str\n",
        "class Wallet(pydantic.BaseModel, frozen=True):\n    owner: str\n",
        WALLET + setstate(),
    ],
    ids=["attrs", "pydantic", "unchanged hook"],
)
def test_other_classes_of_keys_are_not_merged_either(mapping, head):
    state = Deployment(head + CURRENCY, mapping).write(WALLETS + BALANCES)
    with pytest.raises(ValueError, match=MERGES):
        Deployment(head, mapping, state)


@pytest.mark.parametrize(
    ("head", "ending"),
    [
        (WALLET, "vars(self).update(state)"),
        ("class Wallet(pydantic.BaseModel, frozen=True):\n    owner: str\n", "super().__setstate__(state)"),
    ],
    ids=["dataclass", "pydantic"],
)
def test_advice_for_merged_keys_works_as_written(mapping, head, ending):
    state = Deployment(head + CURRENCY, mapping).write(WALLETS + "{euros, dollars}")
    with pytest.raises(ValueError, match=MERGES) as refusal:
        Deployment(head, mapping, state)

    advice = re.search(r"or call (.*) in Wallet.__setstate__", str(refusal.value))[1]
    advised = f"{head}    def __setstate__(self, state):\n        {advice}\n        {ending}\n"
    assert Deployment(advised, mapping, state).read("len(shop.accounts[0])") == 1


def test_keys_that_stay_apart_may_lose_a_field(mapping):
    state = Deployment(WALLET + CURRENCY, mapping).write("shop.accounts[0] = {Wallet('ann'): 1, Wallet('joe'): 2}")
    state = Deployment(WALLET, mapping, state).write()

    # That rollback does not excuse the next one.
    state = Deployment(WALLET + CURRENCY, mapping, state).write(WALLETS + BALANCES)
    with pytest.raises(ValueError, match=MERGES):
        Deployment(WALLET, mapping, state)


def test_check_for_merged_keys_does_not_load_entries_again():
    def loads_at_start(frozen):
        head = f"loads = []\n@dataclass(frozen={frozen})\nclass Payment:\n    amount: int\n"
        counts = "    def __new__(cls, *_):\n        loads.append(1)\n        return super().__new__(cls)\n"
        fill = "for key in range(50): shop.accounts[key] = Payment(key)"
        state = Deployment(head + CURRENCY + counts, "table").write(fill)
        return Deployment(head + counts, "table", state).read("len(loads)")

    assert loads_at_start(frozen=True) == loads_at_start(frozen=False) >= 50


def test_owner_may_clear_a_cache_whose_keys_share_records_with_the_state(mapping):
    account = "@dataclass\nclass Account:\n    log: list\n    cache: dict\n"
    stored = WALLETS + "Account([euros, dollars], {(euros, 1): 5, (dollars, 1): 7})"
    state = Deployment(account + WALLET + CURRENCY, mapping).write(stored)
    clears = account + setstate("state['cache'] = {}") + WALLET
    assert Deployment(clears, mapping, state).read("len(shop.accounts[0].log)") == 2


def test_setstate_may_merge_keys_on_purpose(mapping):
    state = Deployment(WALLET + CURRENCY, mapping).write(WALLETS + "{euros, dollars}")
    merging = WALLET + setstate("state.pop('currency', None)")
    assert Deployment(merging, mapping, state).read("len(shop.accounts[0])") == 1


@pytest.mark.parametrize(
    "pruning",
    [
        "state['value'].pop(Wallet('ann'), None)",
        "state['value'] = {key: value for key, value in state['value'].items() if key.owner != 'ann'}",
    ],
    ids=["in place", "in a copy"],
)
def test_setstate_may_prune_keys_that_have_lost_a_field(mapping, pruning):
    account = "@dataclass\nclass Account:\n    value: dict\n"
    state = Deployment(account + WALLET + CURRENCY, mapping).write(
        WALLETS + f"Account({BALANCES} | {{Wallet('joe'): 1}})"
    )
    prunes = account + setstate(pruning) + WALLET
    assert Deployment(prunes, mapping, state).read("list(shop.accounts[0].value.values())") == [1]

    copies = account + setstate("state['value'] = dict(state['value'])") + WALLET
    with pytest.raises(ValueError, match=MERGES):
        Deployment(copies, mapping, state)


def test_table_whose_keys_a_release_merges_already_is_served_with_a_note(monkeypatch):
    state = Deployment(WALLET + CURRENCY, "table").write(WALLETS + BALANCES)
    with monkeypatch.context() as release:
        release.setattr(_table_check, "find_merges", lambda *_: [])
        state = Deployment(WALLET, "table", state).write()
    for _ in range(2):
        server = Deployment(WALLET, "table", state)
        state = server.write()
        assert MERGES in server.notes
    assert Deployment(WALLET + CURRENCY, "table", state).read("list(shop.accounts[0].values())") == [1000, 7]


FLAGGED = DATACLASS.format("value") + "    blocked: bool = False\n"
DERIVES = setstate("state.setdefault('blocked', state['value'] >= 3)")
FILL = "for key in range(6): shop.accounts[key] = Account(key)"


def test_migration_cannot_be_removed_while_older_entries_remain():
    state = deploy("table", Deployment(DATACLASS.format("value"), "table").write(FILL), FLAGGED + DERIVES)
    state = Deployment(FLAGGED + DERIVES, "table", state).write("for key in range(5): shop.accounts[key]")
    with pytest.raises(ValueError, match=NEEDS_REWRITE.format("removes")):
        Deployment(FLAGGED, "table", state)

    server = Deployment(FLAGGED, "table", Deployment(FLAGGED + DERIVES, "table", state).rewrite())
    assert server.read("sum(each.blocked for each in shop.accounts.values())") == 3
    assert not server.notes


def test_migration_that_has_changed_no_field_cannot_be_removed_either():
    first = DATACLASS.format("value")
    marks = first + setstate("state.setdefault('mark', 1)")
    state = deploy("table", Deployment(first, "table").write(FILL), marks)
    with pytest.raises(ValueError, match=NEEDS_REWRITE.format("removes")):
        Deployment(first, "table", state)


def test_step_in_a_list_of_migrations_cannot_be_edited_while_older_entries_remain():
    step = "def derive(state):\n    state.setdefault('blocked', state['value'] >= {})\n"
    runs_steps = FLAGGED + setstate("for each in STEPS: each(state)") + "STEPS = [derive]"
    state = Deployment(DATACLASS.format("value"), "table").write(FILL)
    state = deploy("table", state, step.format(3) + runs_steps)
    with pytest.raises(ValueError, match=NEEDS_REWRITE.format("changes")):
        Deployment(step.format(4) + runs_steps, "table", state)


def test_migration_that_changes_no_entry_can_be_removed():
    first = DATACLASS.format("value")
    state = deploy("table", Deployment(first, "table").write(FILL), first + setstate())
    assert not Deployment(first, "table", state).notes


def test_original_version_comes_back_while_all_entries_have_its_fields():
    first = renamed("dataclass", "value")
    state = deploy("table", Deployment(first, "table").write(ADD), renamed("dataclass", "funds", "value"))
    server = Deployment(first, "table", state)
    assert (server.read("shop.accounts[0].value"), server.notes) == (5, "")


def test_new_field_beside_an_unchanged_migration_needs_no_rewrite():
    state = deploy("table", Deployment(DATACLASS.format("value"), "table").write(FILL), FLAGGED + DERIVES)
    state = deploy("table", state, FLAGGED + "    limit: int = 7\n" + DERIVES)
    server = Deployment(FLAGGED + "    limit: int = 7\n    memo: str = ''\n" + DERIVES, "table", state)
    assert server.read("vars(shop.accounts[5])") == {"value": 5, "blocked": True, "limit": 7, "memo": ""}


@pytest.mark.parametrize("release", [contextlib.nullcontext, definitions_of_last_release], ids=["today", "0.10"])
def test_migration_is_unchanged_under_another_python(release):
    second = FLAGGED + "    limit: int = 7\n" + DERIVES
    with release():
        state = deploy("table", Deployment(DATACLASS.format("value"), "table").write(FILL), second)
    for python in 1, 2, 0:
        with other_checksums(python):
            server = Deployment(second, "table", state)
            assert (server.read("shop.accounts[5].blocked"), server.notes) == (True, "")
            state = server.write()

    with other_checksums(), pytest.raises(ValueError, match=NEEDS_REWRITE.format("removes")):
        Deployment(FLAGGED + "    limit: int = 7\n", "table", state)


def test_entries_that_were_written_with_the_migration_do_not_need_it(mapping):
    state = Deployment(FLAGGED + DERIVES, mapping).write(FILL)
    state = deploy(mapping, state, FLAGGED + "    limit: int = 0\n" + DERIVES)
    assert not Deployment(FLAGGED + "    limit: int = 0\n", mapping, state).notes
