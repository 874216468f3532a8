"""A stored attribute does not silently override an argument of the constructor."""

import dataclasses
import enum
import hashlib
import itertools
import json
import re
import uuid
from decimal import Decimal
from unittest import mock

import attrs
import pydantic
import pyro_cluster as pc
import pytest
from deployments import Deployment
from pyro_cluster.testing import LocalReplica
from replicas import BOUND, serve, status
from waiting import wait_until

REFUSAL = r"another value for \w+\.fee .*new name and omit it in __getstate__.*raise state_version"
ticks = itertools.count(1)  # stands for a clock or a random id


class Methods:
    def charge(self):
        return self.fee

    def set_fee(self, fee):
        object.__setattr__(self, "fee", fee)


class Bank(Methods):
    def __init__(self, fee, kind=dict):
        self.fee, self.accounts = fee, kind()


@pytest.fixture
def deploy(tmp_path):
    """Start an object on the state of the previous one, write, and return its fee."""
    files = [None]

    def deploy(obj, *new_fee, **options):
        with LocalReplica(obj, files[-1], **options) as replica:
            for fee in new_fee:
                replica.proxy().set_fee(fee)
            replica.proxy().charge()
            files.append(tmp_path / f"{len(files)}.state")
            replica.save(files[-1])
            return replica.snapshot().fee

    return deploy


class Level(enum.Enum):
    LOW, HIGH = 1, 2


@pytest.mark.parametrize("kind", [dict, pc.Table])
def test_another_value_is_refused_until_the_version_is_raised(deploy, kind):
    deploy(Bank(5, kind))
    with pytest.raises(ValueError, match=REFUSAL + " to 1"):
        deploy(Bank(2, kind))
    assert deploy(Bank(2, kind), state_version=1) == 5
    assert deploy(Bank(2, kind), state_version=1) == 5
    with pytest.raises(ValueError, match=REFUSAL + " to 2"):
        deploy(Bank(3, kind), state_version=1)


@pytest.mark.parametrize(
    ("first", "other"),
    [
        ("a", "b"),
        (b"a", "a"),
        (None, 0),
        (True, False),
        (float("nan"), float("inf")),
        (Decimal("0.1"), Decimal("0.2")),
        (Level.LOW, Level.HIGH),
    ],
)
def test_scalars_are_compared(deploy, first, other):
    deploy(Bank(first), 7)
    assert deploy(Bank(first)) == 7
    with pytest.raises(ValueError, match=REFUSAL):
        deploy(Bank(other))


def test_equal_numbers_are_the_same_value(deploy):
    deploy(Bank(5), 7)
    assert deploy(Bank(5.0)) == deploy(Bank(Decimal("5.00"))) == 7


def test_other_values_are_not_compared(deploy):
    deploy(Bank([5]))
    assert deploy(Bank([2])) == [5]


def test_the_stored_value_is_accepted_also_after_calls_have_changed_it_again(deploy):
    deploy(Bank(5), 2)
    assert deploy(Bank(2), 3) == 3
    assert deploy(Bank(2)) == deploy(Bank(5)) == 3


def test_setting_is_omitted_under_a_new_name(deploy, monkeypatch):
    def omit(name):
        monkeypatch.setattr(
            Bank, "__getstate__", lambda self: {k: v for k, v in vars(self).items() if k != name}, raising=False
        )

    def __init__(self, fee):
        self.configured_fee, self.accounts = fee, {}

    deploy(Bank(5))
    omit("fee")
    with pytest.raises(ValueError, match=REFUSAL):
        deploy(Bank(2))
    omit("configured_fee")
    monkeypatch.setattr(Bank, "__init__", __init__)
    deploy(Bank(2))
    deploy(Bank(3))


def test_replaced_secret_is_not_in_the_state_or_the_error(deploy, tmp_path):
    deploy(Bank("first secret"), "second secret")
    assert b"first secret" not in (tmp_path / "1.state").read_bytes()
    with pytest.raises(ValueError, match=REFUSAL) as refusal:
        deploy(Bank("third secret"))
    assert "secret" not in str(refusal.value)


class Alone(Methods):
    def __init__(self, *, fee=None):
        self.fee = fee
        self.tiers = list(fee * each for each in (1, 2))  # noqa: C400 - a generator makes the argument a cell


class Three(Methods):
    def __init__(self, fee):
        self.a, self.fee, self.b = {}, fee, "x".upper()


class Four(Methods):
    def __init__(self, fee, b=1):
        self.a, self.fee, self.b, self.c = {}, fee, b, []


class Derived(Bank):
    def __init__(self, fee):
        super().__init__(fee)


