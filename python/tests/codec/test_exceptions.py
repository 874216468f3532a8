"""A method's exception arrives as itself, with the server's frames."""

import base64
import collections
import contextlib
import dataclasses
import http.client
import io
import json
import pathlib
import pickle
import traceback
import types
import urllib.error
import urllib.parse
import uuid
from decimal import Decimal

import pydantic
import Pyro5.api
import pyro_cluster as pc
import pytest


class Request:
    def __init__(self):
        self.headers = {"Authorization": "the server's key"}

    def __repr__(self):
        return f"Request({self.headers})"


@dataclasses.dataclass
class Line:
    sku: str


class User(pydantic.BaseModel):
    name: str
    password_hash: str = pydantic.Field(default="", exclude=True)
    token: pydantic.SecretStr = pydantic.SecretStr("the token")
    home: pydantic.HttpUrl = pydantic.HttpUrl("http://localhost/")


@dataclasses.dataclass
class Order:
    buyer: User


class Refusal(ConnectionError):
    def __str__(self):
        return self.args[0]


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    code: int


class Overdrawn(Exception):
    def __init__(self, missing):
        self.missing = missing

    def __str__(self):
        return f"{self.missing:.2f} are missing"


class Invalid(Exception):
    """Like Django's ValidationError, it has itself in an attribute."""

    def __init__(self, message):
        self.errors = [self]
        self.text = message

    def __str__(self):
        return ", ".join(each.text for each in self.errors)


class Failing:
    class Refused(KeyError):
        pass

    def nested(self):
        raise self.Refused("no")

    def local(self):
        class Hidden(self.Refused):
            pass

        raise Hidden("no")

    def validate(self):
        pydantic.TypeAdapter(int).validate_python("x")

    def decode(self):
        b"\xff".decode()

    def holding(self, grouped=False):
        error = ValueError("no")
        error.code, error.handle = 7, object()
        raise ExceptionGroup("one", [error]) if grouped else error

    def overdraw(self):
        raise Overdrawn(Decimal("1.5"))

    def refuse(self):
        raise Invalid("is taken")

    def open(self):
        pathlib.Path("no such file").read_text()

    def misspell(self):
        raise ValueError("no file \udc80")

    def items(self):
        yield 1
        raise Frozen(7)

    def fetch(self):
        with urllib.error.HTTPError("http://localhost/", 404, "Not Found", None, io.BytesIO()) as error:
            raise error

    def request(self, built_in=False):
        cause = ValueError("nested")
        cause.request = Request()
        error = ConnectionError("refused") if built_in else Refusal("refused", Request())
        error.request, error.history, error.reason = Request(), [{"first": Request()}], cause
        error.status, error.line = 502, Line("tea")
        raise error

    def decline(self):
        user = User(name="ann", password_hash="the hash")
        error = self.Refused("declined", user)
        error.user, error.orders = user, [Order(user)]
        raise error

    def group(self):
        raise ExceptionGroup("two", [ValueError(1), ExceptionGroup("one", [self.Refused(2)])])


@pytest.fixture(scope="module", params=[False, True], ids=["group", "replicated"])
def server(request, shared_cluster):
    with pc.Server(str(uuid.uuid4()), Failing(), cluster=shared_cluster.address, replicated=request.param) as server:
        assert server.ready.wait(60)
        yield server


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal"])
def test_classes(cluster, server, serializer):
    proxy = cluster.proxy(server.name, serializer=serializer)
    assert pytest.raises(Failing.Refused, proxy.nested).type is Failing.Refused
    unknown = pickle.loads(pickle.dumps(pytest.raises(pc.RemoteError, proxy.local).value))
    assert isinstance(unknown, Failing.Refused) and str(unknown) == "test_exceptions.Hidden: no"
    pytest.raises(ValueError, proxy.validate).match("valid integer")
    assert pytest.raises(UnicodeDecodeError, proxy.decode).value.object == b"\xff"
    first, second = pytest.raises(ExceptionGroup, proxy.group).value.exceptions
    assert repr((first, *second.exceptions)) == "(ValueError(1), Refused(2))"


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal", "json"])
def test_an_attribute_that_cannot_be_sent_is_left_out(cluster, server, serializer):
    proxy = cluster.proxy(server.name, serializer=serializer)
    errors = [pytest.raises(ValueError, proxy.holding).value]
    errors += pytest.raises(ExceptionGroup, proxy.holding, True).value.exceptions
    for error in errors:
        assert (error.args, error.code, hasattr(error, "handle")) == (("no",), 7, False)


