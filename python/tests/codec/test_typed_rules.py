"""What follows from the rules of typed calls, where pydantic is no oracle: errors, warnings, streams and versions."""

import contextlib
import dataclasses
import datetime as dt
import enum
import functools
import http.client
import ipaddress
import json
import pickle
import sys
import threading
import typing
import uuid
import zoneinfo
from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Annotated, Any, Literal

import msgspec
import pydantic
import Pyro5.api
import pyro_cluster as pc
import pytest
import typed_service
from pydantic import AfterValidator, BaseModel, Field, PlainSerializer, SecretStr, create_model
from Pyro5.callcontext import current_context
from pyro_cluster._codec._hints import Hint
from pyro_cluster._codec._shapes._shape import Role
from pyro_cluster._codec._values import SERPENT
from typed_service import TIMEOUT


@pytest.fixture(scope="module")
def service(shared_cluster):
    with typed_service.serving(shared_cluster) as service:
        yield service


@pytest.fixture
def serve(shared_cluster):
    """Return a function that serves an object, and returns a typed proxy with the server."""
    with contextlib.ExitStack() as stack:

        def serve(obj, client_interceptors=(), **options):
            cluster = pc.connect(shared_cluster.address, timeout=TIMEOUT, interceptors=client_interceptors)
            server = pc.Server(f"http.{uuid.uuid4()}", obj, cluster=stack.enter_context(cluster), **options)
            assert stack.enter_context(server).ready.wait(TIMEOUT)
            return cluster.proxy(server.name, type(obj)), server

        yield serve


# Hints


def test_without_pydantic_the_refusal_advises_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    pytest.raises(TypeError, Hint, uuid.UUID | str, "key").match(r"install pyro-cluster\[pydantic\]")


@dataclasses.dataclass
class Report:
    average: float
    total: int
    exists: bool


def test_the_numbers_of_a_database_need_no_pydantic(monkeypatch):
    monkeypatch.setitem(sys.modules, "pydantic", None)
    hint = Hint(list[Report], "result")
    data = hint.dump([Report(Decimal("1.5"), Decimal(3), 1)], SERPENT, Role.RESULT)
    assert data == [{"average": 1.5, "total": 3, "exists": 1}]
    assert repr(hint.read(data, "", Role.RESULT)) == repr([Report(1.5, 3, True)])
    pytest.raises(TypeError, hint.dump, [Report(1, Decimal("0.5"), 1)], SERPENT, Role.RESULT).match(
        "total: .* got `Decimal`"
    )


@pytest.mark.parametrize(("hint", "value"), [(int, "5"), (bool, 1), (float, Decimal(1))])
def test_an_argument_is_as_strict_as_ever(service, hint, value):
    pytest.raises(pc.InvalidArgument, service.argument, hint, value)


# Lazy results


class Query:
    """Like a query of SQLAlchemy or Django, it is no iterator itself."""

    def __iter__(self):
        return iter(["a", "b"])


async def letters():
    for letter in "ab":
        yield letter


LAZY = [Query, letters, lambda: map(str, "ab")]


@pytest.mark.parametrize("make", LAZY)
@pytest.mark.parametrize(
    ("hint", "want"),
    [
        (list[str] | None, ["a", "b"]),
        (set[str], {"a", "b"}),
        (Iterable[str] | None, ["a", "b"]),
        (tuple[str, ...], ("a", "b")),
        (tuple[str, str], ("a", "b")),
    ],
)
def test_a_lazy_result_is_collected(service, hint, want, make):
    assert service.result(hint, make()) == want


@pytest.mark.parametrize("make", LAZY)
def test_a_lazy_result_is_no_dict(service, make):
    pytest.raises(pc.PyroError, service.result, dict[str, str], make()).match("ran, but cannot return its result")


@pytest.mark.parametrize("hint", [Any, Iterable[str], str])
def test_with_other_hints_a_lazy_result_streams(service, hint):
    items = service.result(hint, map(str, "ab"))
    assert isinstance(items, Iterator)
    assert list(items) == ["a", "b"]


def test_a_lazy_field_is_collected_once_for_all_alternatives(service):
    hint = dict[str, list[Report] | list[str]]
    assert service.result(hint, {"a": map(str, "ab")}) == {"a": ["a", "b"]}


