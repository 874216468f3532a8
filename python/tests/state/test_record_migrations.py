"""Classes whose own code runs when their records are loaded: the manual's recipes, and what goes wrong with them."""

import sys

import pyro_cluster as pc
import pytest
from class_versions import MODULE, Server, new_record
from pyro_cluster._state._replica_state import ReplicaState

pytestmark = pytest.mark.parametrize("mapping", ["dict", "table"])


def stored(source, mapping, records):
    server = Server(source, mapping)
    server.call(lambda shop: shop.accounts.update({key: new_record(**fields) for key, fields in enumerate(records)}))
    return server.dump()


def upgraded(state, mapping, *sources):
    """Run the versions one after the other. Each commits a call that touches no record."""
    for source in sources:
        server = Server(source, mapping).load(state)
        server.call(lambda shop: setattr(shop, "calls", getattr(shop, "calls", 0) + 1))
        state = server.dump()
    return server


def touch_all(server):
    server.call(lambda shop: list(shop.accounts.values()))
    return server.dump()


def field(server, name, key=0):
    return server.call(lambda shop: getattr(shop.accounts[key], name))


DATACLASS = "@dataclass\nclass Account:\n    {0}: int = 0\n    price: int = 0\n"
DATACLASS_RENAME = """
    def __setstate__(self, state):
        if "{1}" in state:
            state["{0}"] = state.pop("{1}")
        vars(self).update(state)
"""
MODEL = "class Account(pydantic.BaseModel):\n    {0}: int = 0\n    price: int = 0\n"
MODEL_RENAME = """
    def __setstate__(self, state):
        fields, assigned = state["__dict__"], state["__pydantic_fields_set__"]
        if "{1}" in fields:
            fields["{0}"] = fields.pop("{1}")
        if "{1}" in assigned:
            assigned ^= {{"{1}", "{0}"}}
        super().__setstate__(state)
"""
RECIPES = pytest.mark.parametrize(
    ("head", "rename"), [(DATACLASS, DATACLASS_RENAME), (MODEL, MODEL_RENAME)], ids=["dataclass", "pydantic"]
)


@RECIPES
def test_rename_and_its_rollback(mapping, head, rename):
    first, second = head.format("qty"), (head + rename).format("quantity", "qty")
    server = upgraded(stored(first, mapping, [{"qty": 3, "price": 19}]), mapping, second)
    assert server.call(lambda shop: shop.accounts[0] == new_record(quantity=3, price=19))

    state = touch_all(server)
    with pytest.raises(ValueError, match="has quantity, and this version has qty"):
        upgraded(state, mapping, first)
    server = upgraded(state, mapping, (head + rename).format("qty", "quantity"))
    assert field(upgraded(touch_all(server), mapping, first), "qty") == 3


COPY = """
    def __setstate__(self, state):
        fields = {2}
        if "{0}" not in fields and "{1}" in fields:
            fields["{0}"] = fields["{1}"]
        {3}
"""
IN_DICT = "state", "vars(self).update(state)"
PLAIN = "class Account:\n    def __init__(self):\n        self.{0} = 0\n"
SHOP = "class Shop:\n    def __init__(self, mapping):\n        self.accounts = mapping()\n        self.{0} = 0\n"
HOLDERS = {
    "dataclass": (DATACLASS, *IN_DICT),
    "plain class": (PLAIN, *IN_DICT),
    "attrs": ("@attrs.define(slots=False)\nclass Account:\n    {0}: int = 0\n", *IN_DICT),
    "pydantic": (MODEL, 'state["__dict__"]', "super().__setstate__(state)"),
    "private attribute": (MODEL, 'state["__pydantic_private__"]', "super().__setstate__(state)"),
    "served object": ("class Account: ...\n" + SHOP, *IN_DICT),
}


