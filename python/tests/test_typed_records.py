"""Records keep their meaning in typed calls: defaults, unset fields, subclasses and tags."""

import enum
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any, Generic, Literal, TypeVar

import attrs
import numpy
import pydantic
import pyro_cluster as pc
import pytest

T = TypeVar("T")


@dataclass(frozen=True)
class Line:
    sku: str
    count: int = 1
    notes: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class CostedLine(Line):
    cost: int = 7


class Kind(enum.Enum):
    CASH = "cash"
    CARD = "card"


class Cash(pydantic.BaseModel):
    kind: Literal[Kind.CASH] = Kind.CASH


class Card(pydantic.BaseModel):
    kind: Literal[Kind.CARD] = Kind.CARD
    number: int = 0


class User(pydantic.BaseModel):
    name: str = ""
    pays: Cash | Card | None = pydantic.Field(None, discriminator="kind")


class StoredUser(User):
    password: str = "hash"


@attrs.define
class SoldOut(Exception):
    sku: str


class Repository(Generic[T]):
    def classes(self, items: list[T]) -> list[str]:
        return [type(item).__name__ for item in items]


@pc.typed
class Shop(Repository[Line]):
    def echo(self, lines: dict[str, list[Line | None]]) -> dict[str, list[Line | None]]:
        return lines

    def patch(self, users: list[User]) -> Any:
        return [user.model_dump(exclude_unset=True) for user in users]

    def stored(self) -> tuple[User, list[Line]]:
        return StoredUser(name="ann"), [Line("tea"), CostedLine("tea")]

    def durations(self) -> Any:
        return [timedelta(seconds=90), numpy.timedelta64(10**9, "ns")]

    def buy(self) -> None:
        raise SoldOut(sku="tea")


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def proxy(request, shared_cluster):
    name = f"records.{request.param}"
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(name, Shop(), replicated=request.param, cluster=cluster),
    ):
        yield lambda *args, **options: cluster.proxy(name, *args, **options)


TEA = {"sku": "tea", "count": 1, "notes": {}}


def test_defaults_are_sent_on(proxy):
    assert proxy().echo({"a": [None, {"sku": "tea"}]}) == {"a": [None, TEA]}


def test_a_nil_map_of_go_is_empty(proxy):
    assert proxy().echo({"a": [TEA | {"notes": None}]}) == {"a": [TEA]}


def test_unset_fields_stay_unset(proxy):
    users, want = [User(name="bo"), User(pays=Card(number=4))], [{"name": "bo"}, {"pays": {"number": 4}}]
    assert proxy(Shop).patch(users) == proxy(Shop).patch(users=users) == want


def test_a_subclass_keeps_its_own_fields_back(proxy):
    assert list(proxy().stored()) == [{"name": "ann", "pays": None}, [TEA, TEA]]


@pytest.mark.parametrize("serializer", ["serpent", "json", "msgpack"])
def test_durations_without_a_hint_are_seconds(proxy, serializer):
    assert proxy(serializer=serializer).durations() == [90, 1]


def test_a_generic_base_gets_its_arguments(proxy):
    assert proxy(Shop).classes([Line("tea")]) == ["Line"]


def test_an_exception_keeps_its_slots(proxy):
    with pytest.raises(SoldOut) as raised:
        proxy().buy()
    assert raised.value.sku == "tea"
