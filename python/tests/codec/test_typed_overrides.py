"""An override that takes only *args and **kwargs has the hints of the method that it overrides."""

import contextlib
import dataclasses
import datetime
import functools
import socket
import uuid
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pyro_cluster as pc
import pytest
from pydantic import Field, PositiveInt
from pyro_cluster._server._expose import Interface
from typed_service import TIMEOUT


def served(cls):
    """Return a function that calls the method total with plain data, as a server does."""
    interface = Interface.of(cls)
    return lambda *args, **kwargs: interface.operation("total", args, kwargs)[1](cls())


@pytest.fixture
def remote(shared_cluster):
    """Return a function that serves a class, and returns the method total of a proxy."""
    with pc.connect(shared_cluster.address, timeout=TIMEOUT) as cluster, contextlib.ExitStack() as servers:

        def serve(cls):
            name = f"override-{uuid.uuid4()}"
            server = servers.enter_context(pc.Server(name, cls(), cluster=cluster, drain_timeout=0))
            assert server.ready.wait(TIMEOUT)
            return cluster.proxy(name, cls).total

        yield serve


@pc.typed
class Shop:
    def total(self, price: Decimal, count: PositiveInt, fee: int = Field(0, ge=0)) -> Decimal:
        return price * count + fee


class Logged(Shop):
    def total(self, *args, **kwargs):
        return super().total(*args, **kwargs)


class Twice(Logged):
    def total(self, *args: Any, verbose: bool = False, **kwargs: Any) -> Decimal:
        return super().total(*args, **kwargs)


class Partly(Shop):
    def total(self, price, *args, **kwargs):
        return super().total(price, *args, **kwargs)


class SameNames(Shop):
    def total(self, *count, **fee):
        return super().total(*count, **fee)


class Mixin:
    def total(self, *args, **kwargs):
        return super().total(*args, **kwargs)


class Mixed(Mixin, Shop): ...


@pytest.mark.parametrize("cls", [Logged, Twice, Mixed, Partly, SameNames])
def test_the_arguments_are_converted_and_checked(cls, caplog):
    total = served(cls)
    assert total("2", 3) == total(price="2", count=3) == "6"
    pytest.raises(TypeError, total, "2", -1).match("count: .* greater than 0")
    pytest.raises(TypeError, total, "2", 1, fee=-1).match("fee: .* greater than or equal to 0")
    [warning] = caplog.messages
    assert f"{cls.__name__}.total takes *args" in warning


def test_it_takes_extra_arguments():
    class Audited(Shop):
        def total(self, *args, **kwargs):
            assert (args[3:], kwargs) == (("note",), {"user": "bo"})
            return super().total(*args[:3])

    assert served(Audited)("2", 3, 0, "note", user="bo") == "6"


def test_it_supplies_later_arguments():
    class Wholesale(Shop):
        def total(self, *args, **kwargs):
            return super().total(*args, count=3, fee=1, **kwargs)

    assert served(Wholesale)("2") == "7"


def test_it_supplies_the_first_argument():
    @pc.typed
    class Tenants:
        def total(self, tenant: str, count: int) -> str:
            return tenant * count

    class Single(Tenants):
        def total(self, *args, **kwargs):
            return super().total("a", *args, **kwargs)

    assert served(Single)(count=2) == "aa"
    pytest.raises(TypeError, served(Single), 2).match("tenant: .*name its parameters")


def test_an_argument_that_may_be_shifted_does_not_stay_text():
    class Tenants:
        def total(self, tenant: str, price: Decimal) -> Decimal:
            return price * 2

    class Single(Tenants):
        def total(self, *args, **kwargs):
            return super().total("a", *args, **kwargs)

    assert served(Single)(price="2") == 4
    pytest.raises(TypeError, served(Single), "2").match("price: .*name its parameters")


@pytest.mark.parametrize("hint", [socket.socket, "Unknown", dataclasses.make_dataclass("Row", [("a", "Unknown")])])
def test_it_adapts_a_method_whose_hints_cannot_be_used(hint):
    class Library:
        def total(self, source: hint) -> int: ...

    @pc.typed
    class Adapter(Library):
        def total(self, *args: Any) -> int:
            return len(args[0])

    assert served(Adapter)("abc") == 3


def test_a_decorator_that_hides_the_hints_is_reported_once(caplog):
    def without_wraps(method):
        return lambda *args, **kwargs: method(*args, **kwargs)

    @pc.typed
    class Hidden:
        @without_wraps
        def total(self, count: int) -> int:
            return count

    assert served(Hidden)(1) == 1
    [warning] = caplog.messages
    assert "Hidden.total are neither converted nor checked" in warning