@pytest.mark.parametrize("holder", HOLDERS)
def test_migration_that_copies_a_field_does_not_let_a_rollback_undo_a_write(mapping, holder):
    head, *hook = HOLDERS[holder]
    old, new = ("_euros", "_cents") if holder == "private attribute" else ("euros", "cents")
    first, second = head.format(old), (head + COPY).format(new, old, *hook)

    def record(shop):
        return shop if holder == "served object" else shop.accounts[0]

    server = Server(first, mapping).load(stored(first, mapping, [{}]))
    server.call(lambda shop: setattr(record(shop), old, 100))
    server = upgraded(server.dump(), mapping, second)
    assert server.call(lambda shop: getattr(record(shop), new)) == 100
    server.call(lambda shop: setattr(record(shop), new, 30))
    state = server.dump()

    # A rollback version that trusts the old field if it is there would undo the write too.
    for rollback in first, (head + COPY).format(old, new, *hook):
        with pytest.raises(ValueError, match=f"has {new}, and this version has {old}"):
            upgraded(state, mapping, rollback)

    moves_back = COPY.replace('"{0}" not in fields and ', "").replace('fields["{1}"]', 'fields.pop("{1}")')
    server = upgraded(state, mapping, (head + moves_back).format(old, new, *hook))
    assert server.call(lambda shop: getattr(record(shop), old)) == 30


COMPUTES = "    def __post_init__(self):\n        self.euros = self.cents\n"


def test_attribute_of_the_constructor_becomes_a_field(mapping):
    state = stored(DATACLASS.format("cents") + COMPUTES, mapping, [{"cents": 3}])
    promoted = DATACLASS.format("euros")
    assert field(upgraded(state, mapping, promoted, promoted), "euros") == 3


def test_constructor_that_assigns_a_copied_field_does_not_excuse_a_rollback(mapping):
    first = DATACLASS.format("euros")
    second = (DATACLASS + COMPUTES + COPY).format("cents", "euros", *IN_DICT)
    server = upgraded(stored(first, mapping, [{"euros": 100}]), mapping, second)
    server.call(lambda shop: setattr(shop.accounts[0], "cents", 30))
    with pytest.raises(ValueError, match="has cents, and this version has euros"):
        upgraded(server.dump(), mapping, first)


@pytest.mark.parametrize("holder", HOLDERS)
def test_added_field_returns_after_its_rollback(mapping, holder):
    name = "_limit" if holder == "private attribute" else "limit"
    first = HOLDERS[holder][0].format("euros")
    if holder in ("plain class", "served object"):
        second = first + "        self.limit = 0\n    limit = 0\n"
    else:
        second = first + f"    {name}: int = 0\n"

    def record(shop):
        return shop if holder == "served object" else shop.accounts[0]

    server = upgraded(stored(first, mapping, [{}]), mapping, second)
    server.call(lambda shop: setattr(record(shop), name, 5))
    rolled_back = touch_all(upgraded(server.dump(), mapping, first))
    assert upgraded(rolled_back, mapping, second).call(lambda shop: getattr(record(shop), name)) == 5


@RECIPES
def test_new_field_after_a_rename_can_be_rolled_back(mapping, head, rename):
    second = (head + rename).format("quantity", "qty")
    third = second + '    note: str = ""\n'
    state = stored(head.format("qty"), mapping, [{"qty": 3}])
    assert field(upgraded(state, mapping, second, third, second), "quantity") == 3


@pytest.mark.parametrize("ending", ["vars(self).update(state)", "super().__setstate__(state)"])
def test_recipe_for_dataclasses_does_not_misread_a_model(mapping, ending):
    state = stored(MODEL.format("qty"), mapping, [{"qty": 3}])
    wrong = (MODEL + DATACLASS_RENAME).format("quantity", "qty").replace("vars(self).update(state)", ending)
    with pytest.raises(ValueError, match="Account.*__setstate__"):
        upgraded(state, mapping, wrong)


def test_other_kind_of_class_under_a_new_name(mapping):
    model = MODEL.format("qty").replace("Account", "AccountModel")
    server = upgraded(stored(DATACLASS.format("qty"), mapping, [{"qty": 3}]), mapping, DATACLASS.format("qty") + model)
    server.call(lambda shop: shop.accounts.update({0: sys.modules[MODULE].AccountModel(qty=shop.accounts[0].qty)}))
    assert field(upgraded(server.dump(), mapping, model + "Account = AccountModel\n"), "qty") == 3


