"""A version stays unready if a stored value has fitted the hint of its field, and does not fit the new one."""

import contextlib
import importlib
import sys
from unittest import mock

import pytest
from class_versions import KINDS, Version
from deployments import Deployment
from object_lives import definitions_of_last_release
from pyro_cluster._state._replica_state import ReplicaState
from pyro_cluster._state._upgrading._classes import RecordClass, examine


@pytest.fixture(params=["dict", "table"])
def mapping(request):
    return request.param


NAMES = """
import datetime, enum, numbers, pathlib
from decimal import Decimal
from typing import *
from typing_extensions import TypeAliasType
Status = enum.Enum("Status", {"OPEN": "open"})
Id = NewType("Id", int)
Ids = TypeAliasType("Ids", list[Id])
Tree = TypeAliasType("Tree", "int | list[Tree]")
class Row(TypedDict):
    a: int
class Sized(Protocol):
    def __len__(self): ...
"""


def account(hint, more=""):
    return f"{NAMES}@dataclass\nclass Account:\n    value: {hint}\n{more}"


def stored(hint, value, mapping):
    return Deployment(account(hint), mapping).write(f"shop.accounts[0] = Account({value})")


def converts(expression):
    return f"    def __setstate__(self, state):\n        value = state['value']\n        self.value = {expression}\n"


def test_hint_that_only_type_checkers_know_hides_no_other(mapping):
    source = "@dataclass\nclass Account:\n    value: {}\n    owner: Unimported = None\n"
    state = Deployment(source.format("str"), mapping).write("shop.accounts[0] = Account('5')")
    with pytest.raises(ValueError, match="hint of Account.value"):
        Deployment(source.format("int"), mapping, state)


@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        ("str", "Status", "'open'"),
        ("Status", "str", "Status.OPEN"),
        ("int", "Decimal", "5"),
        ("float", "int", "5.5"),
        ("Optional[int]", "int", "None"),
        ("Any", "int", "'5'"),
        ("'str'", "'datetime.date'", "'2020-01-01'"),
        ("list[str]", "set[str]", "['a']"),
        ("list", "list[int]", "['a']"),
        ("List[int]", "Sequence[str]", "[None, 1]"),
        ("dict[str, list[int]]", "dict[str, list[Decimal]]", "{'a': [], 'b': [1]}"),
        ("dict[int, int]", "dict[str, int]", "{1: 1}"),
        ("tuple[int, int]", "tuple[int, int, int]", "(1, 2)"),
        ("tuple[int, ...]", "tuple[str, ...]", "(1, 2)"),
        ("Literal['a', 'b']", "Literal['a']", "'b'"),
        ("Ids", "list[str]", "[1]"),
        ("str", "pydantic.SecretStr", "'a'"),
    ],
)
def test_value_that_no_longer_fits_is_refused(mapping, old, new, value):
    state = stored(old, value, mapping)
    with pytest.raises(
        ValueError, match="the hint of Account.value has changed .* convert such values in __setstate__"
    ):
        Deployment(account(new), mapping, state)
    assert "tolerate" in Deployment(account(new), mapping, state, tolerate="[Account]").notes


@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        ("int", "float", "5"),
        ("float", "int", "5"),
        ("int | None", "int", "5"),
        ("str", "Status | str", "'open'"),
        ("int", "str", "None"),  # It has never fitted.
        ("list[int]", "list[str]", "[]"),
        ("list[int]", "Sequence[float]", "[1]"),
        ("dict[str, int]", "Mapping[str, int]", "{'a': 1}"),
        ("dict[str, int]", "Iterable[str]", "{'a': 1}"),
        ("dict", "Row", "{'a': 1}"),
        ("list", "Sized", "[]"),
        ("list", "Tree", "[1, [2]]"),
        ("int", "numbers.Real", "5"),
        ("str", "Literal['a']", "'a'"),
        ("Status", "Literal[Status.OPEN]", "Status.OPEN"),
        ("str", "pydantic.EmailStr", "'a@b.c'"),
        ("datetime.datetime", "pydantic.NaiveDatetime", "datetime.datetime(2020, 1, 1)"),
        ("object", "pathlib.Path", "pathlib.Path('a')"),
        ("int", "'OnlyForCheckers'", "5"),
        ("'OnlyForCheckers'", "str", "5"),
        ("int", "TypeVar('T')", "5"),
    ],
)
def test_other_value_is_accepted(mapping, old, new, value):
    assert not Deployment(account(new), mapping, stored(old, value, mapping)).notes