def test_an_iterable_alternative_of_a_union_is_not_collected(service):
    network = ipaddress.IPv4Network("127.0.0.0/30")
    assert service.result(list[int] | ipaddress.IPv4Network, network) == network


@pc.typed
class Lists:
    async def awaited(self) -> list[str]:
        return letters()

    def failing(self) -> list[str]:
        yield "a"
        raise KeyError("b")


def test_collecting_is_a_part_of_the_method(serve):
    lists, _ = serve(Lists())
    assert lists.awaited() == ["a", "b"]
    pytest.raises(KeyError, lists.failing)


def passing_on(method):
    @functools.wraps(method)
    def wrapper(self):
        return method(self)

    return wrapper


@pc.typed
class Exports:
    def plain(self) -> dict[str, Decimal]:
        yield {"tea": Decimal("2.50")}

    async def awaited(self) -> dict[str, Decimal] | None:
        yield {"tea": Decimal("2.50")}

    decorated = passing_on(plain)
    attribute = property(plain)


def test_a_generator_function_that_is_hinted_as_a_dict_streams(serve):
    exports, _ = serve(Exports())
    for rows in exports.plain(), exports.awaited(), exports.decorated(), exports.attribute:
        assert isinstance(rows, Iterator)
        assert list(rows) == [{"tea": Decimal("2.50")}]


# Markers as defaults


def with_session(method):
    @functools.wraps(method)
    def wrapper(self, *args, **kwargs):
        return method(self, object(), *args, **kwargs)

    return wrapper


class Logged:
    """The server cannot look into a decorator that is a class."""

    def __init__(self, function):
        functools.update_wrapper(self, function)

    def __get__(self, instance, owner):
        return Logged(self.__wrapped__.__get__(instance, owner))

    def __call__(self, *args, **kwargs):
        return self.__wrapped__(*args, **kwargs)


@dataclasses.dataclass
class Paging:
    limit: int = Field(20, le=100)


@pc.typed
class Search:
    def plain(self, limit: int = Field(20, le=100), /) -> int:
        return limit

    @with_session
    def supplied(self, session, limit: int = Field(20, le=100)) -> int:
        return limit

    @Logged
    def logged(self, limit: int = Field(20, le=100)) -> int:
        return limit

    @pydantic.validate_call
    def validated(self, limit: int = Field(20, le=100, alias="max")) -> int:
        return limit

    def paged(self, paging: Paging) -> int:
        return paging.limit

    def foreign(self, limit: int = msgspec.field(default=20)) -> int:
        return limit

    @Logged
    def by_zone(self, zone: zoneinfo.ZoneInfo, note: str = "") -> str:
        return zone.key

    @with_session
    def by_key(self, session, key: uuid.UUID | dt.date, count: int = 0) -> str:
        return repr(key)


def test_a_field_as_a_default_applies_under_decorators(serve):
    search, _ = serve(Search())
    for method in search.plain, search.supplied, search.logged:
        assert (method(), method(5)) == (20, 5)
        pytest.raises(pc.InvalidArgument, method, 101).match("limit")
        pytest.raises(pc.InvalidArgument, method, "5")
    assert (search.validated(), search.validated(max=5), search.paged(Paging())) == (20, 5, 20)


def test_the_marker_of_another_library_never_reaches_the_method(serve):
    search, _ = serve(Search())
    assert search.foreign(5) == 5
    pytest.raises(pc.InvalidArgument, search.foreign).match("limit: a value is required")


def test_a_hint_of_pydantic_gets_its_argument_under_a_decorator(serve):
    search, _ = serve(Search())
    assert search.by_key(dt.date.min) == repr(dt.date.min)
    assert search.by_zone(zoneinfo.ZoneInfo("UTC")) == "UTC"


# Refused arguments


class Color(enum.Enum):
    RED = "red"


class Cat(BaseModel):
    kind: Literal["cat"]
    lives: int


class Dog(BaseModel):
    kind: Literal["dog"]


@dataclasses.dataclass
class Host:
    name: str
    address: ipaddress.IPv4Address
    color: Color
    ports: dict[str, tuple[int, Literal["tcp"]]]


@pc.typed
class Forms:
    def __init__(self):
        self.other = None

    def submit(self, hosts: list[Host], pets: list[Annotated[Cat | Dog, Field(discriminator="kind")]] = ()) -> None: ...

    def pass_on(self) -> None:
        self.other().submit([1])


