"""Who keeps the identity of a call, and calls from unusual places."""

import asyncio
import contextvars
import inspect
import multiprocessing
import queue
import threading
from concurrent.futures import ProcessPoolExecutor

import pyro_cluster as pc
import pytest
from Pyro5.api import current_context
from pyro_cluster._client import _keys
from things import BOUND


def identity():
    try:
        call_id = pc.current_call().id
    except RuntimeError:
        call_id = None
    return call_id, sorted(current_context.annotations)


class Service:
    def __init__(self):
        self.go_on, self.seen = threading.Event(), queue.Queue()

    def fork(self):
        with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
            return identity(), pool.submit(identity).result(BOUND)

    def start_thread(self):
        """On free-threaded Python every thread begins with such a copy of its starter's context."""

        def work():
            self.seen.put(identity()[0])
            self.go_on.wait(BOUND)
            self.seen.put(identity()[0])

        threading.Thread(target=contextvars.copy_context().run, args=[work]).start()
        return pc.current_call().id, self.seen.get(timeout=BOUND)

    async def start_task(self):
        async def work():
            await asyncio.to_thread(self.go_on.wait, BOUND)
            self.seen.put(identity()[0])

        self.task = asyncio.create_task(work())
        return pc.current_call().id


@pytest.fixture(scope="module")
def served(shared_cluster):
    service = Service()
    with (
        pc.Server("identity", service, cluster=shared_cluster.address, drain_timeout=0),
        pc.connect(shared_cluster.address, timeout=BOUND) as cluster,
    ):
        yield service, cluster.proxy("identity")


@pytest.fixture
def service(served):
    served[0].go_on.clear()
    return served[0]


@pytest.fixture
def proxy(served):
    return served[1]


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
def test_forked_worker_has_no_call_and_no_annotations(proxy, monkeypatch):
    monkeypatch.setattr(current_context, "annotations", {"USER": b"ann"})
    (call_id, annotations), in_worker = proxy.fork()
    assert call_id and annotations == ["USER"]
    assert in_worker == (None, [])


def test_thread_has_its_call_only_while_that_runs(service, proxy):
    call_id, in_thread = proxy.start_thread()
    service.go_on.set()
    assert (in_thread, service.seen.get(timeout=BOUND)) == (call_id, None)


def test_task_keeps_its_call(service, proxy):
    call_id = proxy.start_task()
    service.go_on.set()
    assert service.seen.get(timeout=BOUND) == call_id


def test_finalizer_gets_a_key_while_its_thread_takes_one(monkeypatch):
    keys, taken, floor = _keys.Keys(), [], _keys._Session.floor

    def interrupted(session):
        monkeypatch.undo()
        taken.append(keys.next())
        return floor(session)

    monkeypatch.setattr(_keys._Session, "floor", interrupted)
    thread = threading.Thread(target=lambda: taken.append(keys.next()), daemon=True)
    thread.start()
    thread.join(BOUND / 6)
    assert len({key.annotation for key in taken}) == 2


def test_methods_of_an_asyncio_proxy_are_coroutine_functions(shared_cluster):
    class Mailer:
        async def send(self, to): ...

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            return cluster.stub("mailer", Mailer).send, cluster.proxy("mailer").send

    assert all(map(inspect.iscoroutinefunction, asyncio.run(main())))
