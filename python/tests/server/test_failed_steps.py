"""Each step of a server's start, background work and shutdown fails once. Then it serves, or has stopped completely.

A thread cannot be cancelled from outside, so a cancellation is a CancelledError that the step raises.
"""

import asyncio
import contextlib
import errno
import gc
import pkgutil
import queue
import socket
import threading
import urllib.request
import uuid
from concurrent.futures import CancelledError, ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._server import _daemon
from pyro_cluster._server._reactor import Reactor
from things import BOUND, names
from waiting import wait_until

# A health check is never awaited if its loop cannot start, or if its task is cancelled before its first step.
pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")]

# A step is a function, relative to pyro_cluster._server, or the start of a thread whose name has this word.
START = [
    "_serve.shared_cluster",
    "_serve.warn_of_redefinition",
    "_serve.choose_address",
    "_serve.Guard",
    "_serve.choose_tls",
    "_daemon.socketutil.create_socket",
    "_health.Health.start",
    "_probes.Probes.server_bind",
    "_reactor.Reactor.watch",
    "_reactor.Reactor._wake",
    "_serve.Reporter",
    "_daemon.Daemon.start",
    "_serve.Cluster.lease",
    "_registration.GroupMember.join",
    "_health.CheckedMember._report",
    "_serve.Shutdown",
    "thread reactor",
    "thread health",
]
BACKGROUND = [
    "_registration.Membership._check",
    "_registration.GroupMember.standing_of",
    "_guard.Guard._ask",
    "_stats.Totals.report",
    "_iterators.Iterators.close",
    "_health._bounded",
    "thread timer",
    "thread watcher",
    "thread oneway",
    "thread methods",
]
# Nothing can cancel these, because they run no code of the application or the client.
LOOPS = [
    "_reactor._readable",
    "_daemon.Daemon._fill_backlog",
    "_backlog.Backlog.take",
    "_probes.Probes.get_request",
    "_watcher.Watcher._step",
    "_runner.asyncio.BaseEventLoop.run_forever",
]
# Nothing else could do the work of these steps, so they fail after it. The later steps must still run.
CLOSERS = [
    "_reporter.Reporter.close",
    "_probes.Probes.close",
    "_health.Health.close",
    "_guard.Guard.close",
    "_runner.Runner.close",
    "_serve.Cluster.close",
    "_serve.unguard_forks",
]
SHUTDOWN = [
    "_registration.GroupMember.leave",
    "_registration.Lease._close",
    "_daemon.Daemon.drain",
    "_capacity.Capacity.close",
    "_iterators.Iterators.close_all",
    *CLOSERS,
    "thread shutdown",
]
INTERVALS = [
    "_daemon._QUIET",
    "_daemon._GRACE",
    "_daemon._POLL_INTERVAL",
    "_health.INTERVAL",
    "_guard._POLL_INTERVAL",
    "_reporter._INTERVAL",
    "_iterators._EXPIRY_INTERVAL",
    "_reactor._JOB_RETRY",
]
OF_OWN_LOOP = {"thread methods", "_runner.asyncio.BaseEventLoop.run_forever"}
SERVER_THREADS = "reactor", "health", "timer", "watcher", "oneway", "methods", "shutdown", "client", "server"


@pytest.fixture(autouse=True)
def collect_garbage():
    yield
    gc.collect()  # Otherwise that warning could fail a test of another file.


def cases(steps, errors=(OSError, asyncio.CancelledError)):
    return [
        (kind, step, error)
        for step in steps
        for kind in (["threads"] if step in OF_OWN_LOOP else ["threads", "asyncio"])
        for error in ([RuntimeError] if step.startswith("thread ") else errors)
    ]


