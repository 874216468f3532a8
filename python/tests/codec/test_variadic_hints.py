"""Hints that describe all of ``*args`` or ``**kwargs`` together."""

import datetime as dt
import functools
from decimal import Decimal
from typing import Annotated, Never, NotRequired, ReadOnly, Required, TypedDict, Unpack
from zoneinfo import ZoneInfo

import pyro_cluster as pc
import pytest
from lone_server import lone_server
from typed_service import TIMEOUT

PRICE, DAY = Decimal("2.50"), dt.date(2027, 1, 2)


class Options[T](TypedDict, total=False):
    count: Required[int]
    price: NotRequired[Decimal]
    until: ReadOnly[T]


def with_user(method):
    @functools.wraps(method)
    def wrapper(self, token, *args, **kwargs):
        return method(self, token.upper(), *args, **kwargs)

    return wrapper


def shop_class():
    class Shop:
        def keywords(self, **options: Unpack[Options[dt.date]]):
            return repr(options)

        @with_user
        def decorated(self, user: str, **options: Unpack[Options[dt.date]]):
            return repr((user, options))

        def any_number(self, *prices: *tuple[Decimal, ...]):
            return repr(prices)

        def any_types[*Ts](self, *values: *Ts):
            return repr(values)

        def any_call[**P](self, *args: P.args, **kwargs: P.kwargs):
            return repr((args, kwargs))

    return Shop


@pytest.fixture(params=["undecorated", "typed"])
def cls(request):
    return pc.typed(shop_class()) if request.param == "typed" else shop_class()


@pytest.fixture
def client(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("method", "args", "kwargs"),
    [
        ("keywords", (), {}),
        ("keywords", (), {"count": 1, "price": PRICE, "until": DAY, "other": "2.50"}),
        ("decorated", ("ann",), {"count": 1, "price": PRICE}),
        ("any_number", (PRICE, PRICE), {}),
        ("any_types", (1, "a"), {}),
        ("any_call", (1,), {"name": "a"}),
    ],
)
def test_each_argument_arrives_equal(client, cls, method, args, kwargs):
    expected = getattr(cls(), method)(*args, **kwargs)
    with lone_server(cls()) as daemon:
        for proxy in client.proxy(daemon.uri, cls), client.proxy(daemon.uri):
            assert getattr(proxy, method)(*args, **kwargs) == expected


def test_a_wrong_keyword_is_named(client, cls):
    with lone_server(cls()) as daemon, pytest.raises(TypeError, match="argument price"):
        client.proxy(daemon.uri).keywords(price="cheap")


def test_an_override_inherits_the_keywords(client, cls):
    class Logged(cls):
        def keywords(self, **kwargs):
            return super().keywords(**kwargs)

    with lone_server(Logged()) as daemon:
        assert client.proxy(daemon.uri, Logged).keywords(price=PRICE) == repr({"price": PRICE})


def test_the_hint_of_an_override_wins_over_that_of_a_key(client, cls):
    class Named(cls):
        def keywords(self, *, price: str = "", until=None, **options):
            return repr((price, until))

    with lone_server(Named()) as daemon:
        assert client.proxy(daemon.uri).keywords(price="2.50", until=DAY) == repr(("2.50", DAY))


def test_a_parameter_of_an_override_gets_the_nearest_hint_of_its_name(client):
    class First:
        def sell(self, *, price: str): ...

    class Second(First):
        def sell(self, **options: Unpack[Options[dt.date]]): ...

    class Third(Second):
        def sell(self, *, price=None, **kwargs):
            return repr((price, kwargs))

    with lone_server(Third()) as daemon:
        assert client.proxy(daemon.uri).sell(price=PRICE, until=DAY) == repr((PRICE, {"until": DAY}))


def test_a_generic_base_keeps_the_star_of_a_tuple(client):
    class Base[T]:
        def add(self, *values: *tuple[T, ...]):
            return repr(values)

    class Prices(Base[Decimal]): ...

    with lone_server(Prices()) as daemon:
        assert client.proxy(daemon.uri, Prices).add(PRICE, PRICE) == repr((PRICE, PRICE))


class Place(TypedDict):
    zone: Annotated[NotRequired[ZoneInfo], "a mark"]


def test_the_keys_of_an_override_win_over_the_hints_of_its_base(client):
    class Base:
        def move(self, *, zone: str = ""): ...

    class Service(Base):
        def move(self, **place: Unpack[Place]):
            return repr(place)

    with lone_server(Service()) as daemon:
        assert client.proxy(daemon.uri).move(zone="UTC") == repr({"zone": ZoneInfo("UTC")})


class Unreadable(TypedDict):
    session: "Session"  # noqa: F821, UP037


class Misspelt(TypedDict):
    day: "dt.Date"  # noqa: UP037


@pytest.mark.parametrize("options", [TypedDict("Mail", {"from": str}), Unreadable, Misspelt])
def test_an_override_hides_keys_that_cannot_be_served(client, options):
    class Base:
        def send(self, **options: Unpack[options]): ...

    class Service(Base):
        def send(self, **kwargs):
            return kwargs

    with lone_server(Service()) as daemon:
        assert client.proxy(daemon.uri, Service).send(to="bo") == {"to": "bo"}


class Extra(TypedDict, extra_items=Decimal):
    count: int


class Inheriting(Extra): ...


class Open(TypedDict, extra_items=ReadOnly[object]): ...


class Closed(Open, closed=True):
    price: Decimal


class Sealed(TypedDict, extra_items=Never):
    price: Decimal


@pytest.mark.parametrize("options", [Closed, Sealed])
def test_a_closed_typed_dict_has_no_extra_items(client, options):
    class Service:
        def sell(self, **given: Unpack[options]):
            return repr(given)

    with lone_server(Service()) as daemon:
        assert client.proxy(daemon.uri).sell(price=PRICE) == repr({"price": PRICE})


class Command(TypedDict):
    args: Decimal


def test_a_key_may_be_named_like_the_args_of_the_base(client):
    class Base:
        def run(self, *args, **options: Unpack[Command]): ...

    class Service(Base):
        def run(self, *, args=None):
            return repr(args)

    with lone_server(Service()) as daemon:
        assert client.proxy(daemon.uri).run(args=PRICE) == repr(PRICE)


def test_an_override_that_names_an_unreadable_key_stops_the_server():
    class Base:
        def send(self, **options: Unpack[Unreadable]): ...

    class Service(Base):
        def send(self, *, session=None): ...

    with pytest.raises(NameError, match="Session"), lone_server(Service()):
        pass


def shares_a_name(self, price: str, /, **options: Unpack[Options[dt.date]]): ...
def has_extra_items(self, **options: Unpack[Extra]): ...
def inherits_extra_items(self, **options: Unpack[Inheriting]): ...
def by_position(self, *values: *tuple[Decimal, str]): ...


@pytest.mark.parametrize("method", [shares_a_name, has_extra_items, inherits_extra_items, by_position])
def test_a_hint_that_could_reach_the_wrong_argument_stops_the_server(method):
    service = type("Service", (), {"method": method})()
    with pytest.raises(TypeError, match=r"Unpack\[.*typed\(False\)"), lone_server(service):
        pass


def test_a_value_that_no_hint_describes_is_refused(client):
    cls = shop_class()
    with lone_server(cls()) as daemon:
        shop = client.proxy(daemon.uri, cls)
        pytest.raises(pc.InvalidArgument, shop.keywords, other=PRICE).match("Decimal would not arrive equal")
        pytest.raises(pc.InvalidArgument, shop.any_types, PRICE).match("Decimal would not arrive equal")