class Keywords(Bank):
    def __init__(self, **options):
        super().__init__(**options)


@dataclasses.dataclass
class Data(Methods):
    fee: int = 1


@dataclasses.dataclass(frozen=True)
class Frozen(Methods):
    fee: int


@attrs.define(slots=False)
class Attrs(Methods):
    fee: int


class Model(Methods, pydantic.BaseModel):
    fee: int


@pytest.mark.parametrize("cls", [Alone, Three, Four, Derived, Keywords, Data, Frozen, Attrs, Model])
def test_kept_argument_is_a_setting(deploy, cls):
    deploy(cls(fee=5))
    with pytest.raises(ValueError, match=REFUSAL):
        deploy(cls(fee=2))


class NoArgument(Methods):
    def __init__(self):
        self.fee = next(ticks)


class Fallback(Methods):
    def __init__(self, fee=None):
        self.fee = fee or next(ticks)


class Conditional(Methods):
    def __init__(self, fee=None):
        self.fee = next(ticks) if fee is None else fee


class Reassigned(Methods):
    def __init__(self, fee=None):
        if fee is None:
            fee = next(ticks)
        self.fee = fee


class Computed(Methods):
    def __init__(self, fee=1):
        self.fee = next(ticks) + fee


class Swapped(Methods):
    def __init__(self, fee=1):
        self.fee, self.base = next(ticks), fee


class Helped(Methods):
    def __init__(self, fee=None):
        self.fee = fee
        self._complete()

    def _complete(self):
        self.fee = self.fee or next(ticks)


class ChosenForBase(Bank):
    def __init__(self):
        super().__init__(next(ticks))


class FallbackForBase(Bank):
    def __init__(self, fee=None):
        super().__init__(fee or next(ticks))


class KeywordForBase(Bank):
    def __init__(self, **options):
        super().__init__(fee=next(ticks), **options)


@dataclasses.dataclass
class DataFactory(Methods):
    fee: int = dataclasses.field(default_factory=ticks.__next__)


@dataclasses.dataclass(frozen=True)
class PostInit(Methods):
    fee: int | None = None

    def __post_init__(self):
        object.__setattr__(self, "fee", next(ticks))


@attrs.define(slots=False)
class AttrsFactory(Methods):
    fee: int = attrs.field(factory=ticks.__next__)


class ModelFactory(Methods, pydantic.BaseModel):
    fee: int = pydantic.Field(default_factory=lambda: next(ticks))


@pytest.mark.parametrize(
    "cls",
    [
        *(NoArgument, Fallback, Conditional, Reassigned, Computed, Swapped, Helped),
        *(ChosenForBase, FallbackForBase, KeywordForBase, DataFactory, PostInit, AttrsFactory, ModelFactory),
    ],
)
def test_value_that_the_constructor_computes_is_no_setting(deploy, cls):
    first = deploy(cls())
    assert deploy(cls()) == first


def test_server_with_another_value_stays_unready(shared_cluster):
    name = f"settings.{uuid.uuid4().hex}"
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster, serve(cluster, name, Bank(5)):
        assert cluster.proxy(name).charge() == 5
        with pc.Server(name, Bank(2), replicated=True, cluster=cluster, drain_timeout=0) as server:
            wait_until(lambda: re.search(REFUSAL, json.dumps(status(shared_cluster, name))))
            assert not server.ready.is_set()


def test_ready_standby_takes_over_although_the_value_has_changed_since(shared_cluster):
    name = f"settings.{uuid.uuid4().hex}"
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster, serve(cluster, name, Bank(5)) as first:
        bank = cluster.proxy(name)
        bank.set_fee(2)
        with serve(cluster, name, Bank(2)):
            bank.set_fee(3)
            first.close()
            assert bank.charge() == 3


@pytest.mark.parametrize("is_text", [False, True])
def test_only_a_text_gets_a_slow_digest(deploy, is_text):
    secret = uuid.uuid4()
    with mock.patch("hashlib.pbkdf2_hmac", wraps=hashlib.pbkdf2_hmac) as digest:
        deploy(Bank(secret.hex if is_text else secret.int))
    assert [call.args[3] > 1 for call in digest.call_args_list] == [is_text]


def test_constructor_may_have_a_hint_that_only_type_checkers_know():
    source = "class Shop:\n    def __init__(self, mapping: Unimported, fee: Unimported = {}):\n        self.fee = fee\n"
    state = Deployment(source.format(5), "dict").write()
    with pytest.raises(ValueError, match="another value for Shop.fee"):
        Deployment(source.format(2), "dict", state)
