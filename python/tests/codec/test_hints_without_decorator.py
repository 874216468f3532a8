"""Hints work without a decorator, and a value that has no hint arrives equal or is refused."""

import collections
import contextlib
import dataclasses
import datetime as dt
import enum
import functools
import gc
import http.client
import json
import re
import socket
import tracemalloc
import typing
import uuid
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any, Protocol

import kept_values
import pydantic
import Pyro5.api
import pyro_cluster as pc
import pyro_cluster.testing
import pytest
import waiting
from kept_values import NO_HINT, service_class
from lone_server import lone_server
from typed_service import TIMEOUT

OPT_OUT = re.escape("@pc.typed(False)")


@dataclasses.dataclass
class Item:
    name: str
    price: Decimal
    note: str = None


class Size(enum.Enum):
    SMALL = "s"


TEA, DAY = Item("tea", Decimal("2.50")), dt.date(2027, 1, 2)


@pytest.fixture
def serve(shared_cluster):
    """Return a function that serves an object, and returns its name."""
    with contextlib.ExitStack() as servers:

        def serve(obj, **options):
            server = pc.Server(f"http.{uuid.uuid4()}", obj, cluster=shared_cluster.address, drain_timeout=0, **options)
            assert servers.enter_context(server).ready.wait(TIMEOUT)
            return server.name

        yield serve


@pytest.fixture
def client(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster:
        yield cluster


@pytest.fixture
def get(shared_cluster):
    """Return a function that asks the gateway, and returns the status and the body."""

    def get(name, path):
        host, port = shared_cluster.addresses[0].split(":")
        with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=TIMEOUT)) as connection:
            connection.request("GET", f"/pyro/{name}/{path}")
            response = connection.getresponse()
            return response.status, json.loads(response.read())

    return get


@contextlib.contextmanager
def hinted(client, hint, **options):
    """Yield a proxy, and the list through which the methods take and give their values."""
    slot = []
    cls = service_class(hint, slot)
    with lone_server(cls()) as daemon:
        yield client.proxy(daemon.uri, cls, **options), slot


class Shop:
    def total(self, price: Decimal, count: int = None) -> Decimal:  # noqa: RUF013
        return price * (count or 1)

    async def cheapest(self, items: list[Item], before: dt.date = None) -> Item:  # noqa: RUF013
        return min(items, key=lambda item: item.price, default=None)

    @property
    def opened(self) -> dt.date:
        return DAY

    def rate(self):
        return {"vat": Decimal("0.19")}

    def quote(self, price):
        return repr(price)


class ShopAPI(Protocol):
    def total(self, price: Decimal, count: int = ...) -> Decimal: ...


@pytest.mark.parametrize("replicated", [False, True])
def test_a_class_and_a_protocol_need_no_decorator(cluster, serve, replicated):
    name = serve(Shop(), replicated=replicated)
    shop = cluster.proxy(name, Shop)
    for proxy in shop, cluster.proxy(name, ShopAPI):
        assert proxy.total(Decimal("2.50"), 3) == Decimal("7.50")
    assert shop.total(Decimal("2.50"), count=None) == Decimal("2.50")
    assert shop.cheapest([TEA], None) == TEA
    assert shop.cheapest([]) is None
    pytest.raises(pc.InvalidArgument, shop.total, "free", 3).match("price")
    pytest.raises(pc.InvalidArgument, shop.total, None, 3).match("price")
    assert cluster.proxy(name).total(Decimal("2.50"), 3) == "7.50"


def test_properties_and_exposed_classes_have_hints_too(client, serve):
    @Pyro5.api.expose
    class Exposed(Shop):
        def total(self, price, count):
            return price * count

    assert client.proxy(serve(Shop()), Shop).opened == DAY
    assert client.proxy(serve(Exposed()), Exposed).total(Decimal("2.50"), 2) == 5