@pytest.mark.parametrize("replicated", [False, True])
def test_a_refusal_lists_every_fault_without_its_value(serve, replicated):
    forms, _ = serve(Forms(), replicated=replicated)
    host = {"address": "s3cret", "color": "s3cret", "ports": {"web": ["s3cret", "s3cret"]}}
    with pytest.raises(pc.InvalidArgument, match=r"submit\(\) argument hosts\[0\]: .* field `name`") as raised:
        forms.submit([host, "s3cret"], pets=[{"kind": "s3cret"}, {"kind": "cat", "lives": "s3cret"}])
    errors = pickle.loads(pickle.dumps(raised.value)).errors
    assert [error["path"] for error in errors] == [
        *("hosts[0]", "hosts[0].address", "hosts[0].color", "hosts[0].ports['web'][0]", "hosts[0].ports['web'][1]"),
        *("hosts[1]", "pets[0]", "pets[1].cat.lives"),
    ]
    assert all(error["reason"] and "s3cret" not in error["reason"] for error in errors)


def test_the_faults_are_limited(service):
    assert len(pytest.raises(pc.InvalidArgument, service.argument, list[int], ["a"] * 5000).value.errors) == 1000


def test_the_sender_refuses_with_the_same_error(service):
    [error] = pytest.raises(pc.InvalidArgument, service.argument, list[int], [object()]).value.errors
    assert error["path"] == "value[0]"


def test_a_refusal_is_plain_for_stock_callers_and_from_a_nested_call(serve):
    inner, server = serve(Forms())
    with Pyro5.api.Proxy(server.uri) as stock:
        assert pytest.raises(TypeError, stock.submit, [1]).type is TypeError

    forms = Forms()
    outer, _ = serve(forms)
    for forms.other in lambda: inner, lambda: Pyro5.api.Proxy(server.uri):
        assert pytest.raises(TypeError, outer.pass_on).type is TypeError


def test_a_refusal_that_a_stock_server_passes_on_stays_plain(serve, cluster):
    _, server = serve(Forms())

    @Pyro5.api.expose
    class Facade:
        def pass_on(self):
            with Pyro5.api.Proxy(server.uri) as forms:
                forms.submit([1])

    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        uri = daemon.register(Facade())
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        try:
            assert pytest.raises(TypeError, cluster.proxy(uri).pass_on).type is TypeError
        finally:
            daemon.shutdown()


# Changed values

Hidden = Annotated[str, PlainSerializer(lambda text: "***" if text.startswith("s") else text)]


class Signup(BaseModel):
    password: Hidden = ""
    answers: list[Hidden] = []


@pc.typed
class Signups:
    def __init__(self):
        self.count = 0

    def sign_up(self, form: Signup) -> None:
        self.count += 1

    def get(self) -> Signup:
        return Signup(password="s3cret")


def test_every_changed_value_raises(serve, cluster):
    proxy, _ = serve(served := Signups())
    for _ in range(12):
        proxy.sign_up(Signup())
    with pytest.raises(pc.InvalidArgument, match=r"sign_up\(\) argument form\.password: it would arrive") as raised:
        proxy.sign_up(Signup(password="s3cret", answers=["a", "s3cret"]))
    assert [error["path"] for error in raised.value.errors] == ["form.password", "form.answers[1]"]
    assert "s3cret" not in repr((raised.value, raised.value.errors))
    assert served.count == 12
    pytest.raises(pc.PyroError, proxy.get).match(r"get ran, but cannot return its result\.password")
    pytest.raises(pc.InvalidArgument, cluster.publish, "signups", Signup(password="s"), type=Signup)


def test_a_value_that_cannot_be_read_back_is_sent(caplog):
    def needs_the_server(name):
        raise ConnectionError(name)

    model = create_model("User", name=(Annotated[str, AfterValidator(needs_the_server)], ...))
    assert Hint(model, "user").dump(model.model_construct(name="ann"), SERPENT) == {"name": "ann"}
    assert not caplog.messages


def test_a_default_that_gets_its_type_is_no_change(service):
    order = create_model("Order", discount=(Annotated[Decimal, AfterValidator(abs)], "1"))
    assert service.argument(order, order()).discount == service.result(order, order()).discount == 1