@pytest.mark.parametrize(
    "spellings",
    [
        ["Optional[int]", "None | int", "'int | None'", "Union[Id, None]", "Annotated[Optional['int'], 'a']"],
        ["List[int]", "list[int]", "'List[Id]'", "Ids", "Final[List['int']]"],
        ["Literal['a', None]", "Optional[Literal['a']]"],
    ],
)
def test_spelling_is_not_recorded(spellings):
    first, *others = (examine(Deployment(account(hint), "dict").read("Account")).definition for hint in spellings)
    assert first.hints
    assert others == [first] * len(others)


@pytest.mark.parametrize("kind", [kind for kind in KINDS if not kind.startswith("plain")])
def test_each_kind_of_class_is_checked(mapping, kind):
    source = Version(kind).source()
    state = Deployment(source, mapping).write("shop.accounts[0] = Account(number=1)")
    with pytest.raises(ValueError, match="hint of Account.number has changed from object to str"):
        Deployment(source.replace("number: object", "number: str"), mapping, state)


def test_method_does_not_hide_the_type_of_its_name(mapping):
    method = "    def list(self): ...\n"
    state = Deployment(account("'list[int]'", method), mapping).write("shop.accounts[0] = Account([1])")
    with pytest.raises(ValueError, match="hint of Account.value"):
        Deployment(account("'list[str]'", method), mapping, state)


def test_default_of_none_fits_its_hint(mapping):
    state = stored("int | None = None", "", mapping)
    assert Deployment(account("int = None"), mapping, state).read("shop.accounts[0].value") is None
    with pytest.raises(ValueError, match="the stored None does not fit"):
        Deployment(account("int = 0"), mapping, state)


def test_migration_must_give_the_new_type(mapping):
    state = stored("str", "'open'", mapping)
    with pytest.raises(ValueError, match="from str to Status, which the stored b'open' does not fit"):
        Deployment(account("Status", converts("value.encode() if type(value) is str else value")), mapping, state)
    server = Deployment(account("Status", converts("Status(value)")), mapping, state)
    assert server.read("shop.accounts[0].value is Status.OPEN")


def test_method_may_convert_while_the_hint_allows_both_types(mapping):
    server = Deployment(account("Status | str"), mapping, stored("str", "'open'", mapping))
    Deployment(account("Status"), mapping, server.write("shop.accounts[0].value = Status.OPEN"))


def test_owner_may_replace_its_records(mapping):
    owner = "@dataclass\nclass Owner:\n    value: Account\n"
    state = Deployment(account("str", owner), mapping).write("shop.accounts[0] = Owner(Account('open'))")
    Deployment(account("Status", owner + converts("Account(Status(value.value))")), mapping, state)


def test_model_that_stores_the_values_of_enums_is_accepted(mapping):
    model = "class Account(pydantic.BaseModel, use_enum_values=True):\n    value: {}\n"
    state = Deployment(NAMES + model.format("str"), mapping).write("shop.accounts[0] = Account(value='open')")
    Deployment(NAMES + model.format("Status"), mapping, state)


def test_every_entry_is_checked():
    fill = "for key in range(300): shop.accounts[key] = Account(None if key == 299 else key)"
    state = Deployment(account("int | None"), "table").write(fill)
    with pytest.raises(ValueError, match="the stored None does not fit"):
        Deployment(account("int"), "table", state)


def test_field_that_entries_have_only_as_a_default_is_checked():
    state = Deployment(account("int", "    status: str = 'open'\n"), "table", stored("int", "5", "table")).write()
    with pytest.raises(ValueError, match="hint of Account.status"):
        Deployment(account("int", "    status: Status = Status.OPEN\n"), "table", state)