@pytest.mark.parametrize("replicated", [False, True])
@pytest.mark.parametrize("cls", [kept_values.Kept, None])
def test_what_arrived_equal_still_does(client, serve, cls, replicated):
    assert kept_values.changed(client.proxy(serve(kept_values.Kept(), replicated=replicated), cls)) == []


@pytest.mark.parametrize(
    ("hint", "value"),
    [(bool, 1), (float, 1), (int, 1.0), (list[float], [1]), (list[int], (1,)), (tuple, [1]), (list[tuple[int]], [[1]])],
)
def test_a_built_in_value_keeps_its_type(client, hint, value):
    with hinted(client, hint) as (proxy, slot):
        proxy.take(value)
        assert repr(slot) == repr([value])
        assert repr(proxy.give()) == repr(value)


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "json", "marshal"])
@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (set[int], set()),
        (dict[int, frozenset[str]], {1: frozenset("a")}),
        (list[tuple[int, str]], [(1, "a")]),
        (collections.deque[int], collections.deque([1])),
        (collections.Counter[str], collections.Counter("aab")),
        (dict[str, str], {"data": "aGk=", "encoding": "base64"}),
        (dt.datetime, dt.datetime.fromisoformat("2027-01-02T03:04:05")),
        (dict[str, Size], {"a": Size.SMALL}),
    ],
)
def test_a_hint_restores_what_the_serializer_lacks(client, serializer, hint, value):
    with hinted(client, hint, serializer=serializer) as (proxy, slot):
        proxy.take(value)
        slot *= 3
        for arrived in slot.pop(), proxy.give(), *proxy.stream():
            assert (type(arrived), arrived) == (type(value), value)


def test_a_text_is_not_taken_for_a_list(client):
    with hinted(client, list[str]) as (proxy, _):
        pytest.raises(pc.InvalidArgument, proxy.take, "abc").match("value: Expected `array`")


def test_a_value_that_fits_a_built_in_hint_is_converted_and_another_is_refused(client):
    with hinted(client, dict[str, float | str]) as (proxy, slot):
        proxy.take({"id": uuid.UUID(int=1), "size": Size.SMALL})
        assert slot.pop() == {"id": str(uuid.UUID(int=1)), "size": "s"}
    with hinted(client, float) as (proxy, slot):
        pytest.raises(pc.InvalidArgument, proxy.take, Decimal("2.5")).match("Decimal would not arrive equal")
        slot.append(Decimal("2.5"))
        assert proxy.give() == 2.5


@pytest.mark.parametrize(
    ("value", "hint"),
    [
        (Decimal("2.50"), "Decimal"),
        ([DAY, None], "list[date | None]"),
        ({uuid.UUID(int=1): Size.SMALL}, "dict[UUID, Size]"),
        ((1, Path("a")), "tuple[int, Path]"),
        (Item("tea", Decimal(1), ""), "Item"),
        (collections.deque([1]), "deque[int]"),
    ],
)
def test_without_a_hint_the_sender_refuses_and_shows_the_hint_that_works(client, value, hint):
    topic = f"plain-{uuid.uuid4()}"
    with hinted(client, NO_HINT) as (proxy, slot):
        pytest.raises(pc.InvalidArgument, proxy.take, value).match(f"`value: {re.escape(hint)}`.*{OPT_OUT}")
        assert not slot
        slot += value, value
        pytest.raises(pc.PyroError, proxy.give).match(f"give ran, .*`-> {re.escape(hint)}`")
        pytest.raises(pc.PyroError, list, proxy.stream()).match("would not arrive equal")
    pytest.raises(pc.SerializeError, client.broadcast, topic, value).match(f"`type={re.escape(hint)}`")

    advised = eval(hint, globals() | {"date": dt.date, "UUID": uuid.UUID, "deque": collections.deque})
    with hinted(client, advised) as (proxy, slot), client.subscribe(topic, type=advised) as events:
        proxy.take(value)
        client.broadcast(topic, value, type=advised)
        assert proxy.give() == events.get(TIMEOUT).data == value


