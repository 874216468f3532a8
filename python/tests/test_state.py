"""Pickling the state of a replicated object."""

import array
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import importlib
import ipaddress
import logging
import pathlib
import pickle
import random
import re
import string
import sys
import threading
import types
import uuid
import zoneinfo

import numpy as np
import pytest
from pyro_cluster._allowlist import AllowList
from pyro_cluster._state import StateCodec


class Color(enum.Enum):
    RED = 1


class Permission(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass(frozen=True, slots=True)
class Entry:
    amount: decimal.Decimal


Point = collections.namedtuple("Point", "x y")


class Box:
    def __init__(self, value=None):
        self.value = value

    def method(self):
        pass


def zero():
    return 0


def round_trip(value, allow=()):
    """Save on one member, and load on another."""
    return StateCodec(Box(), allow).load(StateCodec(Box(), allow).dump(Box(value))).value


VALUES = [
    {1: (2.5, None), "__class__": b"bytes", (1, 2): {3j}, frozenset([1]): bytearray(b"x")},
    10**100,
    range(3),
    array.array("d", [1.5]),
    collections.Counter("aab"),
    collections.OrderedDict(a=1),
    collections.deque([1], maxlen=2),
    collections.defaultdict(list, a=[1]),
    collections.defaultdict(functools.partial(collections.defaultdict, decimal.Decimal)),
    datetime.datetime(2026, 1, 2, tzinfo=datetime.timezone.utc),
    datetime.datetime(2026, 1, 2, tzinfo=zoneinfo.ZoneInfo("Europe/Paris")),
    datetime.timedelta(1),
    decimal.Decimal("0.10"),
    fractions.Fraction(1, 3),
    ipaddress.ip_network("192.0.2.0/24"),
    logging.getLogger("bank"),
    pathlib.Path("a/b"),
    re.compile("a+"),
    types.SimpleNamespace(a=1),
    uuid.UUID(int=7),
    Color.RED,
    Permission.READ | Permission.WRITE,
    Entry(decimal.Decimal(1)),
    Point(1, 2),
]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_ordinary_values_come_back(value):
    loaded = round_trip(value)
    assert loaded == value
    assert type(loaded) is type(value)


def test_random_generator_continues():
    generator = random.Random(1)
    assert round_trip(generator).random() == generator.random()


def test_numpy():
    matrix = np.arange(6.0).reshape(2, 3)
    for value in (
        matrix,
        matrix.T,
        matrix[:, ::2],
        np.float32(1.5),
        np.array(["2026-01-02"], "datetime64[D]"),
        np.zeros(2, "i4,f8"),
    ):
        loaded = round_trip(value)
        assert np.array_equal(loaded, value)
        assert loaded.dtype == value.dtype
    assert round_trip(matrix).flags.writeable
    generator = np.random.default_rng(1)
    assert round_trip(generator, allow=["numpy.random"]).random() == generator.random()


def test_shared_and_cyclic_references_stay():
    box, record = Box(), {}
    box.value = [record, record, box]
    codec = StateCodec(Box())
    loaded = codec.load(codec.dump(box))
    assert loaded.value[0] is loaded.value[1]
    assert loaded.value[2] is loaded


class NeedsTwoArguments(Exception):
    def __init__(self, first, second):
        super().__init__(first)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (threading.Lock(), "cannot pickle '_thread.lock'"),
        (collections.defaultdict(lambda: 0), "<lambda>"),
        (collections.defaultdict(zero), "zero is not on the allow-list"),
        (string.Template("$a"), "string.Template is not on the allow-list"),
        (pytest.ExitCode.OK, "ExitCode is not on the allow-list"),
        (len, "builtins.len is not on the allow-list"),
        (Box().method, "the method method is not data"),
        (NeedsTwoArguments(1, 2), "missing 1 required positional argument"),
    ],
)
def test_state_that_would_not_load_is_not_saved(value, reason):
    with pytest.raises(TypeError, match=rf"cannot save Box\.value: .*{re.escape(reason)}"):
        StateCodec(Box()).dump(Box(value))
    with pytest.raises(TypeError, match=r"cannot save Box\.value"):
        StateCodec(Box(value))


def test_allow_extends_the_list():
    assert round_trip(collections.defaultdict(zero), allow=[zero])["a"] == 0
    assert round_trip(string.Template("$a"), allow=["string"]).template == "$a"
    for allow in "string", string.Template, [1]:
        with pytest.raises(TypeError, match="allow"):
            StateCodec(Box(), allow)


def test_loading_checks_the_allow_list():
    state = StateCodec(Box(), [string.Template]).dump(Box(string.Template("$a")))
    with pytest.raises(ValueError, match="string.Template is not on the allow-list"):
        StateCodec(Box()).load(state)
    # The application's module has imported the class, which does not make it its own.
    with pytest.raises(pickle.UnpicklingError, match="not on the allow-list"):
        AllowList(Box).resolve(__name__, "string.Template")


def test_damaged_state_is_refused():
    codec = StateCodec(Box())
    state = codec.dump(Box([1, "two"]))
    for end in range(len(state)):
        with pytest.raises(ValueError, match="state"):
            codec.load(state[:end])
    with pytest.raises(ValueError, match="format 2: upgrade"):
        codec.load(state.replace(b'"format": 1', b'"format": 2'))


class WithLock:
    def __init__(self):
        self.lock = threading.Lock()
        self.count = 0

    def __getstate__(self):
        return {name: value for name, value in vars(self).items() if name != "lock"}


def test_what_getstate_omits_stays_local():
    first, second = WithLock(), WithLock()
    first.count = 3
    loaded = StateCodec(second).load(StateCodec(WithLock()).dump(first))
    assert (loaded.count, loaded.lock) == (3, second.lock)


def test_deleted_attribute_stays_deleted():
    codec, box = StateCodec(Box()), Box()
    del box.value
    assert vars(codec.load(codec.dump(box))) == {}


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
    return StateCodec(old.Bank()).dump(bank)


@pytest.mark.parametrize("slots", [False, True])
@pytest.mark.parametrize("module", ["__main__", "bank_in_a_module"])
def test_new_version_gets_its_new_attributes(define, slots, module):
    state = saved_by_old_version(define, slots)
    new = define(NEW + "    __slots__ = ['accounts', 'history', 'views']" * slots, module)
    codec = StateCodec(new.Bank())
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
        StateCodec(renamed.Ledger()).load(state)
    renamed.Bank = renamed.Ledger
    assert StateCodec(renamed.Ledger()).load(state).accounts == {"joe": 10}
    both = define(OLD + OLD.replace("Bank", "Ledger"))
    with pytest.raises(ValueError, match="an instance of __main__.Bank"):
        StateCodec(both.Ledger()).load(state)


def test_module_that_only_the_primary_has_imported(tmp_path, monkeypatch):
    (tmp_path / "lazy_models.py").write_text("class Order: pass")
    monkeypatch.syspath_prepend(tmp_path)
    state = StateCodec(Box()).dump(Box(importlib.import_module("lazy_models").Order()))
    del sys.modules["lazy_models"]
    assert type(StateCodec(Box()).load(state).value).__name__ == "Order"
    del sys.modules["lazy_models"]