def test_state_of_the_last_release_is_checked_once_this_one_has_written(mapping):
    with definitions_of_last_release():
        state = stored("str", "'open'", mapping)
    state = Deployment(account("str"), mapping, state).write()
    with pytest.raises(ValueError, match="hint of Account.value"):
        Deployment(account("Status"), mapping, state)


def test_unchanged_program_loads_values_that_do_not_fit(mapping):
    with definitions_of_last_release():
        state = stored("str", "'open'", mapping)
    for _ in range(2):
        state = Deployment(account("Status"), mapping, state).write()


SHOP = """
import pyro_cluster as pc
class Account:
    def __init__(self, kept: {kept}, parsed: {parsed}):
        parsed = int(parsed)
        self.kept = kept
        self.parsed = parsed
class Shop:
    limit: {limit}
    def __init__(self):
        self.limit = 5
        self.prices: dict[str, {price}] = dict()
        self.stock: pc.Table[str, {stock}] = pc.Table()
"""


@pytest.mark.parametrize(
    ("changed", "field"),
    [
        ("limit", "Shop.limit"),
        ("price", "Shop.prices"),
        ("stock", "Shop.stock"),
        ("kept", "Account.kept"),
        ("parsed", ""),
    ],
)
def test_hints_of_the_served_class_and_of_constructors(tmp_path, monkeypatch, changed, field):
    def start(folder, **hints):
        (tmp_path / folder).mkdir()
        source = SHOP.format(**dict.fromkeys(["kept", "parsed", "limit", "price", "stock"], "int") | hints)
        (tmp_path / folder / "hinted_shop.py").write_text(source)
        monkeypatch.syspath_prepend(tmp_path / folder)
        sys.modules.pop("hinted_shop", None)
        return ReplicaState("shop", importlib.import_module("hinted_shop").Shop())

    def fill(shop):
        shop.prices["tea"] = shop.stock["tea"] = 1
        shop.account = sys.modules["hinted_shop"].Account(1, 1)

    old = start("old")
    old.call(fill, False)
    state = old.dump()
    with pytest.raises(ValueError, match=f"hint of {field} has") if field else contextlib.nullcontext():
        start("new", **{changed: "str"}).load(state)


@pytest.mark.parametrize(("old", "new"), [("dict", "pc.Table"), ("pc.Table", "dict")])
def test_hint_may_change_before_a_method_converts_between_dict_and_table(old, new):
    shop = """
import pyro_cluster as pc
class Shop:
    prices: {0}[str, {1}]
    def __init__(self, mapping):
        self.prices = {0}()
"""
    state = Deployment(shop.format(old, "int"), "dict").write("shop.prices['tea'] = 1")
    assert Deployment(shop.format(new, "int"), "dict", state).read("shop.prices['tea']") == 1
    with pytest.raises(ValueError, match="hint of Shop.prices"):
        Deployment(shop.format(new, "str"), "dict", state)


def test_entries_of_the_last_release_need_a_conversion_until_they_are_rewritten():
    with definitions_of_last_release():
        state = stored("str", "'open'", "table")
    state = Deployment(account("str"), "table", state).write()
    server = Deployment(account("Status", converts("Status(value)")), "table", state)
    state, rewritten = server.write(), server.rewrite()
    with pytest.raises(ValueError, match="hint of Account.value has changed from str to Status"):
        Deployment(account("Status", converts("value")), "table", state)
    assert Deployment(account("Status", converts("value")), "table", rewritten).read("shop.accounts[0].value.name")


def test_hint_that_has_changed_while_the_last_release_served_gets_a_note():
    state = stored("int", "5", "table")
    with definitions_of_last_release(), mock.patch.object(RecordClass, "narrowed_hints", return_value={}):
        state = Deployment(account("Decimal"), "table", state).write("shop.calls = 1")
    with pytest.raises(ValueError, match="hint of Account.value"):
        Deployment(account("Decimal", "    more: int = 0\n"), "table", state)

    server = Deployment(account("Decimal"), "table", state)
    assert "hint of Account.value" in server.notes
    state = Deployment(account("Decimal"), "table", server.write("shop.calls = 2")).write()
    with pytest.raises(ValueError, match="hint of Account.value"):
        Deployment(account("str"), "table", state)
