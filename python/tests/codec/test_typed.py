"""Arguments, results and events arrive as their hints say."""

import asyncio
import dataclasses
import datetime as dt
import enum
import os
import re
import subprocess
import typing
import uuid
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal

import attrs
import msgspec
import numpy
import pydantic
import Pyro5.api
import pyro_cluster as pc
import pytest
from numpy.typing import NDArray
from Pyro5.serializers import serializers
from pyro_cluster._codec import _values
from pyro_cluster._codec._hints import Hint


class Size(enum.Enum):
    SMALL = "s"


@dataclass
class Item:
    name: str
    price: Decimal


@dataclass
class NewItem(Item):
    size: Size = Size.SMALL


@attrs.define
class Receipt:
    total: Decimal
    due: dt.datetime


class User(pydantic.BaseModel, strict=True):
    user_id: uuid.UUID = pydantic.Field(alias="id")
    password: pydantic.SecretStr
    items: list[Item]
    idle: dt.timedelta
    home: pydantic.HttpUrl


class Photo(pydantic.BaseModel):
    raw: bytes


@dataclass
class Attachment:
    data: str
    encoding: str


@attrs.define
class Private:
    _count: int = 0


TEA, DUE = Item("tea", Decimal("2.50")), dt.datetime.fromisoformat("2026-01-31T22:00:00-05:00")
USER = User(id=uuid.UUID(int=1), password="x", items=[TEA], idle=dt.timedelta(1), home="http://localhost/")
VALUES = [
    (list[Item | None], [TEA, None]),
    (Receipt, Receipt(Decimal("1.10"), DUE)),
    (User | None, USER),
    (Photo, Photo(raw=b"\xff")),
    (tuple[dt.datetime, dt.date, dt.time], (DUE.replace(tzinfo=None), DUE.date(), DUE.timetz())),
    (dict[int, set[Size]], {1: {Size.SMALL}, 2: set()}),
    (dict[uuid.UUID, dt.timedelta | None], {uuid.UUID(int=1): dt.timedelta(-3, 2, 1)}),
    (Sequence[bytes], [b"\xff"]),
    (tuple[int, float, float], (2**70, float("nan"), float("inf"))),
    (numpy.ndarray, numpy.arange(6, dtype=">i2").reshape(2, 3).T),
    (list[NDArray[numpy.float32]], [numpy.zeros((0, 2), "f4")]),
    (Attachment, Attachment("eA==", "base64")),
    (dict[str, str], {"__class__": "bank.Account"}),
    (object, {"a": [1]}),
]


@pytest.mark.parametrize("serializer", serializers.values(), ids=serializers)
@pytest.mark.parametrize(("hint", "value"), VALUES)
def test_round_trip(serializer, hint, value):
    hint, kind = Hint(hint, "x"), serializer.serializer_id
    got = hint.load(_values.load_plain(kind, serializer.dumps(hint.dump(value, kind))))
    assert repr(got) == repr(value)
    assert value is not USER or got.password.get_secret_value() == "x"


@pytest.mark.parametrize(
    ("hint", "data", "message"),
    [
        (int, "1", "x: Expected `int`"),
        (int, True, "x: Expected `int`"),
        (list[Photo], [{"raw": 1}], "x[0].raw: Input should"),
        (numpy.ndarray, {"dtype": "O", "shape": [1], "data": bytes(8)}, "x: "),
        (NDArray[numpy.int8], [1.5], "x: Cannot cast"),
        (NDArray[numpy.int8], [300], "x: "),
    ],
)
def test_wrong_data(hint, data, message):
    with pytest.raises(TypeError, match=re.escape(message)):
        Hint(hint, "x").load(data)


@pytest.mark.parametrize(
    "hint",
    [
        Callable[[], int],
        list[range],
        Item | Receipt,
        dict[Item, int],
        Iterator[int],
        Private,
        type[Item],
        typing.Generator[Item, None, None],
        dataclasses.make_dataclass("Login", [("password", dataclasses.InitVar[str])]),
        typing.Annotated[int, msgspec.Meta(gt=0)] | str | Decimal,
    ],
)
def test_unsupported_hint(hint):
    class Odd:
        def take(self, value: hint): ...

    with pytest.raises(TypeError, match=r"Odd\.take: value has an unsupported"):
        pc.typed(Odd)


