"""Hints bind to the arguments that a method really gets: under a decorator, and from the gateway."""

import collections
import contextlib
import functools
import http.client
import json
import typing
import uuid
from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pyro_cluster as pc
import pytest
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._notes import Notes

T = typing.TypeVar("T")


class Session:
    pass


def supplying(*first, **named):
    def decorate(method):
        @functools.wraps(method)
        def wrapper(self, *args, **kwargs):
            return method(self, *first, *args, **named, **kwargs)

        return wrapper

    return decorate


def checking_token(method):
    @functools.wraps(method)
    def wrapper(self, token, *args):
        return method(self, *args)

    return wrapper


def capped(method):
    @functools.wraps(method)
    def wrapper(self, amount):
        return method(self, "joe", min(amount, 100))

    return wrapper


calls = collections.Counter()


def counted(method):
    @functools.wraps(method)
    def wrapper(self, *args):
        calls[method, method.__name__, type(args[0])] += 1
        return method(self, *args)

    return wrapper


@dataclass
class Line:
    price: Decimal
    weight: float = 0.0


class Page(pydantic.BaseModel, typing.Generic[T]):
    rows: list[T]


class Pages(typing.Generic[T]):
    def first(self, pages: list[Page[T]]) -> str:
        return repr(pages[0].rows[0])


@pc.typed
class Bank(Pages[Decimal]):
    @supplying(Session())
    def unhinted(self, session, account: str, amount: Decimal) -> str:
        return repr([account, amount])

    @supplying(Session())
    def hinted(self, session: Session, account: str, amount: Decimal = Decimal(1)) -> str:
        return repr([account, amount])

    @supplying("tenant")
    def like_the_next(self, tenant: str, account: str, amount: Decimal = Decimal(1)) -> str:
        return repr([account, amount])

    @supplying(session=Session())
    def by_keyword(self, account: str, amount: Decimal, session: Session) -> str:
        return repr([account, amount])

    @supplying(7)
    @supplying(Session())
    async def twice(self, session, user, account: str, amount: Decimal = Decimal(1), note: str = "") -> str:
        return repr([account, amount])

    @checking_token
    def guarded(self, account: str, amount: Decimal = Decimal(1)) -> str:
        return repr([account, amount])

    @supplying(Line(Decimal(1)))
    def after_a_record(self, line: Line, account: str, amount: Decimal = Decimal(1)) -> str:
        return repr([account, amount])

    @capped
    def withdraw(self, user: str, amount: Decimal) -> str:
        return repr(amount)

    @counted
    def passed_on(self, amount: Decimal, note: str = "") -> str:
        return repr(amount)

    def pay(self, amount: Decimal, lines: typing.Sequence[Line] = (), rate: typing.Any = None) -> str:
        return repr([amount, *lines, rate])

    def find(self, page: int, open: bool, ids: list[int], names: list[str], either: int | str, line: Line) -> str:
        return repr([page, open, ids, names, either, line])


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def bank(request, shared_cluster):
    with pc.Server(f"http.bank{request.param}", Bank(), cluster=shared_cluster.address, replicated=request.param) as it:
        assert it.ready.wait(60)
        yield it


@pytest.fixture(scope="module")
def proxy(bank, shared_cluster):
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        yield cluster.proxy(bank.name, Bank)


@pytest.mark.parametrize("method", ["unhinted", "hinted", "like_the_next", "by_keyword", "twice", "after_a_record"])
def test_a_decorator_supplies_an_argument(proxy, method):
    call = getattr(proxy, method)
    assert call("10", Decimal(10)) == call("10", amount=Decimal(10)) == "['10', Decimal('10')]"
    pytest.raises(TypeError, call, "joe", "much").match("argument amount")


def test_a_decorator_sees_converted_arguments_and_its_own_function(proxy):
    calls.clear()
    assert proxy.passed_on(Decimal(1)) == proxy.passed_on(Decimal(1), "") == "Decimal('1')"
    assert calls == {(Bank.passed_on.__wrapped__, "passed_on", Decimal): 2}


def test_a_wrong_argument_does_not_reach_the_decorator(proxy):
    calls.clear()
    pytest.raises(TypeError, proxy.passed_on, "much").match("argument amount")
    assert not calls


def test_a_decorator_keeps_an_argument_for_itself(proxy):
    assert proxy.guarded("token", "007") == "['007', Decimal('1')]"


def test_a_wrapper_that_names_its_parameters_gets_their_hints(proxy):
    assert proxy.withdraw(Decimal(5)) == "Decimal('5')"


def test_a_generic_model_in_a_generic_base_gets_its_argument(proxy):
    assert proxy.first([Page(rows=["1.10"])]) == "Decimal('1.10')"


@pytest.fixture
def ask(bank, shared_cluster):
    def ask(path, body=None):
        host, port = shared_cluster.addresses[0].split(":")
        with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=60)) as connection:
            connection.request("POST" if body else "GET", f"/pyro/{bank.name}/{path}", body)
            return json.load(connection.getresponse())

    return ask


def test_the_gateway_gives_a_decimal_all_its_digits(ask):
    digits = "1.123456789012345678"
    got = ask("pay", f'{{"args": [{digits}, [{{"price": 2.50, "weight": {digits}}}], 2.50]}}')
    assert got == repr([Decimal(digits), Line(Decimal("2.50"), float(digits)), 2.5])


def test_the_gateway_converts_parameters_by_their_hints(ask):
    query = 'find?page={}&open=yes&ids=1&ids=2&names=7&either=7&line={{"price":0.10}}'
    assert ask(query.format(3)) == repr([3, True, [1, 2], ["7"], "7", Line(Decimal("0.10"))])
    assert "argument page: Expected `int`" in ask(query.format("many"))["args"][0]


def test_a_parameter_that_is_an_integer_does_not_become_a_float():
    assert repr(Hint(float | int, "id").from_parameter("9007199254740993", Notes())) == "9007199254740993"


def with_user(method):
    @functools.wraps(method)
    def wrapper(self, token, *args, **kwargs):
        return method(self, [token], *args, **kwargs)

    return wrapper


@pc.typed
class Till:
    @with_user
    def buy(self, roles: list[str], amount: int) -> str:
        return f"{roles} {amount}"


def test_an_argument_that_a_decorator_replaces_gets_advice(shared_cluster):
    with (
        pc.Server(str(uuid.uuid4()), Till(), cluster=shared_cluster.address) as server,
        pc.connect(shared_cluster.address, timeout=60) as cluster,
    ):
        till = cluster.proxy(server.name, Till)
        pytest.raises(TypeError, till.buy, "clerk", 1).match("pass the arguments by keyword")
        assert till.buy(token="clerk", amount=1) == "['clerk'] 1"
