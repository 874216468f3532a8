"""Which edits count as another migration, while older entries of a table still need the previous one."""

import itertools
import sys
import types

import pytest
from class_versions import _SHOP, MODULE
from deployments import Deployment

FIRST = "@dataclass\nclass Account:\n    old: int\n"
SECOND = """
import enum, functools, os
from decimal import Decimal
Level = enum.Enum("Level", "LOW HIGH")
{helpers}
@dataclass
class Account:
    new: object
    {members}
    def __setstate__(self, state):
        if "old" in state:
            a, b = state.pop("old"), 10
            state["new"] = {value}
        vars(self).update(state)
"""
BY_CONSTRUCTOR = """
@dataclass
class Account:
    old: int
    {}
    def __setstate__(self, state):
        self.__init__(**state)
"""
MONEY = "@dataclass\nclass Money:\n    amount: int\n    unit: object = %s"
REFUSAL = "older entries still need the previous __setstate__ of Account"


@pytest.fixture
def deploy(tmp_path, monkeypatch):
    """Start a program from a file on the state of the previous one, write, and return its first record."""
    states, serials = [Deployment(FIRST, "table").write("shop.accounts[0] = Account(3)")], itertools.count()

    def define(source):
        name = f"program{next(serials)}.py"
        module = sys.modules[MODULE] = types.ModuleType(MODULE)
        module.__file__ = str(tmp_path / name)
        source = "import pydantic, pyro_cluster as pc\nfrom dataclasses import *\n" + _SHOP + source
        (tmp_path / name).write_text(source)
        exec(compile(source, module.__file__, "exec"), vars(module))  # noqa: S102
        return module

    def deploy(source):
        server = Deployment(source, "table", states[-1])
        states.append(server.write())
        return server.read("vars(shop.accounts[0]).copy()")

    monkeypatch.setattr("deployments.define", define)
    return deploy


def second(value, helpers="", members=""):
    return SECOND.format(value=value, helpers=helpers, members=members)


@pytest.mark.parametrize(
    ("source", "before", "after"),
    [
        (second("%s"), "a - b", "b - a"),
        (second("%s"), "True", "False"),
        (second("1 if %s a else 2"), "", "not"),
        (second("1 if a is %s None else 2"), "", "not"),
        (second("cents(a)", "def cents(x, factor=%s): return x * factor"), "100", "10"),
        (second("cents(a)", "def cents(x, *, factor=%s): return x * factor"), "100", "10"),
        (second("cents(a)", "@functools.cache\ndef cents(x): return x * %s"), "100", "10"),
        (second("[cents(x) for x in [a]]", "def cents(x): return x * %s"), "100", "10"),
        (second("Rate(1).cents(a)", "class Rate(int):\n    def cents(self, x): return x * %s"), "100", "10"),
        (second("self.cents(a)", members="def cents(self, x): return x * %s"), "100", "10"),
        (second("type(self).cents(a)", members="cents = staticmethod(lambda x: x * %s)"), "100", "10"),
        (second("Account.LIMIT", members="LIMIT = %s"), "0", "500"),
        (second("self.LIMIT", members="LIMIT = %s"), "0", "500"),
        (second("Money(a)", MONEY), "'EUR'", "'USD'"),
        (second("Money(a)", MONEY), "Decimal(1)", "field(default=Decimal('0.5'))"),
        (second("Money(a)", MONEY), "Level.LOW", "Level.HIGH"),
        (second("Money().unit", "class Money:\n    def __init__(self, unit=%s): self.unit = unit"), "1", "2"),
        (second("Money().unit", "class Money(pydantic.BaseModel):\n    unit: int = %s"), "1", "pydantic.Field(2)"),
        (BY_CONSTRUCTOR.format("limit: int = %s"), "0", "500"),
    ],
)
def test_edit_is_refused(deploy, source, before, after):
    deploy(source % before)
    deploy(source % before)
    with pytest.raises(ValueError, match=REFUSAL):
        deploy(source % after)


def test_method_with_the_name_of_another_object_s_method_is_no_part_of_the_migration(deploy):
    for members in "", "def update(self): return 1", "def update(self): return 2", "def pop(self): return 3":
        assert deploy(second("a", members=members)) == {"new": 3}


def test_method_of_a_named_class_with_the_name_of_a_method_of_dict_may_change(deploy):
    for result in 1, 2:
        helpers = f"class Address:\n    def update(self): return {result}"
        assert deploy(second("Address() and a", helpers)) == {"new": 3}


def test_fields_may_be_added_while_the_migration_calls_the_constructor(deploy):
    deploy(BY_CONSTRUCTOR.format("limit: int = 0"))
    assert deploy(BY_CONSTRUCTOR.format("limit: int = 0; memo: str = ''")) == {"old": 3, "limit": 0, "memo": ""}


def test_default_that_the_migration_does_not_use_may_change(deploy):
    for limit in 0, 500:
        assert deploy(second("a", members=f"limit: int = {limit}")) == {"new": 3, "limit": 0}


@pytest.mark.parametrize("default", ["os.environ['ZONE']", "object()", "id([])", "Level[os.environ['ZONE']]"])
def test_computed_default_does_not_change_a_program(deploy, monkeypatch, default):
    source = second("keep(Money(a).amount)", f"{MONEY % default}\ndef keep(x, unused={default}): return x")
    for zone in "LOW", "HIGH":
        monkeypatch.setenv("ZONE", zone)
        assert deploy(source) == {"new": 3}


@pytest.mark.parametrize(
    "helpers",
    [
        "def loud(x): return x * 1\ndef quiet(x): return x\nkeep = loud if os.environ['DEBUG'] else quiet",
        (
            "def trace(f): return functools.wraps(f)(lambda x: f(x)) if os.environ['DEBUG'] else f\n"
            "@trace\ndef keep(x): return x"
        ),
        (
            "helpers = {}\nfile = '/checkout/util.py' if os.environ['DEBUG'] else '/site-packages/util.py'\n"
            "exec(compile('def keep(x): return x', file, 'exec'), helpers)\nkeep = helpers['keep']"
        ),
    ],
    ids=["choice", "decorator", "installation"],
)
def test_helpers_that_depend_on_the_environment_do_not_change_a_program(deploy, monkeypatch, helpers):
    for debug in "", "1", "":
        monkeypatch.setenv("DEBUG", debug)
        assert deploy(second("keep(a)", helpers)) == {"new": 3}


def test_list_of_functions_may_depend_on_the_environment(deploy, monkeypatch):
    source = second(
        "[each(a) for each in LISTENERS] and a or a", "LISTENERS = [lambda a: 0] if os.environ['DEBUG'] else []"
    )
    for debug in "", "1", "":
        monkeypatch.setenv("DEBUG", debug)
        assert deploy(source) == {"new": 3}


def test_field_with_a_factory_may_be_added_while_the_migration_calls_the_constructor_of_attrs(deploy):
    source = "import attrs" + BY_CONSTRUCTOR.replace("@dataclass", "@attrs.define(slots=False)")
    deploy(source.format("limit: int = 0"))
    assert deploy(source.format("limit: int = 0; tags: list = attrs.field(factory=lambda: ['x'])"))["tags"] == ["x"]