def test_reading_back_leaves_the_data_alone():
    class Greedy(BaseModel):
        name: str = ""

        @pydantic.model_validator(mode="before")
        @classmethod
        def take(cls, data):
            return {"name": data.pop("name")}

    assert Hint(Greedy, "value").dump(Greedy(name="ann"), SERPENT) == {"name": "ann"}


# The gateway


class Card(BaseModel):
    number: Annotated[str, PlainSerializer(lambda number: number[-4:], when_used="json")] = "11112222"
    pin: SecretStr = SecretStr("1234")
    valid: dt.timedelta = dt.timedelta(seconds=90)
    chip: bytes = b"ab"
    limits: dict[int, Decimal] = {1: Decimal("1.10")}


class Scan(BaseModel):
    pin: SecretStr = SecretStr("1234")
    image: bytes = b"\xff"


class CardOut(typing.NamedTuple):
    number: str


@pc.typed
class Cards:
    def get(self) -> Card:
        return Card()

    def scan(self) -> Scan:
        return Scan()

    def cut(self) -> CardOut:
        return Card()

    @property
    def pin(self) -> SecretStr:
        return SecretStr("1234")

    def pins(self) -> Iterator[SecretStr]:
        yield SecretStr("1234")


def by_http(local_cluster, server, member):
    host, port = local_cluster.addresses[0].split(":")
    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=TIMEOUT)) as connection:
        connection.request("GET", f"/pyro/{server.name}/{member}")
        return json.load(connection.getresponse())


@pytest.mark.parametrize("replicated", [False, True])
def test_the_gateway_masks_and_keeps_every_other_form(serve, shared_cluster, replicated):
    cards, server = serve(Cards(), replicated=replicated)
    ask, stars = functools.partial(by_http, shared_cluster, server), "**********"
    chip, image = ({"data": data, "encoding": "base64"} for data in ("YWI=", "/w=="))
    assert ask("get") == {"number": "2222", "pin": stars, "valid": 90, "chip": chip, "limits": {"1": "1.10"}}
    assert ask("scan") == {"pin": stars, "image": image}
    assert (ask("cut"), ask("pin")) == (["2222"], stars)
    assert replicated or ask("pins") == [stars]
    assert cards.get() == Card()


def test_a_stock_proxy_that_sends_the_mark_on_gets_no_mask(serve, monkeypatch):
    _, server = serve(Cards())
    monkeypatch.setattr(current_context, "annotations", {"PCGW": b"get"})
    with Pyro5.api.Proxy(server.uri) as stock:
        assert stock.get()["pin"] == "1234"


# Versions and annotations

OldOrder = create_model("Order", item=(str, ...), __config__={"extra": "forbid"})
NewOrder = create_model("Order", note=(str | None, None), tags=(list[str], []), __base__=OldOrder)


@pytest.mark.parametrize("given", [{}, {"note": None, "tags": []}])
def test_a_field_is_added_to_a_model_that_forbids_extra_ones(service, given):
    old, new = [OldOrder(item="tea")], [NewOrder(item="tea", **given)]
    assert service.argument(list[OldOrder], new, client_hint=list[NewOrder]) == old
    assert service.result(list[NewOrder], new, client_hint=list[OldOrder]) == old
    assert service.argument(list[NewOrder], new)[0].model_fields_set == {"item", *given}


@pytest.mark.parametrize("order", [NewOrder(item="tea", note="hot"), {"item": "tea", "note": None}])
def test_such_a_model_refuses_a_field_that_is_used_or_mistyped(service, order):
    pytest.raises(pc.InvalidArgument, service.argument, OldOrder, order, client_hint=NewOrder).match("note: Extra")


@pc.typed
class Orders:
    def given(self, order: NewOrder) -> list[str]:
        return sorted(order.model_fields_set)


@contextlib.contextmanager
def clearing(call):
    call.annotations.clear()
    current_context.annotations.clear()
    yield


@pytest.mark.parametrize("end", ["interceptors", "client_interceptors"])
def test_unset_fields_survive_an_interceptor_that_clears_the_annotations(serve, end):
    orders, _ = serve(Orders(), **{end: [clearing]})
    assert orders.given(NewOrder(item="tea")) == ["item"]