def passing_on(method):
    return functools.wraps(method)(lambda *args, **kwargs: method(*args, **kwargs))


def hiding(method):
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        return method(*args, **kwargs)

    return wrapper


@dataclasses.dataclass
class Item:
    name: str


HIDERS = {
    "decorator": (hiding, "functools.wraps"),
    "two decorators": (lambda method: hiding(hiding(method)), "functools.wraps"),
    "below a good one": (lambda method: passing_on(hiding(method)), "functools.wraps"),
    "partialmethod": (functools.partialmethod, "def in place of partialmethod"),
}


def shop_with(decorate, argument, result):
    def total(self, price: argument) -> result:
        return price

    return type("Hidden", (), {"total": decorate(total)})


@pytest.mark.parametrize("hider", HIDERS)
@pytest.mark.parametrize("mode", [pc.typed, lambda cls: cls], ids=["typed", "plain"])
def test_a_hidden_hint_is_refused_only_if_its_values_would_change(remote, hider, mode):
    hide, advice = HIDERS[hider]
    hints = [(Decimal, int), (list[Item] | None, int), (int, datetime.date), (int, Iterator[Item])]
    for argument, result in hints:
        with pytest.raises(TypeError, match=rf"Hidden\.total: .*{advice}"):
            remote(mode(shop_with(hide, argument, result)))
    for hint in int, list[str], dict[str, float | None], PositiveInt, Any, socket.socket:
        assert remote(mode(shop_with(hide, hint, hint)))(1) == 1
    assert remote(pc.typed(False)(shop_with(hide, Decimal, Decimal)))(Decimal(1)) == "1"
    assert remote(mode(shop_with(passing_on, Decimal, Decimal)))(Decimal(1)) == Decimal(1)


@pytest.mark.parametrize("accessor", ["fget", "fset"])
def test_a_hidden_hint_of_a_property_is_refused_too(remote, accessor):
    def shop(decorate, hint):
        def price(self) -> hint: ...

        if accessor == "fset":

            def price(self, price: hint) -> None: ...

        members = {"price": property(**{accessor: decorate(price)}), "total": lambda self: 1}
        return pc.typed(type("Hidden", (), members))

    pytest.raises(TypeError, shop, hiding, Decimal).match(r"Hidden\.price: .*functools.wraps")
    assert remote(shop(hiding, int))() == remote(shop(passing_on, Decimal))() == 1


def test_a_hidden_hint_does_not_count_if_another_applies(remote):
    def parsing(method):
        def wrapper(self, text: str) -> str:
            return str(method(self, Decimal(text)))

        return wrapper

    def without_hints(method):
        return lambda *args, **kwargs: method(*args, **kwargs)

    class Inheriting(Shop):
        @without_hints
        def total(self, price: Decimal, count: int) -> Decimal:
            return price * count

    assert remote(shop_with(parsing, Decimal, Decimal))("2.5") == "2.5"
    assert remote(Inheriting)(Decimal("2.50"), 2) == 5


def test_it_takes_a_token_in_front():
    class Guarded(Shop):
        def total(self, *args):
            return super().total(*args[1:])

    pytest.raises(TypeError, served(Guarded), "token", "2", 3, 0).match("name its parameters")

    class Named(Shop):
        def total(self, token: str, price, count):
            return super().total(price, count)

    assert served(Named)("token", "2", 3) == "6"


@pytest.mark.parametrize("hints", [{"session": socket.socket}, {}])
def test_a_decorator_of_the_base_supplies_an_argument(hints):
    def original(self, session, rate: float, id: int, note: str | int = "") -> str:
        return repr([id, note])

    original.__annotations__.update(hints)

    @pc.typed
    class Bank:
        @functools.wraps(original)
        def total(self, *args):
            return original(self, None, *args)

    class Branch(Bank):
        def total(self, *args, **kwargs):
            return super().total(*args, **kwargs)

    pytest.raises(TypeError, served(Branch), 1.5, 7, "rent").match("name its parameters")


@pytest.mark.parametrize("decorate", [lambda method: method, functools.lru_cache])
def test_a_parameter_that_it_names_keeps_its_hint(decorate):
    @pc.typed
    class Till:
        @decorate
        def total(self, price: Decimal, currency: str) -> str:
            return f"{price * 3} {currency}"

    class InEuros(Till):
        def total(self, price, *args):
            return super().total(price, "EUR")

    total = served(InEuros)
    for more in (), ("1", "2"):
        assert total("2", *more) == "6 EUR"
        pytest.raises(TypeError, total, "free", *more).match("price")


class Ledger:
    def total(self, link: socket.socket, item: str, count: PositiveInt = 1) -> str:
        return item * count