def test_the_advice_for_a_patch_fits_the_next_patch_too(client):
    patch = pydantic.create_model("Patch", name=(str | None, None), born=(dt.date | None, None))
    topic, patches = f"plain-{uuid.uuid4()}", [{"born": DAY}, {"name": "bo", "born": DAY}, {"name": "bo"}]
    for data in patches[:2]:
        pytest.raises(pc.SerializeError, client.broadcast, topic, data).match("`type=dict`")
    with client.subscribe(topic, type=patch) as events:
        for data in patches:
            client.broadcast(topic, data, type=dict)
            assert events.get(TIMEOUT).data.model_dump(exclude_unset=True) == data


@pytest.mark.parametrize("serializer", ["json", "msgpack"])
@pytest.mark.parametrize(
    ("value", "hint"), [((1, 2), "tuple[int, ...]"), ([(1, "a"), (2, "b")], "list[tuple[int, str]]")]
)
def test_the_advice_for_a_tuple_that_would_become_a_list_works(client, serializer, value, hint):
    with hinted(client, NO_HINT, serializer=serializer) as (proxy, slot):
        slot.append(value)
        pytest.raises(pc.PyroError, proxy.give).match(f"a tuple as a list: add `-> {re.escape(hint)}`")
    with hinted(client, eval(hint), serializer=serializer) as (proxy, slot):
        proxy.take(value)
        assert proxy.give() == value


def test_a_value_that_also_contains_itself_gets_the_same_refusal(client):
    value = [Decimal(1)]
    value.append(value)
    with hinted(client, NO_HINT) as (proxy, _):
        pytest.raises(pc.InvalidArgument, proxy.take, value).match("Decimal would not arrive equal")


def test_a_refused_part_that_contains_itself_gets_the_same_refusal(client):
    value = {"__class__": "x"}
    value["me"] = value
    with pytest.raises(Pyro5.errors.SerializeError, match="the event was not published"):
        client.publish("cyclic", value)


def test_no_hint_is_advised_for_a_key_that_json_cannot_have(client):
    with hinted(client, NO_HINT, serializer="json") as (proxy, _):
        pytest.raises(TypeError, proxy.take, {frozenset({1}): 3}).match("keys must be str")


def test_a_server_does_not_keep_the_unknown_keywords_of_its_callers(client):
    class Service:
        def count(self, tags: list[str], **more):
            return len(more)

    size = 100_000
    with lone_server(Service()) as daemon:
        proxy = client.proxy(daemon.uri)
        proxy.count([])
        tracemalloc.start()
        try:
            assert [proxy.count([], **{str(number).zfill(size): 1}) for number in range(50)] == [1] * 50
            gc.collect()
            kept, _ = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert kept < 25 * size


def test_an_empty_set_needs_no_hint(client):
    topic, value = f"plain-{uuid.uuid4()}", {"tags": set(), "big": 2**70}
    with hinted(client, NO_HINT) as (proxy, _), client.subscribe(topic) as events:
        for each in value, value["tags"]:
            proxy.take(each)
            client.broadcast(topic, each)
            assert proxy.give() == events.get(TIMEOUT).data == each


class Till:
    total = 0

    def place(self):
        pc.current_call().publish("orders", {"price": Decimal(1)})

    @Pyro5.api.oneway
    def add(self, amount):
        self.total += amount
        return Decimal(self.total)

    def read(self):
        return self.total


def test_the_outbox_of_a_replica_refuses_such_an_event():
    with pc.testing.LocalReplica(Till()) as replica:
        pytest.raises(pc.PyroError, replica.proxy().place).match("type=")
        assert replica.published("orders") == []