@pc.typed
class Shop:
    def __init__(self):
        self._last = TEA

    def order(self, items: list[Item], due: dt.datetime) -> Receipt:
        return Receipt(sum(item.price for item in items), due)

    async def cheapest(self, *items: Item, **more: Item) -> Item:
        return min([*items, *more.values()], key=lambda item: item.price)

    @property
    def last(self) -> Item:
        return self._last

    @last.setter
    def last(self, item):
        self._last = Item(item.name, item.price * 2)

    def stock(self) -> Iterator[Item]:
        yield TEA

    async def arrivals(self) -> AsyncIterator[Item]:
        yield TEA

    @staticmethod
    def broken(sendable: bool) -> int:
        return "x" if sendable else object()


@pc.typed
class NewShop(typing.Protocol):
    async def cheapest(self, *items: NewItem) -> NewItem: ...

    def arrivals(self) -> AsyncIterator[Item]: ...


@pytest.fixture(scope="module")
def shops(shared_cluster):
    with (
        pc.Server("typed-group", Shop(), cluster=shared_cluster.address) as group,
        pc.Server("typed-replicated", Shop(), cluster=shared_cluster.address, replicated=True) as replicated,
    ):
        assert group.ready.wait(60) and replicated.ready.wait(60)
        yield


@pytest.fixture(params=["typed-group", "typed-replicated"])
def name(request, shops):
    return request.param


def test_calls(cluster, name):
    shop = cluster.proxy(name, Shop)
    assert repr(shop.order([TEA, TEA], due=DUE)) == repr(Receipt(Decimal("5.00"), DUE))
    with shop as session:
        assert session.cheapest(Item("pot", Decimal(10)), other=TEA) == TEA
    pytest.raises(TypeError, shop.order, [Item("tea", "dear")], DUE).match(r"items\[0\]\.price")
    pytest.raises(pc.SerializeError, shop.broken, True).match("the call ran")
    pytest.raises(pc.PyroError, shop.broken, False).match("broken ran")


def test_routed_calls(cluster, shared_cluster, shops):
    shop = cluster.proxy(f"PYRO:typed-group@{shared_cluster.addresses[0]}", Shop)
    assert [shop.cheapest(TEA), shop.cheapest(TEA), *shop.stock()] == [TEA] * 3


def test_added_field(cluster, name):
    new = NewItem("tea", Decimal(1))
    assert cluster.proxy(name, NewShop).cheapest(new) == new


def test_property(shared_cluster, name):
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        shop = cluster.proxy(name, Shop)
        shop.last = TEA
        assert shop.last == Item("tea", Decimal(5))


def test_generators(cluster, shops):
    shop = cluster.proxy("typed-group", Shop)
    assert [*shop.stock(), *shop.arrivals()] == [TEA, TEA]


def test_checked_asyncio_calls(shared_cluster, shops):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=60) as cluster:
            assert await cluster.proxy("typed-group", Shop)[Shop.cheapest](TEA) == TEA
            assert [item async for item in cluster.stub("typed-group", NewShop).arrivals()] == [TEA]
            pytest.raises(TypeError, cluster.stub, "typed-group", Shop).match("is not async")

    asyncio.run(main())


@pytest.mark.parametrize("serializer", ["serpent", "json", "msgpack"])
def test_stock_batch(shared_cluster, name, serializer):
    with Pyro5.api.Proxy(f"PYRONAME:{name}@{shared_cluster.address.split(',')[0]}") as shop:
        shop._pyroSerializer = serializer
        batch = Pyro5.api.BatchProxy(shop)
        batch.cheapest(TEA)
        batch.cheapest({"__class__": "bank.Account", "name": "pot", "price": 3})
        assert list(batch()) == [{"name": "tea", "price": "2.50"}, {"name": "pot", "price": "3"}]


def test_command_line(shared_cluster, name):
    command = [
        os.environ["PCLUSTER_PROGRAM"],
        "call",
        f"PYRONAME:{name}",
        "cheapest",
        '{"name": "tea", "price": "2.50"}',
    ]
    assert b"2.50" in subprocess.check_output(command, env=os.environ | {"PCLUSTER_NS": shared_cluster.address})


def test_events(cluster):
    topic = f"items-{uuid.uuid4()}"
    cluster.create_topic(topic)
    pytest.raises(TypeError, cluster.publish, topic, Item("tea", None), type=Item).match(r"data\.price")
    cluster.publish(topic, TEA, type=Item)
    cluster.publish(topic, {"name": "tea", "price": "2.50"})
    cluster.publish(topic, 1)
    with cluster.subscribe(topic, durable="shop", type=Item) as events:
        assert [events.get(60).data for _ in range(2)] == [TEA, TEA]
        pytest.raises(pc.SerializeError, lambda: events.get(60).data).match("the event cannot be read")
