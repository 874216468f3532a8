"""A typed service with a method for each kind of hint in docs/reference/values.md. It runs with 0.4 and later.

As a program, ``serve`` serves it until standard input ends, and ``call NAME`` prints how the values arrive.
"""

import collections
import dataclasses
import datetime as dt
import enum
import json
import sys
import typing
import uuid
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Annotated, Any, Literal

import attrs
import msgspec
import numpy
import pydantic
import pyro_cluster as pc
from description import describe
from numpy.typing import NDArray

TIMEOUT = 60
# By default, two ends with the package use the fast encoding. "serpent" is what they fall back to.
ENCODINGS = {"fast": None, "serpent": None, "json": "json", "marshal": "marshal", "msgpack": "msgpack"}

T = typing.TypeVar("T")


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


class Level(enum.IntEnum):
    HIGH = 2


@dataclasses.dataclass
class Item:
    name: str
    price: Decimal
    size: Size = Size.SMALL


@dataclasses.dataclass
class StockedItem(Item):
    cost: int = 1


@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    x: int
    y: float


@dataclasses.dataclass
class Stamped:
    text: str
    length: int = dataclasses.field(init=False)

    def __post_init__(self):
        self.length = len(self.text)


@dataclasses.dataclass
class Tree:
    label: str
    children: "list[Tree]"


@dataclasses.dataclass
class Box(typing.Generic[T]):
    content: T


@dataclasses.dataclass
class LikeSerpentBytes:
    data: str
    encoding: str


@attrs.define
class Receipt:
    items: list[Item]
    due: dt.datetime
    signature: bytes = b"\xff"


class Pair(typing.NamedTuple):
    day: dt.date
    amount: Decimal = Decimal(0)


class Options(typing.TypedDict, total=False):
    limit: Decimal
    wait: dt.timedelta


class Credit(msgspec.Struct, tag=True):
    amount: Decimal


class Debit(msgspec.Struct, tag=True):
    amount: Decimal


class Renamed(msgspec.Struct, rename="camel", omit_defaults=True):
    first_name: str
    last_name: str = ""


class Row(msgspec.Struct, array_like=True):
    key: uuid.UUID
    count: int


class User(pydantic.BaseModel, strict=True):
    user_id: uuid.UUID = pydantic.Field(alias="id")
    password: pydantic.SecretStr
    home: pydantic.HttpUrl
    photo: bytes
    seen: dt.datetime
    idle: dt.timedelta
    basket: list[Item]


class Patch(pydantic.BaseModel):
    name: str | None = None
    age: pydantic.PositiveInt = 1
    token: str = pydantic.Field("", exclude=True)


class Open(pydantic.BaseModel, extra="allow"):
    known: int


class Page(pydantic.BaseModel, typing.Generic[T]):
    rows: list[T]


class Cat(pydantic.BaseModel):
    kind: Literal["cat"]


class Dog(pydantic.BaseModel):
    kind: Literal["dog"]


class Owner(pydantic.BaseModel):
    pet: Cat | Dog = pydantic.Field(discriminator="kind")


def stamped_later():
    stamped = Stamped("abc")
    stamped.length = 7
    return stamped


ID = uuid.UUID(int=1)
TEA = Item("tea", Decimal("2.50"), Size.LARGE)
DUE = dt.datetime.fromisoformat("2026-01-31T22:00:00.000001-05:00")
USER = User(id=ID, password="x", home="http://localhost/", photo=b"\xff", seen=DUE, idle=dt.timedelta(1), basket=[TEA])