@pytest.mark.parametrize("hint", [Any, dict, dict[str, Any]])
def test_any_and_a_bare_dict_keep_their_conversions(client, hint):
    with hinted(client, hint) as (proxy, slot):
        value = {"price": Decimal("2.50"), "tags": {"a"}, "item": TEA}
        proxy.take(value)
        slot.append(value)
        wanted = {"price": "2.50", "tags": {"a"}, "item": {"name": "tea", "price": "2.50", "note": None}}
        assert proxy.give() == slot.pop() == wanted


@pytest.mark.parametrize("replicated", [False, True])
def test_only_the_package_is_refused_an_unhinted_result(client, serve, get, shared_cluster, replicated):
    name = serve(Shop(), replicated=replicated)
    for serializer in "serpent", "json", "msgpack":
        pytest.raises(pc.PyroError, client.proxy(name, serializer=serializer).rate).match("would not arrive equal")
    assert get(name, "rate") == (200, {"vat": "0.19"})
    assert json.loads(shared_cluster.run("call", f"PYRONAME:{name}", "rate")) == {"vat": "0.19"}
    with Pyro5.api.Proxy(f"PYRONAME:{name}@{shared_cluster.addresses[0]}") as stock:
        assert stock.rate() == {"vat": "0.19"}
        assert stock.total(Decimal("2.50"), 3) == "7.50"
        assert stock.quote([float("nan"), Pyro5.api.URI("PYRO:a@b:1")]).startswith("[nan, <Pyro5.core.URI")
    assert client.proxy(name).quote(Decimal("2.50")) == "'2.50'", "a proxy without a class keeps Pyro's rules"


def test_the_gateway_gets_no_secret_of_an_unhinted_model(serve, get):
    class Login(pydantic.BaseModel):
        password: pydantic.SecretStr

    class Logins:
        def latest(self):
            return [Login(password="hunter2")]

        def bare(self):
            return {"password": pydantic.SecretStr("hunter2")}

    name = serve(Logins())
    assert get(name, "latest") == (200, [{"password": "**********"}])
    assert "hunter2" not in str(get(name, "bare"))


def test_the_gateway_gets_bytes_in_base64(serve, get):
    class Files:
        def one(self) -> bytes:
            return b"ab"

        def named(self) -> dict[str, bytes]:
            return {"a": b"ab"}

        def take(self, data: bytes, name: str | bytes):
            return repr([data, name])

        def unhinted(self):
            return [{"size": Decimal(2), "data": bytearray(b"ab")}]

    name = serve(Files())
    assert get(name, "one") == (200, "YWI=")
    assert get(name, "take?$args=[%22YWI=%22,%22YWI=%22]") == (200, "[b'ab', 'YWI=']")
    assert get(name, "named") == (200, {"a": "YWI="})
    assert get(name, "unhinted") == (200, [{"size": "2", "data": "YWI="}])


def test_the_result_of_a_one_way_call_undoes_nothing():
    with pc.testing.LocalReplica(Till()) as replica:
        till = replica.proxy()
        till.add(2)
        waiting.wait_until(lambda: till.read() == 2)


@dataclasses.dataclass
class Coin:
    cents: int


@pytest.fixture
def converters():
    Pyro5.api.register_class_to_dict(Coin, lambda coin: {"__class__": "bank.Coin", "cents": coin.cents})
    Pyro5.api.register_dict_to_class("bank.Coin", lambda _, data: Coin(data["cents"]))
    yield
    Pyro5.api.unregister_class_to_dict(Coin)
    Pyro5.api.unregister_dict_to_class("bank.Coin")