def fail_once(monkeypatch, step, error):
    """Make the next run of a step raise, and return an event that says when it has."""
    failed = threading.Event()
    is_thread = step.startswith("thread ")
    path = "threading.Thread.start" if is_thread else f"pyro_cluster._server.{step}"
    owner, _, name = path.rpartition(".")
    original = pkgutil.resolve_name(path)

    def failing(*args, **kwargs):
        is_the_step = not is_thread or args[0].name.startswith(step.replace("thread", "pyro-cluster"))
        if is_the_step and not failed.is_set():
            failed.set()
            if step in CLOSERS:
                original(*args, **kwargs)
            raise error(errno.EIO, "injected")
        return original(*args, **kwargs)

    monkeypatch.setattr(pkgutil.resolve_name(owner), name, failing)
    return failed


class Shop:
    def __init__(self):
        self.events, self.may_end = queue.Queue(), threading.Event()

    def order(self):
        self.events.put("ordering")
        return self.may_end.wait(BOUND)

    @Pyro5.api.oneway
    def note(self):
        self.events.put("noted")

    async def pause(self):
        return await asyncio.sleep(0.06, "paused")  # This is long enough to need the watcher.

    async def disturb(self, stops):
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
        if stops:
            asyncio.get_running_loop().stop()

    def rows(self):
        try:
            yield 1
        finally:
            self.events.put("expired")