def test_old_migration_does_not_excuse_a_new_rename(mapping):
    source = """
@dataclass(slots=True)
class Account:
    NAME: int = 0
    def __setstate__(self, state):
        for name, value in state[1].items():
            if name in self.__slots__:
                setattr(self, name, value)
"""
    state = stored(source.replace("NAME", "qty"), mapping, [{"qty": 3}])
    with pytest.raises(ValueError, match="has qty, and this version has quantity"):
        upgraded(state, mapping, source.replace("NAME", "quantity"))


def test_migration_that_forgets_a_field_is_refused(mapping):
    state = stored(DATACLASS.format("qty"), mapping, [{"qty": 3, "price": 19}])
    forgetful = DATACLASS.format("qty") + "    def __setstate__(self, state):\n        self.qty = state['qty']\n"
    with pytest.raises(ValueError, match="loses its stored price"):
        upgraded(state, mapping, forgetful)


def test_migration_is_checked_on_all_records(mapping):
    state = stored(DATACLASS.format("qty"), mapping, [{"qty": "x" if key == 400 else "1"} for key in range(500)])
    converts = "    def __setstate__(self, state):\n        vars(self).update(state, qty=int(state['qty']))\n"
    with pytest.raises(ValueError, match="Account .*invalid literal"):
        upgraded(state, mapping, DATACLASS.format("qty") + converts)


def test_migration_that_would_apply_at_each_load_is_refused(mapping):
    source = DATACLASS.format("qty") + (
        "    def __setstate__(self, state):\n        vars(self).update(convert(state))\n"
        "def convert(state):\n    return state"
    )
    state = stored(source, mapping, [{"price": 19}])
    with pytest.raises(ValueError, match=r"Account changes each time that it is loaded \(\d+ becomes \d+00\)"):
        upgraded(state, mapping, source + " | {'price': state['price'] * 100}")


def test_served_object_may_migrate_its_records(mapping):
    state = stored(DATACLASS.format("qty"), "dict", [{"qty": 3}])
    source = DATACLASS.format("quantity") + (
        "def migrate(self, state):\n"
        "    vars(self).update(state)\n"
        "    for account in self.accounts.values():\n"
        "        if 'qty' in vars(account):\n"
        "            account.quantity = vars(account).pop('qty')\n"
        "Shop.__setstate__ = migrate\n"
    )
    assert field(upgraded(state, mapping, source), "quantity") == 3


def test_property_must_not_hide_a_stored_value(mapping):
    plain = "class Account:\n    def __init__(self, balance):\n        self.balance = balance\n"
    guarded = plain + (
        "    _balance = 0\n"
        "    balance = property(lambda self: self._balance, lambda self, value: setattr(self, '_balance', value))\n"
    )
    with pytest.raises(ValueError, match="property Account.balance hides a stored value"):
        upgraded(stored(plain, mapping, [{"balance": 5}]), mapping, guarded)


def test_new_attribute_of_a_plain_class_needs_a_default(mapping):
    plain = "class Account:\n    def __init__(self, balance):\n        self.balance = balance\n"
    state, longer = stored(plain, mapping, [{"balance": 5}]), plain + "        self.limit = 0\n"
    with pytest.raises(ValueError, match="stored records lack Account.limit: give it a default"):
        upgraded(state, mapping, longer)
    assert field(upgraded(state, mapping, longer + "    limit = 7\n"), "limit") == 7


@pytest.mark.parametrize(
    "addition",
    [
        "    def __post_init__(self):\n        self.total = 0\n",
        "    def __post_init__(self):\n        self._reset()\n    def _reset(self):\n        self.total = 0\n",
    ],
)
def test_attribute_that_a_later_step_of_the_constructor_assigns_is_missed(mapping, addition):
    source = DATACLASS.format("qty")
    with pytest.raises(ValueError, match="stored records lack Account.total"):
        upgraded(stored(source, mapping, [{}]), mapping, source + addition)


