"""A caller gets what the method has handed over, whatever happens to that value afterwards."""

import asyncio
import contextlib

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from lone_server import lone_server
from Pyro5.api import current_context
from pyro_cluster._server._capacity import Capacity


class Line:
    """Hands over its own data, which ``spoil`` changes as the next call would."""

    def __init__(self):
        self.names, self.annotations = [], {"NAME": bytearray()}

    def spoil(self):
        self.names[:] = ["spoiled"]
        self.annotations["NAME"][:] = b"spoiled"

    def join(self, name, fails=False):
        self.names[:] = [name]
        self.annotations["NAME"][:] = name.encode()
        current_context.response_annotations = self.annotations
        if fails:
            error = ValueError(self.names)
            error.names = self.names
            raise error
        return self.names

    async def join_async(self, name, fails=False):
        asyncio.get_running_loop().call_soon(self.spoil)
        return self.join(name, fails)

    @property
    def first(self):
        return self.join("ann")

    async def follow(self):
        yield await self.join_async("ann")
        yield await self.join_async("bob")
        await self.join_async("cat", fails=True)

    async def unsendable(self):
        asyncio.get_running_loop().call_soon(self.spoil)
        self.names[:] = [object()]
        return self.names

    async def nothing(self):
        pass

    async def unknown_users(self):
        yield 1
        raise pc.NamingError("no such user")

    def keywords(self, **keywords):
        return keywords


@pc.typed
class TypedLine(Line):
    pass


@pytest.fixture(params=[Line, TypedLine])
def line(request, monkeypatch):
    line, release = request.param(), Capacity.release
    monkeypatch.setattr(Capacity, "release", lambda *args: line.spoil() or release(*args))
    return line


@pytest.fixture(params=[[], [contextlib.nullcontext]], ids=["bare", "intercepted"])
def uri(request, line):
    with lone_server(line, max_concurrency=1, interceptors=request.param) as daemon:
        yield daemon.uri


@pytest.fixture(params=["stock", "package"])
def dial(request, shared_cluster):
    with contextlib.ExitStack() as stack:
        if request.param == "stock":
            yield lambda uri: stack.enter_context(Pyro5.api.Proxy(uri))
        else:
            yield stack.enter_context(pc.connect(shared_cluster.address, timeout=60)).proxy
    current_context.response_annotations = {}


@pytest.mark.parametrize("method", ["join", "join_async"])
def test_results_annotations_and_exceptions(uri, dial, method):
    join = getattr(dial(uri), method)
    for name in "ann", "bob":  # The first call of a connection takes the slow path.
        assert join(name) == [name]
        assert current_context.response_annotations["NAME"] == name.encode()
        with pytest.raises(ValueError) as caught:
            join(name, True)
        assert caught.value.args[0] == caught.value.names == [name]


def test_a_property(uri):
    with Pyro5.api.Proxy(uri) as proxy:
        assert proxy.first == ["ann"]


def test_the_items_of_a_stream(uri, dial):
    proxy = dial(uri)
    with contextlib.closing(proxy.follow()) as items:
        for name in "ann", "bob":
            assert next(items) == [name]
            if isinstance(proxy, Pyro5.api.Proxy):  # The package does not show the annotations of items.
                assert current_context.response_annotations["NAME"] == name.encode()
        with pytest.raises(ValueError, match="cat"):
            next(items)


@pytest.mark.parametrize("serializer", ["serpent", "json", "msgpack", "marshal"])
def test_the_results_of_a_batch(uri, serializer):
    names = [f"[é{number}]" for number in range(20)]
    calls = [(method, (name,), {}) for method in ("join", "join_async") for name in names]
    with Pyro5.api.Proxy(uri) as proxy:
        proxy._pyroSerializer = serializer

        def batch(calls):
            return proxy._pyroInvoke("<batch>", calls, {}, Pyro5.protocol.FLAGS_BATCH)

        *results, failure = batch([*calls, ("join_async", ("cat", True), {})])
        assert results == [[name] for name in names * 2]
        assert failure.exception.args == (["cat"],)
        assert batch([]) == []


def test_a_result_that_cannot_be_sent_is_no_failure_for_interceptors(dial):
    commits = []

    @contextlib.contextmanager
    def transaction(call):
        yield
        commits.append(call.method)

    with lone_server(Line(), interceptors=[transaction]) as daemon, pytest.raises(TypeError):
        dial(daemon.uri).unsendable()
    assert commits == ["unsendable"]


@pytest.mark.parametrize("method", ["join", "join_async"])
def test_an_interceptor_adds_to_annotations_and_exceptions(line, dial, method):
    @contextlib.contextmanager
    def sign(call):
        try:
            yield
        except ValueError as error:
            error.names.append("signed")
            raise
        current_context.response_annotations = {"SIGN": b"signed"}

    with lone_server(line, interceptors=[sign]) as daemon:
        join = getattr(dial(daemon.uri), method)
        assert join("ann") == ["ann"]
        assert current_context.response_annotations["SIGN"] == b"signed"
        with pytest.raises(ValueError) as caught:
            join("bob", True)
        assert caught.value.names == ["bob", "signed"]


def test_an_interceptor_adds_keywords_only_to_a_call_that_has_none(line, dial):
    def add_user(call):
        call.kwargs["user"] = "ann"
        return contextlib.nullcontext()

    with lone_server(line, interceptors=[add_user]) as daemon:
        proxy = dial(daemon.uri)
        for _ in range(2):
            assert proxy.keywords() == {"user": "ann"}
            assert proxy.keywords(user="bob") == {"user": "bob"}


def test_an_interceptor_completes_a_plain_result_and_its_own_annotations(dial):
    @contextlib.contextmanager
    def commit(call):
        annotations = current_context.response_annotations
        annotations["BEGN"] = b"1"
        yield
        annotations["DONE"] = b"2"
        line.names.append("committed")

    line = Line()
    with lone_server(line, interceptors=[commit]) as daemon:
        proxy = dial(daemon.uri)
        assert proxy.join("ann") == ["ann", "committed"]
        proxy.nothing()
        assert current_context.response_annotations["DONE"] == b"2"


def test_an_async_generator_keeps_its_own_naming_error(uri, dial):
    with contextlib.closing(dial(uri).unknown_users()) as items, pytest.raises(pc.PyroError) as raised:
        list(items)
    # The package's client replaces it.
    assert isinstance(raised.value, pc.NamingError) or isinstance(raised.value.__cause__, pc.NamingError)