# By the name of its method: a hint, and the value that is sent. Do not change a case that is recorded.
CASES = {
    "none": (None, None),
    "bool": (bool, True),
    "int": (int, -1),
    "big_int": (int, 2**70),
    "float": (float, 0.1),
    "special_floats": (list[float], [-0.0, float("inf"), float("nan")]),
    "int_as_float": (float, 2),
    "str": (str, "größe\n😀"),
    "literal": (Literal["a", "b"], "b"),
    "constrained": (Annotated[int, msgspec.Meta(gt=0)], 1),
    "new_type": (typing.NewType("Cents", int), 5),
    "bytes": (bytes, b"\x00\xff"),
    "bytearray": (bytearray, bytearray(b"\xff")),
    "base64_as_bytes": (bytes, "AP8="),
    "decimal": (Decimal, Decimal("12345678901234567890.10")),
    "int_as_decimal": (Decimal, 3),
    "uuid": (uuid.UUID, ID),
    "aware_datetime": (dt.datetime, DUE),
    "utc_datetime": (dt.datetime, DUE.astimezone(dt.UTC)),
    "naive_datetime": (dt.datetime, DUE.replace(tzinfo=None)),
    "date": (dt.date, DUE.date()),
    "time": (dt.time, DUE.timetz()),
    "timedelta": (dt.timedelta, dt.timedelta(-3, 2, 1)),
    "str_enum": (Size, Size.LARGE),
    "int_enum": (Level, Level.HIGH),
    "list": (list[Decimal], [Decimal("1.10"), Decimal(2)]),
    "tuple": (tuple[int, str, dt.date], (1, "a", DUE.date())),
    "long_tuple": (tuple[bytes, ...], (b"a", b"")),
    "set": (set[int], {1, 2}),
    "empty_set": (set[int], set()),
    "frozenset": (frozenset[Size], frozenset([Size.SMALL])),
    "sequence": (Sequence[uuid.UUID], [ID]),
    "named_tuple": (Pair, Pair(DUE.date(), Decimal("0.10"))),
    "dict": (dict[str, list[Item]], {"b": [TEA], "a": []}),
    "int_keys": (dict[int, bool], {2: True, 1: False}),
    "uuid_keys": (dict[uuid.UUID, dt.timedelta], {ID: dt.timedelta(seconds=1.5)}),
    "date_keys": (Mapping[dt.date, Decimal], {DUE.date(): Decimal("1.0")}),
    "enum_keys": (dict[Size, int], {Size.LARGE: 1}),
    "tuple_keys": (dict[tuple[int, str], int], {(1, "a"): 2}),
    "class_key": (dict[str, str], {"__class__": "bank.Account"}),
    "ordered_dict": (dict[str, int], collections.OrderedDict(b=1, a=2)),
    "typed_dict": (Options, {"wait": dt.timedelta(minutes=1)}),
    "optional": (list[Item | None], [TEA, None]),
    "union": (list[int | str | list[int] | Item], [1, "1", [1], TEA]),
    "any": (Any, {"plain": [1, None], "item": TEA, "at": DUE, "pair": (1, 2)}),
    "dataclass": (Item, TEA),
    "dict_with_unknown_field": (Item, {"name": "tea", "price": "1", "size": "s", "unknown": 1}),
    "dict_without_optional_field": (Item, {"name": "tea", "price": "1"}),
    "subclass": (Item, StockedItem("tea", Decimal(1))),
    "frozen_dataclass": (frozenset[Point], frozenset([Point(1, 2.5)])),
    "assigned_field": (Stamped, stamped_later()),
    "recursive_dataclass": (Tree, Tree("root", [Tree("leaf", [])])),
    "generic_dataclass": (Box[Decimal], Box(Decimal("1.10"))),
    "like_serpent_bytes": (LikeSerpentBytes, LikeSerpentBytes("eA==", "base64")),
    "attrs": (Receipt, Receipt([TEA], DUE)),
    "tagged_structs": (list[Credit | Debit], [Debit(Decimal(1)), Credit(Decimal(1))]),
    "renamed_struct": (Renamed, Renamed("ann")),
    "array_struct": (Row, Row(ID, 2)),
    "model": (User, USER),
    "unset_fields": (list[Patch], [Patch(name=None), Patch(age=2)]),
    "excluded_field": (Patch, Patch(name="ann", age=2, token="secret")),
    "extra_fields": (Open, Open(known=1, other=[2])),
    "generic_model": (Page[Decimal], Page[Decimal](rows=[Decimal("1.10")])),
    "discriminated_model": (Owner, Owner(pet=Dog(kind="dog"))),
    "model_in_dataclass": (Box[Patch], Box(Patch(age=2))),
    "array": (numpy.ndarray, numpy.arange(6, dtype=">i2").reshape(2, 3).T),
    "empty_array": (NDArray[numpy.float32], numpy.zeros((0, 2), "<f4")),
    "list_as_array": (NDArray[numpy.float64], [[1.5], [2.5]]),
}


class Echo:
    """Each case has a method, which notes its argument and returns it."""

    def __init__(self):
        self._argument = None

    def last_argument(self) -> str | None:
        return self._argument


def _add_method(name, hint):
    def echo(self, value: hint) -> hint:
        self._argument = describe(value)
        return value

    setattr(Echo, f"echo_{name}", echo)


for _name, (_hint, _) in CASES.items():
    _add_method(_name, _hint)
pc.typed(Echo)


def call_case(proxy, name):
    """Return what the method got as its argument, and what the caller got as the result."""
    result = getattr(proxy, f"echo_{name}")(CASES[name][1])
    return {"argument": proxy.last_argument(), "result": describe(result)}


def serve():
    with (
        pc.connect(timeout=TIMEOUT) as cluster,
        pc.Server("group", Echo(), cluster=cluster, host="127.0.0.1") as group,
        pc.Server("replicated", Echo(), cluster=cluster, host="127.0.0.1", replicated=True) as replicated,
    ):
        assert group.ready.wait(TIMEOUT) and replicated.ready.wait(TIMEOUT)
        print("serving", flush=True)
        sys.stdin.read()


def call(target):
    with pc.connect(timeout=TIMEOUT) as cluster:
        proxy = cluster.proxy(target, Echo)
        return {name: call_case(proxy, name) for name in CASES}


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:])))