def test_default_of_a_model_is_validated_if_it_asks_for_that(mapping):
    source = MODEL.format("qty")
    longer = source + "    rate: float = pydantic.Field('1.5', validate_default=True)\n"
    assert field(upgraded(stored(source, mapping, [{}]), mapping, longer), "rate") == 1.5


def test_struct_with_keywords(mapping):
    source = "class Account(msgspec.Struct, kw_only=True):\n    qty: int\n"
    state = stored(source, mapping, [{"qty": 3}])
    assert field(upgraded(state, mapping, source.replace("    qty", "    limit: int = 0\n    qty")), "qty") == 3
    with pytest.raises(ValueError, match="would drop Account.qty"):
        upgraded(state, mapping, source.replace("qty: int", "quantity: int = 0"))


def test_migration_can_be_dropped_once_all_records_have_had_it(mapping):
    first = DATACLASS.format("qty")
    converts = first + "    def __setstate__(self, state):\n        vars(self).update(state, qty=int(state['qty']))\n"
    server = upgraded(stored(first, mapping, [{"qty": "3"}, {"qty": "4"}]), mapping, converts)
    if mapping == "table":
        with pytest.raises(ValueError, match="previous __setstate__ of Account, which this version removes"):
            upgraded(server.dump(), mapping, first)
    assert field(upgraded(touch_all(server), mapping, first), "qty", key=1) == 4


def test_model_may_begin_to_allow_extra_fields_and_then_declare_one(mapping):
    first = MODEL.format("qty")
    second = first + "    model_config = {'extra': 'allow'}\n"
    server = upgraded(stored(first, mapping, [{"qty": 3}]), mapping, second)
    server.call(lambda shop: setattr(shop.accounts[0], "note", "kept"))
    assert field(upgraded(server.dump(), mapping, second + "    note: str = ''\n"), "note") == "kept"


def test_arguments_of_an_own_reduce_must_keep_their_order(mapping):
    source = """
class Account:
    def __init__(self, ORDER):
        self.number, self.balance = number, balance
    def __reduce__(self):
        return Account, tuple(getattr(self, name) for name in "ORDER".split(", "))
"""
    state = stored(source.replace("ORDER", "number, balance"), mapping, [{"number": 7, "balance": 500}])
    with pytest.raises(ValueError, match="stored as the arguments number, balance"):
        upgraded(state, mapping, source.replace("ORDER", "balance, number"))


UNSTABLE = {
    "fee": """
class Account(msgspec.Struct):
    balance: int
    def __post_init__(self):
        self.balance += 5
""",
    "history": """
class Account(msgspec.Struct):
    balance: int
    history: list = []
    def __post_init__(self):
        self.history.append("opened")
""",
    "message": """
class Account(Exception):
    def __init__(self, balance):
        super().__init__(f"short by {balance}")
""",
    "attribute of a counter": """
import collections
class Account(collections.Counter):
    def __init__(self, counts=(), balance=0):
        super().__init__(counts)
        self.balance = balance
""",
    "setstate": """
@dataclass
class Account:
    balance: int
    def __setstate__(self, state):
        self.balance = state["balance"] * 100
""",
}


@pytest.mark.parametrize("name", UNSTABLE)
def test_record_that_changes_at_each_load_is_refused_when_it_is_saved(mapping, name):
    with pytest.raises((TypeError, pc.PyroError), match=r"cannot save Shop.accounts.*Account changes each time"):
        stored(UNSTABLE[name], mapping, [{"balance": 100}])


STABLE = {
    "validation": """
class Account(msgspec.Struct):
    balance: float
    tags: set
    def __post_init__(self):
        assert not self.balance < 0
""",
    "reset cache": """
@dataclass
class Account:
    balance: float
    tags: set
    cache: str = "warm"
    def __getstate__(self):
        return vars(self) | {"cache": ""}
    def __setstate__(self, state):
        vars(self).update(state, cache="")
""",
    "exception": """
class Account(Exception):
    def __init__(self, balance, tags):
        super().__init__(balance, tags)
        self.balance, self.tags = balance, tags
""",
}