def test_converters_and_callbacks_need_the_opt_out(client, converters):
    callback, slot = Pyro5.api.Proxy("PYRO:listener@127.0.0.1:1"), []
    for hint in NO_HINT, Any:
        cls = service_class(hint, slot)
        with lone_server(cls()) as daemon:
            for value in Coin(5), [callback]:
                pytest.raises(pc.InvalidArgument, client.proxy(daemon.uri, cls).take, value).match(OPT_OUT)
                pytest.raises(pc.SerializeError, client.proxy(daemon.uri).take, value).match(OPT_OUT)
        assert not slot
    pytest.raises(TypeError, pc.Server, "it", service_class(list[Coin], [])()).match(f"converter.*{OPT_OUT}")

    cls = pc.typed(False)(service_class(Coin, slot))
    with lone_server(cls()) as daemon:
        proxy = client.proxy(daemon.uri, cls)
        for value, arrived in (Coin(5), Coin(5)), (callback, callback), (Decimal(1), "1"):
            proxy.take(value)
            assert proxy.give() == arrived


def test_events_keep_their_converters(client, converters):
    topic = f"coins-{uuid.uuid4()}"
    with client.subscribe(topic) as events:
        client.broadcast(topic, [Coin(5)])
        assert events.get(TIMEOUT).data == [Coin(5)]


@pytest.mark.parametrize("hint", [socket.socket, Callable[[], None], "Missing", "any words"])
def test_a_hint_that_cannot_be_served_names_the_opt_out(client, hint):
    cls = service_class(NO_HINT, [])
    cls.take.__annotations__ = {"value": hint}
    pytest.raises((TypeError, NameError), pc.Server, "it", cls()).match(f"Service.take: .*{OPT_OUT}")
    pytest.raises((TypeError, NameError), client.proxy, "it", cls).match(f"Service.take: .*{OPT_OUT}")
    subclass = type("Subclass", (pc.typed(False)(type("Untyped", (cls,), {})),), {})
    with lone_server(subclass()) as daemon:
        client.proxy(daemon.uri, subclass).take(1)


def test_only_the_use_of_an_unservable_factory_property_or_option_is_refused(client):
    class Service:
        @classmethod
        def from_environment(cls) -> typing.Self: ...

        @property
        def link(self) -> socket.socket: ...

        @property
        def size(self) -> int:
            return 1

        @size.setter
        def size(self, source: socket.socket): ...

        def double(self, price: Decimal, link: socket.socket | None = None) -> Decimal:
            return price * 2

    with lone_server(Service()) as daemon:
        proxy = client.proxy(daemon.uri, Service)
        assert proxy.double(Decimal(2)) == proxy.double(Decimal(2), None) == 4
        assert proxy.size == 1
        for use in proxy.from_environment, lambda: proxy.link, lambda: proxy.double(2, 1):
            pytest.raises(TypeError, use).match(OPT_OUT)


def test_a_missing_name_stops_the_server_although_its_parameter_is_optional():
    class Service:
        def find(self, tags: Missing = None): ...  # noqa: F821

    pytest.raises(NameError, pc.Server, "it", Service()).match(OPT_OUT)


def test_hints_are_read_as_python_has_them(client):
    class Service:
        def _lower(text):
            return text.lower()

        def greet(self, name: typing.Annotated[str, pydantic.AfterValidator(_lower)]) -> str:
            return name

        def triple(self, price: str):
            return str(price * 3)

        triple.__annotations__["price"] = Decimal

        @typing.no_type_check
        def echo(self, value: "any value"):
            return value

    with lone_server(Service()) as daemon:
        proxy = client.proxy(daemon.uri, Service)
        assert [proxy.greet("Bo"), proxy.triple(Decimal("2.50")), proxy.echo(1)] == ["bo", "7.50", 1]


def test_a_hint_as_text_finds_the_names_of_its_class(client):
    class Service:
        Prices = list[Decimal]
        DOC = "the sum"

        @classmethod
        def create(cls) -> "Service": ...  # noqa: UP037

        def total(self, prices: "Prices") -> "typing.Annotated[Decimal, DOC]":  # noqa: UP037
            return sum(prices)

    with lone_server(Service()) as daemon:
        assert client.proxy(daemon.uri, Service).total([Decimal(1), Decimal(2)]) == 3