class Subject:
    """A server of either kind, with every option that adds a step."""

    def __init__(self, nodes, loop, listeners):
        self._nodes, self.loop, self._listeners = nodes, loop, listeners
        self._threads_before = set(threading.enumerate())
        self.shop, self.is_healthy = Shop(), True
        self.create()

    def create(self):
        cls = pc.aio.Server if self.loop else pc.Server
        options = {"acl": True, "http_port": 0, "cancel_abandoned": True, "health": self._health}
        self.server = cls(uuid.uuid4().hex, self.shop, cluster=self._nodes.address, **options)

    async def _health(self):
        return self.is_healthy

    def start(self):
        return self._on_loop(self.server.__aenter__()) if self.loop else self.server.start()

    def close(self):
        return self._on_loop(self.server.__aexit__()) if self.loop else self.server.close()

    def _on_loop(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(BOUND)

    def proxy(self):
        proxy = Pyro5.api.Proxy(self.server.uri)
        proxy._pyroTimeout = BOUND
        return proxy

    def check_serves(self):
        for self.is_healthy in True, False, True:
            wait_until(lambda: self.server.ready.is_set() == self.is_healthy)
        probes = [each for each in self._listeners if each.fileno() >= 0][-1]
        with urllib.request.urlopen("http://{}:{}/livez".format(*probes.getsockname()), timeout=BOUND):
            pass
        with self.proxy() as proxy:
            assert proxy.pause() == "paused"
            proxy.note()
            assert self.shop.events.get(timeout=BOUND) == "noted"
            rows = proxy.rows()
            next(rows)
            rows.proxy = None  # or it would close the stream with a call of its own
        assert self.shop.events.get(timeout=BOUND) == "expired"
        for job in "_keep", "_poll", "_report":
            wait_until(lambda job=job: any(each.__name__ == job for each in _daemon.REACTOR._timers.copy()))

    def check_stopped(self):
        prefixes = tuple(f"pyro-cluster {word}" for word in SERVER_THREADS)

        def threads():
            return [
                each for each in set(threading.enumerate()) - self._threads_before if each.name.startswith(prefixes)
            ]

        wait_until(lambda: not threads() and not _daemon.REACTOR._timers and not _daemon.REACTOR._listeners)
        assert not self.server.ready.is_set()
        assert all(listener.fileno() < 0 for listener in self._listeners)
        if hasattr(self.server, "uri"):
            with names(self._nodes) as nodes:
                assert nodes.missing_members([[self.server.name, self.server.uri]])


@contextlib.contextmanager
def running_loop():
    with contextlib.closing(asyncio.new_event_loop()) as loop, ThreadPoolExecutor(1) as pool:
        pool.submit(loop.run_forever)
        yield loop
        loop.call_soon_threadsafe(loop.stop)


@pytest.fixture
def subject(kind, shared_cluster, monkeypatch):
    for name in INTERVALS:
        monkeypatch.setattr(f"pyro_cluster._server.{name}", 0.02)
    monkeypatch.setattr(Pyro5.config, "ITER_STREAM_LINGER", 0.01)
    listeners, listen = [], socket.socket.listen

    def note_listener(sock, *args):
        if sock not in listeners:
            listeners.append(sock)
        listen(sock, *args)

    monkeypatch.setattr(socket.socket, "listen", note_listener)
    reactor = Reactor()  # The shared one may still have the servers of other tests.
    for module in "_daemon", "_guard", "_iterators", "_probes", "_registration", "_reporter":
        monkeypatch.setattr(f"pyro_cluster._server.{module}.REACTOR", reactor)
    with running_loop() as loop:
        subject = Subject(shared_cluster, loop if kind == "asyncio" else None, listeners)
        yield subject
        subject.shop.may_end.set()
        with contextlib.suppress(RuntimeError):  # An asyncio server can be left only once.
            subject.close()


@pytest.mark.parametrize(("kind", "step", "error"), [*cases(START), ("asyncio", "thread server", RuntimeError)])
def test_start(subject, monkeypatch, step, error):
    may_start_again = not subject.loop or step == "thread server"
    failed = fail_once(monkeypatch, step, error)
    with pytest.raises((error, CancelledError)):
        subject.start()
    assert failed.is_set()
    subject.check_stopped()

    if not may_start_again:
        subject.create()
    subject.start()
    subject.check_serves()
    subject.close()
    subject.check_stopped()


@pytest.mark.parametrize(("kind", "step", "error"), cases(BACKGROUND) + cases(LOOPS, [OSError, MemoryError]))
def test_background(subject, monkeypatch, step, error):
    if step in OF_OWN_LOOP:  # The first health check starts that loop.
        failed = fail_once(monkeypatch, step, error)
        subject.start()
    else:
        subject.start()
        failed = fail_once(monkeypatch, step, error)
    wait_until(lambda: subject.check_serves() or failed.is_set())
    subject.check_serves()
    subject.close()
    subject.check_stopped()


@pytest.mark.parametrize("kind", ["threads", "asyncio"])
def test_a_method_cancels_all_tasks_and_stops_the_loop_of_the_server(subject, kind):
    subject.start()
    with subject.proxy() as proxy:
        proxy.disturb(stops=kind == "threads")
    subject.check_serves()
    subject.close()
    subject.check_stopped()


@pytest.mark.parametrize("kind", ["asyncio"])
@pytest.mark.parametrize("step", [step for step in START + SHUTDOWN if not step.startswith("thread ")])
def test_the_task_of_the_server_is_cancelled(subject, monkeypatch, step):
    tasks, path = [], f"pyro_cluster._server.{step}"
    owner, _, name = path.rpartition(".")
    original = pkgutil.resolve_name(path)

    def cancelling(*args, **kwargs):
        subject.loop.call_soon_threadsafe(tasks[0].cancel)
        return original(*args, **kwargs)

    async def serve():
        tasks.append(asyncio.current_task())
        async with subject.server:
            pass

    monkeypatch.setattr(pkgutil.resolve_name(owner), name, cancelling)
    with pytest.raises(CancelledError):
        subject._on_loop(serve())
    subject.check_stopped()


@pytest.mark.parametrize(("kind", "step", "error"), cases(SHUTDOWN))
def test_shutdown(subject, monkeypatch, step, error):
    def order():
        with subject.proxy() as proxy:
            return proxy.order()

    drain = _daemon.Daemon.drain
    monkeypatch.setattr(_daemon.Daemon, "drain", lambda *args: subject.shop.may_end.set() or drain(*args))
    failed = fail_once(monkeypatch, step, error)
    subject.start()
    with ThreadPoolExecutor() as pool, subject.proxy() as idle:
        idle._pyroBind()
        ordered = pool.submit(order)
        assert subject.shop.events.get(timeout=BOUND) == "ordering"
        raised = pool.submit(subject.close).exception()
        subject.shop.may_end.set()

        assert failed.is_set()
        if step.startswith("_registration") and error is OSError:  # The lease expires anyway.
            assert raised is None
        if step != "_daemon.Daemon.drain":
            assert ordered.result()
        subject.check_stopped()