@pytest.mark.parametrize(
    ("method", "cls", "message"),
    [
        ("overdraw", Overdrawn, "1.50 are missing"),
        ("refuse", Invalid, "is taken"),
        ("fetch", urllib.error.HTTPError, "HTTP Error 404: Not Found"),
        ("open", FileNotFoundError, "[Errno 2] No such file or directory: 'no such file'"),
    ],
)
def test_an_exception_prints_the_servers_message(cluster, server, method, cls, message):
    error = pytest.raises(cls, getattr(cluster.proxy(server.name), method)).value
    assert str(error) == str(pickle.loads(pickle.dumps(error))) == message
    assert f"{cls.__name__}: {message}" in "".join(traceback.format_exception_only(error))


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "json"])
def test_foreign_objects_stay_at_the_server(cluster, server, serializer):
    error = pytest.raises(ConnectionError, cluster.proxy(server.name, serializer=serializer).request).value
    assert "the server's key" not in repr((error.args, vars(error)))
    assert (error.args[0], error.status, error.line["sku"]) == ("refused", 502, "tea")


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal", "json"])
def test_a_model_travels_by_its_fields(cluster, server, serializer):
    error = pytest.raises(Failing.Refused, cluster.proxy(server.name, serializer=serializer).decline).value
    ann = {"name": "ann", "token": "**********", "home": "http://localhost/"}
    assert (error.args, error.user, error.orders) == (("declined", ann), ann, [{"buyer": ann}])


@pytest.mark.parametrize("serializer", ["json", "msgpack"])
def test_a_message_that_the_serializer_refuses_fails_only_its_call(cluster, server, serializer, caplog):
    caplog.set_level("ERROR", "pyro_cluster.serve")  # pytest-xdist cannot pass on a log with a lone surrogate
    with pytest.raises(pc.PyroError, match=r"ValueError.*no file \\udc80"):
        cluster.proxy(server.name, serializer=serializer).misspell()


def test_a_generator_raises_a_frozen_exception(shared_cluster):
    with (
        pc.Server(str(uuid.uuid4()), Failing(), cluster=shared_cluster.address) as server,
        pc.connect(shared_cluster.address, timeout=60) as cluster,
    ):
        assert pytest.raises(Frozen, list, cluster.proxy(server.name).items()).value.code == 7


def test_a_batch_leaves_out_such_an_attribute_too(shared_cluster):
    with (
        pc.Server(str(uuid.uuid4()), Failing(), cluster=shared_cluster.address) as server,
        Pyro5.api.Proxy(server.uri) as proxy,
    ):
        batch = Pyro5.api.BatchProxy(proxy)
        batch.holding()
        assert pytest.raises(ValueError, next, batch()).value.args == ("no",)
        batch.request(True)
        assert "the server's key" not in repr(vars(pytest.raises(ConnectionError, next, batch()).value))


def test_traceback_has_the_server(cluster, server):
    text = "".join(traceback.format_exception(pytest.raises(KeyError, cluster.proxy(server.name).nested).value))
    assert f"on the server {server.uri.partition('@')[2]}" in text
    assert 'raise self.Refused("no")' in text


PLANS = {"free": 0, "pro": 9}


class Session(collections.UserDict):
    def __init__(self):
        super().__init__()
        self.request = Request()


@pc.typed
class Plans:
    def leak(self, kind: int) -> None:
        error = LookupError("no such plan")
        error.context = [Session(), collections.ChainMap({"a": 1}, {"a": Request()})][kind]
        raise error

    def choose(self, kind: int) -> None:
        error = LookupError("no such plan")
        error.valid = [PLANS.keys(), range(2), types.MappingProxyType(PLANS)][kind]
        raise error

    def wrap(self) -> None:
        raise RuntimeError(ValueError("no number"))