@pytest.mark.parametrize("member", [None, lambda self: 1, property(lambda self: 1)])
def test_a_member_of_the_class_does_not_stand_in_for_a_missing_type(member):
    class Service:
        day = member

        def book(self, when: "day"): ...  # noqa: UP037

    with pytest.raises(Exception, match="name 'day' is not defined"), lone_server(Service()):
        pass


def test_an_attribute_that_is_none_does_not_hide_a_type(client):
    module = {"date": dt.date}
    exec("class Service:\n date = None\n def book(self, when: date): return repr(when)", module)  # noqa: S102
    with lone_server(module["Service"]()) as daemon:
        assert client.proxy(daemon.uri).book(DAY) == client.proxy(daemon.uri, module["Service"]).book(DAY) == repr(DAY)


def test_the_text_of_a_literal_is_not_parsed(client, recwarn):
    with hinted(client, typing.Literal["12in", "1or2"]) as (proxy, slot):
        proxy.take("12in")
    assert slot == ["12in"]
    assert SyntaxWarning not in [each.category for each in recwarn]


SHOUTED = "typing.Annotated[str, pydantic.AfterValidator(shout)]"


@pytest.mark.parametrize(
    "hint", [list[SHOUTED], f"list[{SHOUTED}]", f"list[{SHOUTED!r}]", f"typing.Annotated[list[{SHOUTED}], UNIT]"]
)
def test_a_hint_as_text_finds_a_validator_of_its_class(client, hint):
    class Service:
        UNIT = None

        @staticmethod
        def shout(text):
            return text.upper()

        def greet(self, names: hint):
            return names

    with lone_server(pc.typed(Service)()) as daemon:
        assert client.proxy(daemon.uri).greet(["bo"]) == ["BO"]


def test_marshal_has_sets_and_tuples_of_its_own():
    slot = []
    with lone_server(service_class(set[int], slot)()) as daemon, Pyro5.api.Proxy(daemon.uri) as stock:
        stock._pyroSerializer = "marshal"
        stock.take([2, 1, 1])
    assert slot == [[2, 1, 1]]


def test_only_json_has_keys_as_text():
    slot = []
    with lone_server(service_class(dict[int, str], slot)()) as daemon, Pyro5.api.Proxy(daemon.uri) as stock:
        stock.take({"1": "NaN"})
    assert slot == [{"1": "NaN"}]


@pytest.mark.parametrize("decorate", [lambda cls: cls, pc.typed])
def test_a_member_may_have_the_name_of_a_type(client, decorate):
    @decorate
    class Prices:
        type Price = Decimal

        def list(self, names: list[str]) -> list[Price]:
            return [Decimal(len(name)) for name in names]

        @property
        def dict(self) -> dict[str, Price]:
            return {"tea": Decimal(3)}

    with lone_server(Prices()) as daemon:
        proxy = client.proxy(daemon.uri, Prices)
        assert (proxy.list(["tea"]), proxy.dict) == ([3], {"tea": 3})


def test_the_sender_refuses_a_wrong_argument_of_a_one_way_call(client):
    class Audit:
        @Pyro5.api.oneway
        def note(self, at: dt.datetime): ...

    with lone_server(Audit()) as daemon:
        pytest.raises(pc.InvalidArgument, client.proxy(daemon.uri, Audit).note, 1.5).match("at: ")


def test_none_does_not_pass_for_a_field_that_has_been_renamed(client):
    newer = dataclasses.make_dataclass("Coin", [("amount", int), ("cents", int | None, None)])
    with lone_server(service_class(newer, [newer(5)])()) as daemon:
        pytest.raises(pc.SerializeError, client.proxy(daemon.uri, service_class(Coin, [])).give).match("cents")


def test_an_empty_field_that_breaks_a_constraint_gets_the_default(serve, get):
    class Form:
        def find(self, text: typing.Annotated[str, pydantic.Field(min_length=2)] | None = None):
            return text

    assert get(serve(Form()), "find?text=") == (200, None)


