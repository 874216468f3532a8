"""The plain default of a marker applies in calls that do not come over the network, too."""

import ast
import asyncio
import dataclasses
import functools
import inspect
import typing
import uuid
from decimal import Decimal

import fastapi
import prometheus_client
import pydantic
import pyro_cluster as pc
import pytest
from pydantic import Field
from pyro_cluster._server._expose import Interface


def with_session(method):
    @functools.wraps(method)
    def wrapper(self, *args, **kwargs):
        return method(self, "session", *args, **kwargs)

    return wrapper


class UntypedBase:
    def overridden(self, limit: int = Field(7, gt=0)) -> int:
        return limit


@pc.typed
class Limits(UntypedBase):
    def plain(self, limit: int = Field(7, gt=0), other: int = 1) -> int:
        return limit

    def keyword_only(self, *, limit: int = Field(7, gt=0)) -> int:
        return limit

    @staticmethod
    def static(limit: int = Field(7, gt=0)) -> int:
        return limit

    @classmethod
    def of_class(cls, limit: int = Field(7, gt=0)) -> int:
        return limit

    @with_session
    def decorated(self, session, limit: int = Field(7, gt=0)) -> int:
        return limit

    def overridden(self, limit: int = Field(1, gt=0)) -> int:
        return super().overridden()

    def helped(self, limit: int = Field(1, gt=0)) -> int:
        return self._helper()

    def _helper(self, limit: int = Field(7), /) -> int:
        return limit

    @pydantic.validate_call
    def validated(self, limit: int = Field(7, gt=0)) -> int:
        return limit

    async def awaited(self, limit: int = Field(7, gt=0)) -> int:
        return limit

    def through_self(self, method: str) -> int:
        return getattr(self, method)()

    def collect(self, plain: list[int] = Field([]), made: list[int] = Field(default_factory=list)) -> int:  # noqa: B008
        plain.append(1)
        made.append(1)
        return len(plain + made)

    def pay(self, session: str, amount: Decimal, note: str = Field("none")) -> str:
        return repr([amount, note])

    def refund(self, user: str, amount: Decimal, note: str = Field("none")) -> str:
        return repr([amount, note])


def capped(method):
    @functools.wraps(method)
    def wrapper(self, amount):
        return method(self, "joe", min(amount, 100))

    return wrapper


# A class decorator above @typed wraps methods whose markers have been replaced already.
Limits.pay = with_session(Limits.pay)
Limits.refund = capped(Limits.refund)

METHODS = ["plain", "keyword_only", "static", "of_class", "decorated", "overridden", "helped"]


@pytest.fixture(scope="module")
def proxy(shared_cluster):
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(uuid.uuid4().hex, Limits(), cluster=cluster, drain_timeout=0) as server,
    ):
        yield cluster.proxy(server.name, Limits)


@pytest.mark.parametrize("method", [*METHODS, "validated"])
def test_a_default_applies_in_every_call(proxy, method):
    assert getattr(Limits(), method)() == 7
    assert getattr(proxy, method)() == 7
    assert proxy.through_self(method) == 7


@pytest.mark.parametrize("method", METHODS)
def test_only_a_remote_call_is_validated(proxy, method):
    pytest.raises(pc.InvalidArgument, getattr(proxy, method), limit=0).match("greater than 0")
    assert getattr(Limits(), method)(limit=0) in (0, 7)


def test_an_async_method_stays_one():
    assert inspect.iscoroutinefunction(Limits.awaited)
    assert asyncio.run(Limits().awaited()) == 7


def test_each_remote_call_gets_defaults_of_its_own(proxy):
    Limits().collect(made=[])
    assert [proxy.collect(), proxy.collect()] == [2, 2]


def test_a_later_decorator_can_supply_an_argument(proxy):
    assert proxy.pay(Decimal(5)) == proxy.refund(5) == "[Decimal('5'), 'none']"


def test_a_framework_still_finds_the_marker():
    @pc.typed
    class Search:
        def find(self, limit: int = fastapi.Query(7, gt=0)) -> int:
            return limit

    assert Search().find() == 7
    app = fastapi.FastAPI()
    app.get("/")(Search().find)
    [parameter] = app.openapi()["paths"]["/"]["get"]["parameters"]
    assert parameter["schema"]["exclusiveMinimum"] == 0


def test_an_implementation_of_a_protocol_needs_no_server():
    @pc.typed
    @typing.runtime_checkable
    class API(typing.Protocol):
        def withdraw(self, force: bool = False) -> bool: ...

    def original(self, force: bool = Field(False)) -> bool:
        return force

    class Bank(API):
        withdraw = original

    class Unrelated:
        def withdraw(self): ...

    assert Bank().withdraw() is False
    assert Bank.withdraw is original
    assert isinstance(Unrelated(), API) and issubclass(Unrelated, API)


@pytest.mark.parametrize("decorate", [pc.typed, dataclasses.dataclass(slots=True)], ids=["twice", "copied"])
def test_the_hooks_for_subclasses_still_run(decorate):
    registered = []

    @pc.typed
    class Base:
        def __init_subclass__(cls, region=None):
            registered.append((cls.__name__, region))

        def ping(self): ...

    @decorate
    @pc.typed
    class Bank(Base): ...

    registered.clear()

    class Branch(Bank, region="north"):
        def withdraw(self, force: bool = Field(False)) -> bool:
            return force

    assert registered == [("Branch", "north")]
    assert Branch().withdraw() is False