@pytest.mark.parametrize("name", STABLE)
def test_code_that_leaves_a_record_alone_is_accepted(mapping, name):
    tags = {str(number) for number in range(1000)}
    tags -= {str(number) for number in range(900)}  # its copy has another order
    state = stored(STABLE[name], mapping, [{"balance": float("nan"), "tags": tags}])
    server = upgraded(state, mapping, STABLE[name])
    assert (field(server, "tags"), server.state.notes()) == (tags, [])


class Counting:
    def __init__(self, mapping):
        self.accounts, self.loads = (dict if mapping == "dict" else pc.Table)(), 0

    def __setstate__(self, state):
        vars(self).update(state, loads=state["loads"] + 1)


def test_served_object_that_has_always_changed_at_a_load_gets_a_note(mapping):
    second = ReplicaState("shop", Counting(mapping))
    second.load(ReplicaState("shop", Counting(mapping)).dump())
    second.call(lambda shop: shop.accounts.update(ann=1), False)
    assert second.dump()
    assert "Counting changes each time that it is loaded" in second.notes()[0]


# The order of a set depends on the process. Here it differs each time.
SHUFFLED_SET = """
import random, threading
class Account:
    def __init__(self, tags):
        self.tags, self.price, self.lock = set(tags), 1, threading.Lock()
    def __getstate__(self):
        return {"tags": random.sample(sorted(self.tags), len(self.tags)), "price": self.price}
    def __setstate__(self, state):
        self.tags, self.price, self.lock = set(state["tags"]), state["price"] + FEE, threading.Lock()
"""


def test_set_that_is_saved_as_a_list_may_change_its_order(mapping):
    source, tags = "FEE = 0" + SHUFFLED_SET, set("abcdefgh")
    state = stored(source, mapping, [{"tags": tags}] * 5)
    assert field(upgraded(state, mapping, source, source, source), "tags") == tags
    with pytest.raises(ValueError, match="changes each time that it is loaded"):
        upgraded(state, mapping, "FEE = 1" + SHUFFLED_SET)


PRICE_BESIDE_A_LOCK = """
import threading
class Account:
    def __init__(self, tags):
        self.tags, self.guarded = set(tags), {"price": 1, "lock": threading.Lock()}
    def __getstate__(self):
        return {"tags": list(self.tags), "price": self.guarded["price"]}
    def __setstate__(self, state):
        self.tags, self.guarded = set(state["tags"]), {"price": state["price"] + FEE, "lock": threading.Lock()}
"""


def test_value_beside_a_lock_is_compared(mapping):
    state = stored("FEE = 0" + PRICE_BESIDE_A_LOCK, mapping, [{"tags": {"a"}}])
    with pytest.raises(ValueError, match="changes each time that it is loaded"):
        upgraded(state, mapping, "FEE = 1" + PRICE_BESIDE_A_LOCK)


def test_rewritten_records_keep_their_value_when_a_constant_of_the_migration_changes(mapping):
    migrating = DATACLASS.format("owner") + (
        "    currency: str = ''\n"
        "    def __setstate__(self, state):\n"
        "        vars(self).update({'currency': CURRENCY} | state)\n"
    )
    state = stored(DATACLASS.format("owner"), mapping, [{}])
    euros, dollars = f"CURRENCY = 'EUR'\n{migrating}", f"CURRENCY = 'USD'\n{migrating}"
    assert field(upgraded(state, mapping, euros, euros), "currency") == "EUR"
    state = touch_all(upgraded(state, mapping, euros))
    assert field(upgraded(state, mapping, dollars), "currency") == "EUR"


def test_new_private_attribute_keeps_its_first_default(mapping):
    def with_private(default):
        return f"import uuid\n{MODEL.format('owner')}    _limit: object = pydantic.PrivateAttr({default})\n"

    state = stored(MODEL.format("owner"), mapping, [{}])
    assert field(upgraded(state, mapping, with_private("5"), with_private("500")), "_limit") == 5
    if mapping == "table":
        with pytest.raises(ValueError, match="the default of Account._limit differs each time"):
            upgraded(state, mapping, with_private("default_factory=uuid.uuid4"))
