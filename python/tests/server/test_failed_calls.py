"""A call that raises gets its answer, runs once, and leaves nothing behind."""

import asyncio
import contextlib
import gc
import logging
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from lone_server import lone_server
from pyro_cluster._server import _work
from things import BOUND
from waiting import wait_until

LOCALS = []  # a weak reference to a local variable of each call


class Panic(BaseException):
    pass


class NoProblems(ValueError):
    def __len__(self):
        return 0


class Tensor:
    def __init__(self):
        LOCALS.append(weakref.ref(self))

    def __getstate__(self):
        raise Panic


# For each kind of failure, what the method raises and what its caller gets.
FAILURES = {
    "usual": (ValueError, ValueError),
    "false": (NoProblems, NoProblems),
    "panic": (Panic, RuntimeError),
    "exit": (GeneratorExit, RuntimeError),
    "nested": (Pyro5.errors.TimeoutError, Pyro5.errors.PyroError),
}


class Model:
    def plain(self, kind):
        _tensor = Tensor()
        raise FAILURES[kind][0]

    async def coroutine(self, kind):
        self.plain(kind)

    async def parent(self, kind):
        await asyncio.create_task(self.coroutine(kind))

    def generator(self, kind):
        yield self.plain(kind)

    async def async_generator(self, kind):
        yield self.plain(kind)

    async def hang(self):
        _tensor = Tensor()
        await asyncio.Event().wait()

    def unsendable(self):
        return [Tensor()]

    def large(self, raises):
        if raises:
            raise ValueError("x" * 200_000)
        return "x" * 200_000


@pc.typed
class TypedModel(Model):
    pass


@pc.atomic
class AtomicModel(Model):
    pass


@contextlib.contextmanager
def passing(call):
    yield


@pytest.fixture(autouse=True)
def without_collector():
    LOCALS.clear()
    logging.disable()  # pytest keeps the records, and with them their tracebacks.
    gc.disable()
    yield
    gc.enable()
    logging.disable(logging.NOTSET)


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        yield cluster


def await_freed(calls):
    wait_until(lambda: [ref() for ref in LOCALS] == [None] * calls)
    LOCALS.clear()


def check_failures(method):
    for kind in FAILURES:
        with pytest.raises(FAILURES[kind][1]) as caught:
            list(method(kind))
        assert not isinstance(caught.value, pc.CommunicationError)
        await_freed(1)


@pytest.mark.parametrize("method", ["plain", "coroutine", "generator", "async_generator"])
@pytest.mark.parametrize("options", [{}, {"interceptors": [passing]}, {"cancel_abandoned": True}], ids="".join)
@pytest.mark.parametrize("cls", [Model, TypedModel])
def test_a_call(cluster, cls, options, method):
    with lone_server(cls(), **options) as daemon:
        check_failures(getattr(cluster.proxy(daemon.uri), method))


@pytest.mark.parametrize("method", ["plain", "coroutine"])
def test_batches_and_oneway_calls(method):
    with lone_server(Model()) as daemon, Pyro5.api.Proxy(daemon.uri) as proxy:
        for kind in "usual", "panic", "nested":
            proxy._pyroInvokeBatch([(method, (kind,), {})])
            proxy._pyroInvokeBatch([(method, (kind,), {})], oneway=True)
            proxy._pyroInvoke(method, (kind,), {}, Pyro5.protocol.FLAGS_ONEWAY)
            await_freed(3)


def test_a_call_that_awaits_a_failed_task(cluster):
    with lone_server(Model()) as daemon:
        with pytest.raises(ValueError):
            cluster.proxy(daemon.uri).parent("usual")
        await_freed(1)


@pytest.mark.parametrize("method", ["plain", "coroutine", "generator"])
def test_an_exception_that_an_interceptor_replaces(cluster, method):
    @contextlib.contextmanager
    def translate(call):
        try:
            yield
        except ValueError as error:
            raise LookupError from error

    with lone_server(Model(), interceptors=[passing, translate]) as daemon:
        with pytest.raises(LookupError):
            list(getattr(cluster.proxy(daemon.uri), method)("usual"))
        await_freed(1)


def test_a_cancelled_call(cluster):
    with lone_server(Model(), cancel_abandoned=True) as daemon:
        while not LOCALS:
            with pytest.raises(pc.CommunicationError):
                cluster.proxy(daemon.uri, timeout=0.1).hang()
        await_freed(len(LOCALS))


def test_a_panic_in_the_encoding_of_a_result(cluster):
    with lone_server(Model()) as daemon:
        with pytest.raises(RuntimeError, match="Panic"):
            cluster.proxy(daemon.uri).unsendable()
        await_freed(1)


@pytest.mark.long
@pytest.mark.parametrize("cls", [Model, AtomicModel])
def test_a_replica(cluster, cls):
    with pc.Server(uuid.uuid4().hex, cls(), cluster=cluster, replicated=True) as server:
        assert server.ready.wait(BOUND)
        check_failures(cluster.proxy(server.name).plain)
        check_failures(cluster.proxy(server.name).coroutine)


def plain_job(job):
    if job.attempt == 1:
        Model().plain(job.data)


async def async_job(job):
    plain_job(job)


@pytest.mark.long
@pytest.mark.parametrize("function", [plain_job, async_job])
def test_a_job(shared_cluster, cluster, monkeypatch, function):
    def run_until_freed(run, close):
        with ThreadPoolExecutor() as pool:
            pool.submit(run)
            try:
                await_freed(len(FAILURES))
            finally:
                close()

    topic = uuid.uuid4().hex
    cluster.create_topic(topic)
    for kind in FAILURES:
        cluster.publish(topic, kind)
    monkeypatch.setattr(_work, "run_until_signal", run_until_freed)
    pc.work(topic, function, durable="workers", start="first", cluster=shared_cluster.address)


@pytest.mark.parametrize("raises", [False, True])
def test_an_outcome_that_exceeds_the_size_of_a_message(cluster, monkeypatch, raises):
    monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", 100_000)
    with lone_server(Model()) as daemon:
        for _ in range(2):  # The first call of a connection takes the slow path.
            with pytest.raises(Pyro5.errors.ProtocolError, match="too large") as caught:
                cluster.proxy(daemon.uri).large(raises)
            assert not isinstance(caught.value, pc.NotExecuted | pc.OutcomeUnknown)