def test_a_lazy_descriptor_in_the_class_body_is_asked_nothing():
    asked = []

    class Query:
        def __get__(self, instance, owner):
            return self

        def __getattr__(self, name):
            asked.append(name)
            return Query()

    @pc.typed
    class Bank:
        _accounts = Query()

        def withdraw(self, force: bool = Field(False)) -> bool:
            return force

    class Branch(Bank):
        _customers = Query()

    assert Branch().withdraw() is False
    assert "__wrapped__" not in asked


def filling_in(method):
    @functools.wraps(method)
    def wrapper(*args, **kwargs):
        call = inspect.signature(method).bind(*args, **kwargs)
        call.apply_defaults()
        return method(*call.args, **call.kwargs)

    return wrapper


def reading_the_marker(method):
    @functools.wraps(method)
    def wrapper(self, **kwargs):
        assert method.__kwdefaults__["force"].default is False
        return method(self, **kwargs)

    return wrapper


class Hiding:
    """A decorator that keeps its function where nobody could replace it."""

    def __init__(self, method):
        functools.update_wrapper(self, method)
        self._calls = [functools.partial(method)]

    def __get__(self, instance, owner):
        return self if instance is None else functools.partial(self, instance)

    def __call__(self, *args, **kwargs):
        return self._calls[0](*args, **kwargs)


timed = prometheus_client.Summary("seconds", "Duration.", registry=None).time()


def call_as_server(obj, method):
    _, run = Interface.of(type(obj)).operation(method, (), {})
    return run(obj)


@pytest.mark.parametrize(
    "decorate", [lambda method: method, filling_in, reading_the_marker, Hiding, timed, functools.lru_cache(maxsize=0)]
)
def test_a_default_is_fresh_behind_any_decorator(decorate):
    empty, new = Field([]), Field(default_factory=list)

    @pc.typed
    class Bank:
        @decorate
        def pay(self, plain: list[int] = empty, made: list[int] = new, *, force: bool = Field(False)):
            plain.append(1)
            made.append(2)
            return [plain, made, force]

    results = [Bank().pay(), call_as_server(Bank(), "pay"), Bank().pay(), call_as_server(Bank(), "pay")]
    assert results == [[[1], [2], False]] * 4


@pytest.mark.parametrize("decorate", [filling_in, Hiding, timed])
def test_a_required_argument_stays_required_behind_a_decorator(decorate):
    @pc.typed
    class Bank:
        @decorate
        def pay(self, amount: int = Field(gt=0)) -> None: ...

    pytest.raises(TypeError, call_as_server, Bank(), "pay").match("amount: a value is required")


def test_a_method_looks_as_it_was_written():
    class Catalog:
        def search(self, word: str, /, limit: int = Field(10), *more, exact: bool = Field(False), **options):
            """Find a word."""
            return word, limit, more, exact, options, __class__

        search_tea = functools.partialmethod(search, "tea")

    def views():
        method = Catalog().search
        readers = inspect.signature, inspect.getfullargspec, inspect.getsource, inspect.getdoc, typing.get_type_hints
        cached = inspect.signature(functools.lru_cache(method))
        return [read(method) for read in readers], cached, method.__defaults__, method.__kwdefaults__, {**vars(method)}

    before = views()
    pc.typed(Catalog)
    assert views() == before
    assert Catalog().search_tea() == ("tea", 10, (), False, {}, Catalog)
    assert Catalog().search("a", 1, 2, word="b") == ("a", 1, (2,), False, {"word": "b"}, Catalog)


def test_generators_keep_their_kind_and_their_protocol():
    seen = []

    @pc.typed
    class Feed:
        def items(self, first: int = Field(7)):
            return (yield first)

        async def async_items(self, first: int = Field(7)):
            try:
                yield (yield first)
            except KeyError:
                yield "caught"
            finally:
                seen.append("closed")

    async def read():
        items = Feed().async_items()
        seen.extend([await anext(items), await items.asend(8), await items.athrow(KeyError())])
        await items.aclose()
        assert seen == [7, 8, "caught", "closed"]
        return [item async for item in Feed().async_items()]

    assert inspect.isgeneratorfunction(Feed.items) and inspect.isasyncgenfunction(Feed.async_items)
    items = Feed().items()
    assert next(items) == 7
    assert pytest.raises(StopIteration, items.send, 8).value.value == 8
    assert asyncio.run(read()) == [7, None]


def test_an_unfinished_async_generator_with_a_closure_ends_quietly(caplog):
    items = []

    @pc.typed
    class Feed:
        async def read(self, first: int = Field(7)):
            try:
                yield first
            finally:
                await asyncio.sleep(0)
                items.append("closed")

    unfinished = Feed().read()

    async def begin():
        return await anext(unfinished)

    assert (asyncio.run(begin()), items, caplog.messages) == (7, ["closed"], [])


def test_a_marker_leaves_no_line_numbers_in_other_syntax_trees():
    @pc.typed
    class Till:
        def pay(self, force: bool = Field(False)) -> None: ...

    assert not hasattr(ast.parse("name", mode="eval").body.ctx, "lineno")