@pytest.fixture
def plans(shared_cluster):
    with (
        pc.Server(str(uuid.uuid4()), Plans(), cluster=shared_cluster.address) as server,
        pc.connect(shared_cluster.address, timeout=60) as cluster,
    ):
        yield cluster.proxy(server.name, Plans)


def test_containers_of_the_standard_library_are_no_foreign_objects(plans):
    arrived = [list(pytest.raises(LookupError, plans.choose, kind).value.valid) for kind in range(3)]
    assert arrived == [["free", "pro"], [0, 1], ["free", "pro"]]


def test_a_container_may_hide_a_foreign_object(plans):
    for kind in range(2):
        assert "Authorization" not in repr(vars(pytest.raises(LookupError, plans.leak, kind).value))


def test_an_exception_that_wraps_another_prints_its_message(plans):
    assert str(pytest.raises(RuntimeError, plans.wrap).value) == "no number"


SETTINGS = "password = hunter2  # café au lait"
READERS = {
    "decode": lambda: SETTINGS.encode("latin-1").decode(),
    "encode": lambda: SETTINGS.encode("ascii"),
    "encode several": lambda: f"{SETTINGS}éé".replace("café", "").encode("ascii"),
    "parse": lambda: compile(f"{SETTINGS[:18]} ?", "settings.py", "exec"),
    "indent": lambda: compile(f" {SETTINGS}", "settings.py", "exec"),
}


class Reader:
    def read(self, how: str) -> None:
        READERS[how]()

    def wrap(self, how: str, place: str) -> None:
        try:
            READERS[how]()
        except (UnicodeError, SyntaxError) as error:
            wrapped = {"argument": RuntimeError(error), "group": ExceptionGroup("one", [error])}
            outer = wrapped.get(place, RuntimeError("unreadable"))
            outer.reasons = [error]
            raise outer from error

    def lazy(self, how: str) -> Line:
        return type("Row", (), {"sku": property(lambda row: READERS[how]())})()


@pytest.fixture(scope="module")
def reader(shared_cluster):
    with pc.Server(f"http.{uuid.uuid4()}", Reader(), cluster=shared_cluster.address) as server:
        assert server.ready.wait(60)
        yield server


def shows_the_input(value):
    encoded = base64.b64encode(SETTINGS.encode()[:18]).decode()
    text = repr((value.args, vars(value)) if isinstance(value, Exception) else value)
    return "hunter2" in text or encoded in text


@pytest.mark.parametrize("how", READERS)
@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "marshal", "json"])
def test_a_built_in_exception_arrives_without_its_input(shared_cluster, reader, how, serializer):
    local = pytest.raises((UnicodeError, SyntaxError), READERS[how])
    with pc.connect(shared_cluster.address, timeout=60) as cluster, Pyro5.api.Proxy(reader.uri) as stock:
        proxy, stock._pyroSerializer = cluster.proxy(reader.name, serializer=serializer), serializer
        for caller in proxy, stock:
            error = pytest.raises((UnicodeError, SyntaxError), caller.read, how).value
            assert not shows_the_input(error)
            lacks_bytes = (serializer, how) == ("json", "decode")
            assert isinstance(error, UnicodeError if lacks_bytes else local.type) and str(error) == str(local.value)
        for place in "argument", "group", "cause":
            assert not shows_the_input(pytest.raises((RuntimeError, ExceptionGroup), proxy.wrap, how, place).value)
        assert not shows_the_input(pytest.raises(pc.PyroError, proxy.lazy, how).value)


@pytest.mark.parametrize("how", READERS)
def test_the_gateway_shows_such_an_exception_without_its_input(shared_cluster, reader, how):
    local = pytest.raises((UnicodeError, SyntaxError), READERS[how])
    host, port = shared_cluster.addresses[0].split(":")
    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=60)) as gateway:
        gateway.request("GET", f"/pyro/{reader.name}/read?how={urllib.parse.quote(how)}")
        body = json.load(gateway.getresponse())
    assert not shows_the_input(body)
    assert body["__class__"] == f"builtins.{'UnicodeError' if how == 'decode' else local.type.__name__}"
    assert (getattr(local.value, "reason", None) or local.value.msg) in str(body["args"])
