"""Records keep their meaning in typed calls: defaults, unset fields, subclasses and tags."""

import contextlib
import enum
import sys
import textwrap
import types
import uuid
from collections import OrderedDict
from dataclasses import dataclass, field
from datetime import timedelta
from decimal import Decimal
from typing import Any, Generic, Literal, TypeVar

import attrs
import numpy
import pydantic
import pyro_cluster as pc
import pytest
import typing_extensions
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._packed import expand
from pyro_cluster._codec._values import SERPENT
from pyro_cluster._server._expose import Interface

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

    @property
    def last(self) -> T:
        return CostedLine(self._sku)

    @last.setter
    def last(self, item: T) -> None:
        self._sku = item.sku

    def class_of(self, item: T) -> str:
        raise NotImplementedError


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

    def class_of(self, renamed):
        return type(renamed).__name__

    def reserve(self, counts: dict[uuid.UUID, int]) -> None:
        raise LookupError(counts)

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
    assert proxy(Shop).patch(dict(enumerate(users)).values()) == want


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


class Page(pydantic.BaseModel, Generic[T]):
    rows: list[T]


class StoredPage(Page[User], extra="allow"):
    rows: list[StoredUser]


@pytest.mark.parametrize("page", [Page(rows=[StoredUser()]), StoredPage(rows=[StoredUser()], token="secret")])
def test_a_model_is_narrowed_at_any_depth(page):
    assert Hint(Page[User], "result").dump(page, SERPENT) == {"rows": [{"name": "", "pays": None}]}


@dataclass
class Job:
    id: uuid.UUID = field(init=False)

    def __post_init__(self):
        self.id = uuid.uuid4()


class Row(pydantic.BaseModel):
    id: int = pydantic.Field(alias="pk")
    external: int = pydantic.Field(alias="id")


@pytest.mark.parametrize(
    ("kind", "value"), [(list[Job], [Job(), Job()]), (Page[Row], Page[Row](rows=[Row(pk=1, id=9)]))]
)
def test_assigned_fields_and_crossed_aliases_survive(kind, value):
    hint = Hint(kind, "value")
    assert hint.load(hint.dump(value, SERPENT)) == value


def test_an_ordered_dict_keeps_its_order():
    recent = OrderedDict(a=1, b=2)
    recent.move_to_end("a")
    assert list(Hint(dict[str, int], "result").dump(recent, SERPENT)) == ["b", "a"]


def test_a_property_inherits_its_hint(proxy):
    proxy(Shop).last = Line("tea")
    assert proxy().last == TEA


def test_a_renamed_parameter_inherits_its_hint(proxy):
    assert proxy().class_of(TEA) == "Line"


def test_an_exception_with_typed_keys_keeps_its_class(proxy):
    with pytest.raises(LookupError, match=str(key := uuid.uuid4())):
        proxy(Shop).reserve({key: 1})


def test_aliases_that_would_be_lost_are_refused():
    class Order(pydantic.BaseModel):
        credit: int = pydantic.Field(0, alias="giftCredit")

        def __init__(self, **fields):
            super().__init__(**fields)

    class ByName(Order, validate_by_name=True):
        pass

    with pytest.raises(TypeError, match="validate_by_name"):
        Hint(Page[Order], "order")
    assert Hint(ByName, "order").load({"credit": 25}).credit == 25


def test_an_event_of_another_class_is_refused(cluster):
    with pytest.raises(TypeError, match="Card"):
        cluster.publish("records", Card(), type=User)


Tree = typing_extensions.TypeAliasType("Tree", "dict[str, Tree] | list[Tree] | Decimal")


def test_a_recursive_alias():
    hint, value = Hint(Tree, "tree"), {"a": [Decimal(1), {"b": Decimal(2)}]}
    assert repr(hint.load(hint.dump(value, SERPENT))) == repr(value)
    pytest.raises(TypeError, hint.load, {"a": [None]}).match(r"tree\['a'\]\[0\]")


def test_a_value_that_contains_itself_is_refused():
    loop = []
    loop.append(loop)
    pytest.raises(TypeError, Hint(Tree, "tree").dump, loop, SERPENT).match("tree: the value contains itself")


def test_the_fast_encoding_sends_only_fields():
    line = Line("tea")
    vars(line)["password"] = "hash"
    assert expand(Hint(list[Line], "result").pack([line])) == [TEA]
    assert Hint(list[Line], "result").pack([CostedLine("tea")]) is None


def test_interceptors_see_plain_data(shared_cluster):
    seen = []

    def note(call):
        seen.append(call.args)
        return contextlib.nullcontext()

    lines = {"a": [Line("tea")]}
    with (
        pc.Server("records.intercepted", Shop(), cluster=shared_cluster.address, interceptors=[note]),
        pc.connect(shared_cluster.address, timeout=60, interceptors=[note]) as noting,
        pc.connect(shared_cluster.address, timeout=60) as packing,
    ):
        assert [each.proxy("records.intercepted", Shop).echo(lines) for each in (noting, packing)] == [lines] * 2
    assert seen == [({"a": [TEA]},)] * 3


def test_type_parameters_with_postponed_annotations(monkeypatch):
    module = types.ModuleType("with_type_parameters")
    monkeypatch.setitem(sys.modules, module.__name__, module)
    source = """
        from __future__ import annotations
        from decimal import Decimal
        type Many[T] = list[T]
        class Repo[T]:
            def first[U](self, items: Many[T], other: U) -> str:
                return repr(items[0])
        class Prices(Repo[Decimal]):
            pass
    """
    exec(textwrap.dedent(source), vars(module))  # noqa: S102
    _, operation = Interface.of(pc.typed(module.Prices)).operation("first", [["1.10"], 1], {})
    assert operation(module.Prices()) == "Decimal('1.10')"