def test_it_supplies_a_first_argument_that_cannot_be_sent(remote):
    @pc.typed
    class Connected(Ledger):
        def total(self, *args, **kwargs):
            return super().total(None, *args, **kwargs)

    total = remote(Connected)
    assert total(item="a", count=2) == total("a", count=2) == total("aa") == "aa"
    pytest.raises(pc.InvalidArgument, total, "a", count=-2)
    pytest.raises(pc.InvalidArgument, total, "a", 2).match("name its parameters")


def test_it_makes_a_first_argument_from_one_of_the_callers(remote):
    @pc.typed
    class Connecting(Ledger):
        def total(self, *args, **kwargs):
            return super().total(None, *args[1:], **kwargs)

    assert remote(Connecting)("host", "2") == "2"


class Adding(Shop):
    def total(self, price, notify=False, **kwargs):
        return super().total(price, **kwargs)


class Skipping(Shop):
    def total(self, price, fee=0, **kwargs):
        return super().total(price, fee=fee, **kwargs)


class Decorated(Shop):
    @passing_on
    def total(self, price, **kwargs):
        return super().total(price, **kwargs)


@pytest.mark.parametrize("cls", [Adding, Skipping, Decorated])
def test_keywords_get_the_hints_of_the_base(remote, cls):
    total = remote(cls)
    assert total(Decimal("2.50"), count="2") == 5
    pytest.raises(pc.InvalidArgument, total, Decimal(2), count=-3).match("count")


def test_an_own_parameter_does_not_take_the_hint_of_a_forwarded_one(remote):
    assert remote(Adding)(Decimal(2), False, count=3) == 6


def test_two_servers_report_an_override_once(remote, caplog):
    class Shared(Shop):
        def total(self, *args):
            return super().total(*args)

    assert remote(Shared)(2, 3) == remote(Shared)(2, 3) == 6
    assert caplog.text.count("Shared.total takes *args") == 1


def test_a_partialmethod_is_reported_once(remote, caplog):
    class Doubling(Shop):
        def _times(self, unit: Decimal, number: int, count: int, fee: Decimal) -> int:
            return number * count

        double = functools.partialmethod(_times, Decimal(1), count=2, fee=Decimal(0))

    remote(Doubling)
    assert caplog.text.count("Doubling.double are neither converted nor checked") == 1


def logged(base):
    class Stacked(base):
        def total(self, *args, **kwargs):
            return super().total(*args, **kwargs)

    return Stacked


class Further(Partly):
    def total(self, price, count, *args, verbose=False, **kwargs):
        return super().total(price, count, *args, **kwargs)


@pytest.mark.parametrize("base", [Partly, Twice, Further, logged(Partly)])
def test_stacked_overrides_inherit_the_hints(remote, base):
    total = remote(logged(base))
    assert total(Decimal("2.50"), "2") == total(price=Decimal("2.50"), count="2") == 5
    pytest.raises(pc.InvalidArgument, total, Decimal("2.50"), -1).match("count")
    pytest.raises(pc.InvalidArgument, total, 2, 1, fee=-1).match("fee")


def test_stacked_overrides_that_move_arguments_take_keywords(remote):
    @pc.typed
    class Till:
        def total(self, item: str, currency: str, count: int = 1) -> str:
            return f"{count} {item} in {currency}"

    class InEuros(Till):
        def total(self, item, *args, **kwargs):
            return super().total(item, "EUR", *args, **kwargs)

    total = remote(logged(InEuros))
    assert total("tea", count=2) == "2 tea in EUR"
    pytest.raises(pc.InvalidArgument, total, "tea", 2).match("name its parameters")
    pytest.raises(pc.InvalidArgument, total, None, 2).match("item")
    pytest.raises(pc.InvalidArgument, total, "tea", count="many").match("count")


def test_a_broken_constraint_is_no_sign_of_a_supplied_argument(remote):
    class Account:
        def total(self, link: socket.socket, count: PositiveInt, fee: int = 0) -> int:
            return count

    @pc.typed
    class Connecting(Account):
        def total(self, *args):
            return super().total(None, *args[1:])

    pytest.raises(pc.InvalidArgument, remote(Connecting), 8080, -5).match("count")


def test_a_stack_checks_what_its_lower_override_names(remote):
    @pc.typed
    class Till:
        def total(self, count: PositiveInt, user: int) -> int:
            return count

    class OfOneUser(Till):
        def total(self, count, *args):
            return super().total(count, *args, user=1)

    total = remote(logged(OfOneUser))
    assert total(5) == 5
    pytest.raises(pc.InvalidArgument, total, -5).match("count")
