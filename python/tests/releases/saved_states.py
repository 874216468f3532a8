"""A replicated object with each kind of record, in a dict and in a table. record.py saves its states with a release.

The saved states refer to this module and its classes by name, so do not rename or change them.
"""

import dataclasses
import datetime
import enum
import typing
from decimal import Decimal

import attrs
import msgspec
import pydantic
import pyro_cluster as pc
from pyro_cluster._state._replica_state import ReplicaState


class Plan(enum.Enum):
    BASIC = "basic"
    GOLD = "gold"


class Plain:
    DESCRIBED_FIELDS = ("number", "balance", "opened", "notes", "plan")

    def __init__(self, number, balance, opened, notes, plan=Plan.BASIC):
        self.number = number
        self.balance = balance
        self.opened = opened
        self.notes = notes
        self.plan = plan


class PlainSlots:
    __slots__ = DESCRIBED_FIELDS = Plain.DESCRIBED_FIELDS
    __init__ = Plain.__init__


@dataclasses.dataclass
class Dataclass:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


@dataclasses.dataclass(slots=True)
class SlotsDataclass:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


@dataclasses.dataclass(frozen=True)
class FrozenDataclass:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


@dataclasses.dataclass(frozen=True, slots=True)
class FrozenSlotsDataclass:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


@attrs.define
class Attrs:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


@attrs.frozen(slots=False)
class FrozenAttrs:
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


class NamedTuple(typing.NamedTuple):
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


class Model(pydantic.BaseModel):
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC
    _audits: int = 3


class Struct(msgspec.Struct):
    number: int
    balance: Decimal
    opened: datetime.datetime
    notes: list[str]
    plan: Plan = Plan.BASIC


KINDS = [
    Plain,
    PlainSlots,
    Dataclass,
    SlotsDataclass,
    FrozenDataclass,
    FrozenSlotsDataclass,
    Attrs,
    FrozenAttrs,
    NamedTuple,
    Model,
    Struct,
]
CONTAINERS = {"dict": dict, "table": pc.Table}


class Bank:
    def __init__(self, container):
        self.accounts = CONTAINERS[container]()


def accounts(kind):
    """Return what each saved state holds, in its order."""
    opened = datetime.datetime.fromisoformat("2026-01-02T03:04:05+02:00")
    return {
        "zoë": kind(number=7, balance=Decimal("500.10"), opened=opened, notes=["größe", ""], plan=Plan.GOLD),
        "ann": kind(number=8, balance=Decimal(-1), opened=opened.replace(tzinfo=None), notes=[]),
    }


def file_name(kind, container):
    return f"{kind.__name__}-in-{container}.state"


def new_state(container):
    return ReplicaState("bank", Bank(container))


def save(kind, container):
    state = new_state(container)
    state.call(lambda bank: bank.accounts.update(accounts(kind)), False)
    return state.dump()
