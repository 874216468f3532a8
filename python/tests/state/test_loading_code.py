"""When the code that loads a class counts as changed."""

import pytest
from deployments import Deployment
from object_lives import definitions_of_last_release, installed, other_checksums
from pyro_cluster._state._upgrading import _classes

pytestmark = pytest.mark.parametrize("mapping", ["dict", "table"])

ADD = "shop.accounts[0] = [Account(5), Account(0)]"
DROPS_SOME = """
class Account:
    def __init__(self, value):
        self.value, self.cache = value, 0
    def __setstate__(self, state):
        {}
        vars(self).update(state)
        if self.value:
            vars(self).pop("cache", None)
"""


def stored(mapping, statement):
    """Return a state with two records, of which a load drops the cache of only one."""
    return Deployment(DROPS_SOME.format(statement), mapping).write(ADD)


def test_checksum_of_another_python_is_no_change(mapping):
    state = stored(mapping, "pass")
    with other_checksums():
        assert Deployment(DROPS_SOME.format("pass"), mapping, state).read("shop.accounts[0][0].value") == 5


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("state['value'] * 1", "state['value'] // 1"),
        ("[each + 1 for each in ()]", "[each + 2 for each in ()]"),
        ("state['value'] in ('a', 'b')", "state['value'] in ('a', 'c')"),
    ],
)
def test_edit_under_the_same_python_is_a_change(mapping, before, after):
    state = stored(mapping, before)
    with pytest.raises(ValueError, match="loses its stored cache"):
        Deployment(DROPS_SOME.format(after), mapping, state)


def test_docstring_is_no_change(mapping):
    Deployment(DROPS_SOME.format("'''New.'''"), mapping, stored(mapping, "'''Old.'''"))


def test_upgrade_of_a_package_that_the_code_calls_is_no_change(mapping):
    def upgrade(release):
        helpers = installed("helpers", "")
        exec(compile(f"def check(): return {release}", "/site-packages/helpers.py", "exec"), vars(helpers))  # noqa: S102
        return "import helpers\n" + DROPS_SOME.format("helpers.check()")

    state = Deployment(upgrade(1), mapping).write(ADD)
    Deployment(upgrade(2), mapping, state)


def test_upgrade_of_a_decorator_is_no_change(mapping):
    def upgrade(release):
        source = f"import functools\ndef trace(f): return functools.wraps(f)(lambda: f() or {release})"
        exec(compile(source, "/site-packages/helpers.py", "exec"), vars(installed("helpers", "")))  # noqa: S102
        return "import helpers\n@helpers.trace\ndef check(): pass\n" + DROPS_SOME.format("check()")

    state = Deployment(upgrade(1), mapping).write(ADD)
    assert Deployment(upgrade(2), mapping, state).read("shop.accounts[0][0].value") == 5


def test_state_without_a_version_of_python_loads_with_any_checksum(mapping):
    with other_checksums(), definitions_of_last_release():
        state = stored(mapping, "pass")
    assert b'"python"' not in state
    assert Deployment(DROPS_SOME.format("pass"), mapping, state).read("shop.accounts[0][0].value") == 5


@pytest.mark.parametrize(
    ("arguments", "expected"), [("5", "count(6)"), ("5, 2", "count(7, 2)"), ("Decimal(5)", "count(Decimal('6'))")]
)
def test_counter_goes_on_after_a_load(mapping, arguments, expected):
    source = "import itertools; from decimal import Decimal"
    state = Deployment(source, mapping).write(f"shop.accounts[0] = itertools.count({arguments})")
    state = Deployment(source, mapping, state).write("next(shop.accounts[0])")
    assert Deployment(source, mapping, state).read("repr(shop.accounts[0])") == expected


def test_negative_flag_of_an_older_python_is_no_change(mapping, monkeypatch):
    source = "import enum\nclass Right(enum.Flag):\n    READ, WRITE, ALL = 1, 2, -1\n"
    with monkeypatch.context() as older:
        older.setattr(_classes, "_stable_repr", lambda value: "-1" if value == 3 else repr(value))
        state = Deployment(source, mapping).write("shop.accounts[0] = Right.READ")
    assert b"ALL=-1" in state
    assert Deployment(source, mapping, state).read("shop.accounts[0].name") == "READ"


@pytest.mark.parametrize("base", ["Flag", "IntFlag"])
def test_stored_negative_flag_loads_as_its_member_although_bits_are_unused(mapping, base):
    source = f"import enum\nclass Right(enum.{base}):\n    READ, DELETE, ALL = 1, 8, -1\n"
    as_older_python = "Right._value2member_map_[-1] = Right.ALL\nRight.ALL._value_ = -1\n"
    state = Deployment(source + as_older_python, mapping).write("shop.accounts[0] = Right.ALL")
    assert Deployment(source, mapping, state).read("shop.accounts[0] is Right.ALL")


RESTORES = """
class Account:
    def __init__(self):
        self.balance, self.debt = 100, 30
    def __setstate__(self, state):
        for name in {}:
            setattr(self, name, state[name])
"""


def stored_by_last_release(source, mapping, state=b"", statements="shop.accounts[0] = Account()"):
    with other_checksums(), definitions_of_last_release():
        return Deployment(source, mapping, state).write(statements)


def test_forgotten_attribute_is_refused_after_any_write_of_this_release(mapping):
    whole = RESTORES.format("'balance', 'debt'")
    state = Deployment(whole, mapping, stored_by_last_release(whole, mapping)).write()
    with pytest.raises(ValueError, match="Account loses its stored debt"):
        Deployment(RESTORES.format("['balance']"), mapping, state)
    assert Deployment(RESTORES.format("'debt', 'balance'"), mapping, state).read("shop.accounts[0].debt") == 30


def test_program_that_the_last_release_has_run_may_drop_an_attribute(mapping):
    whole, dropping = DROPS_SOME.format("self.cache = 0; return vars(self).update(state)"), DROPS_SOME.format("pass")
    state = Deployment(whole, mapping, stored_by_last_release(whole, mapping, statements=ADD)).write()
    state = stored_by_last_release(dropping, mapping, state, "")
    for _ in range(2):
        state = Deployment(dropping, mapping, state).write()


HAS_STEPS = """
STEPS = [{steps}]
@dataclass
class Account:
    {name}: float = 0
    def __setstate__(self, state):
        for step in STEPS:
            state = step(state)
        vars(self).update(state)
"""


def test_unchanged_setstate_may_convert_a_field_by_a_new_step(mapping):
    state = Deployment(HAS_STEPS.format(name="cents", steps=""), mapping).write("shop.accounts[0] = Account(250)")
    step = "lambda state: {'euros': state['cents'] / 100} if 'cents' in state else state"
    assert Deployment(HAS_STEPS.format(name="euros", steps=step), mapping, state).read("shop.accounts[0].euros") == 2.5