def test_the_nearest_decorator_counts(client):
    @pc.typed(False)
    class Base:
        def double(self, count: int):
            return count * 2

    strict = pc.typed(type("Strict", (Base,), {}))
    with lone_server(strict()) as daemon:
        pytest.raises(pc.InvalidArgument, client.proxy(daemon.uri, strict).double, "5")
    pytest.raises(TypeError, pc.typed, Base).match("both")


@pytest.mark.parametrize("size", [1, 20_000])
def test_a_method_without_hints_gets_plain_data_from_a_typed_proxy(client, size):
    slot = []
    with lone_server(service_class(NO_HINT, slot)()) as daemon:
        proxy = client.proxy(daemon.uri, pc.typed(service_class(list[Coin], [])))
        for _ in range(3):
            proxy.take([Coin(5)] * size)
            assert slot.pop() == [{"cents": 5}] * size


def test_a_proxy_takes_an_empty_class(client):
    with lone_server(Shop()) as daemon:
        assert client.proxy(daemon.uri, type("Placeholder", (), {})).quote(1) == "1"


def test_a_decorator_supplies_an_argument(client):
    def with_session(method):
        return functools.wraps(method)(lambda self, *args, **kwargs: method(self, object(), *args, **kwargs))

    class Bank:
        @with_session
        def deposit(self, session, account: str, amount: Decimal) -> str:
            return repr([account, amount])

        @with_session
        def search(self, user: dict, query: str = "", tags: list[str] = ()) -> str:
            return query

        @with_session
        def count(self, session: Missing, amount: Decimal) -> Decimal:  # noqa: F821
            return amount + 1

    with lone_server(Bank()) as daemon:
        assert client.proxy(daemon.uri, Bank).count(Decimal(1)) == 2
        for cls in Bank, None:
            assert client.proxy(daemon.uri, cls).search("tea") == "tea"
            assert client.proxy(daemon.uri, cls).deposit("5", Decimal(5)) == "['5', Decimal('5')]"


class Search:
    def find(self, text: str = "all", count: int = 1, share: float | None = None, exact: bool = False, other="none"):
        return repr([text, count, share, exact, other])


@pc.typed
class TypedSearch(Search): ...


class Forwarding(Search):
    def find(self, **kwargs):
        return super().find(**kwargs)


@pc.typed(False)
class UntypedSearch(Search):
    def find(self, text: str = "all", count: int = 1, hook: Missing = None, **kwargs):  # noqa: F821
        return super().find(text, count, **kwargs)


@pytest.mark.parametrize("cls", [Search, Forwarding, TypedSearch, UntypedSearch])
@pytest.mark.parametrize("replicated", [False, True])
def test_the_gateway_converts_text_for_every_server(serve, get, cls, replicated):
    find = functools.partial(get, serve(cls(), replicated=replicated))
    assert find("find?text=7&count=3&share=0.5&exact=true&other=3") == (200, "['7', 3, 0.5, True, '3']")
    assert find("find?share=-Infinity") == (200, "['all', 1, -inf, False, 'none']")
    assert find("find?text=&count=&share=&exact=&other=&unknown=") == (200, "['', 1, None, False, 'none']")
    status, error = find("find?count=many")
    assert (status, error["args"]) == (500, ["find() argument count: Expected `int`, got `str`"])
    if cls is not Forwarding:
        assert find("find?$args=[%22tea%22]&text=") == (200, "['tea', 1, None, False, 'none']")


def test_a_typed_dict_with_a_class_in_it_is_converted(client):
    order = typing.TypedDict("Order", {"price": Decimal, "count": int})
    with hinted(client, order) as (proxy, _):
        proxy.take({"price": Decimal(1), "count": None})
        assert proxy.give() == {"price": Decimal(1), "count": None}
        pytest.raises(pc.InvalidArgument, proxy.take, {"price": Decimal(1), "count": Decimal(2)}).match("count")
