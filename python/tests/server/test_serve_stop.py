"""A server that stops loses no calls, also if it is told to stop twice."""

import asyncio
import contextlib
import itertools
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._server import _daemon
from waiting import wait_until

SERVER = """
import logging, sys
import pyro_cluster as pc
from pyro_cluster._server import _signals

if sys.argv[1] == "stop.repeated":
    _signals.REPEAT_WINDOW *= 5  # a busy machine may deliver the second signal late

class Worker:
    def work(self):
        print("working", flush=True)
        return sys.stdin.readline().strip()

logging.basicConfig(level=logging.INFO, stream=sys.stdout)
pc.serve(sys.argv[1], Worker())
"""


@contextlib.contextmanager
def draining_server(shared_cluster, name):
    """Yield a process that has got SIGTERM in a call, and the future of that call."""
    env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
    command = [sys.executable, "-u", "-c", SERVER, name]
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        ThreadPoolExecutor() as pool,
        subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server,
    ):
        try:
            assert any("serving at" in line for line in server.stdout)
            call = pool.submit(cluster.proxy(name).work)
            assert any("working" in line for line in server.stdout)
            server.terminate()
            assert any("draining" in line for line in server.stdout)
            yield server, call
        finally:
            server.kill()


@pytest.mark.faults
def test_repeated_sigterm_is_ignored(shared_cluster):
    with draining_server(shared_cluster, "stop.repeated") as (server, call):
        server.terminate()
        print("done", file=server.stdin, flush=True)
        assert call.result(60) == "done"
        assert server.wait(60) == 0


@pytest.mark.faults
def test_later_sigterm_ends_the_process(shared_cluster):
    with draining_server(shared_cluster, "stop.later") as (server, call):
        time.sleep(1.1)
        server.terminate()
        assert server.wait(60) == -signal.SIGTERM
        assert isinstance(call.exception(60), pc.OutcomeUnknown)


SIGNALLED_WHILE_LOGGING = """
import logging, signal, sys
import pyro_cluster as pc
from pyro_cluster._server import _serve

class Interrupted(logging.StreamHandler):
    def emit(self, record):
        if record.msg == "interrupted":
            signal.raise_signal(signal.SIGTERM)
        super().emit(record)

class Worker:
    def work(self):
        pass

def stop(*_):
    server.close()
    sys.exit(0)

drain_timeout = 20
if sys.argv[1] == "warning":
    drain_timeout = 2
    _serve._STOP_MARGIN = 1
    _serve.Daemon.drain = lambda *_: False  # so that the shutdown warns of calls that were cut off
logging.basicConfig(level=logging.INFO, handlers=[Interrupted(sys.stdout)])
with pc.Server("stop.logging." + sys.argv[1], Worker(), drain_timeout=drain_timeout) as server:
    signal.signal(signal.SIGTERM, stop)
    logging.info("interrupted")
"""


@pytest.mark.faults
@pytest.mark.parametrize("logs", ["nothing", "warning"])
def test_close_returns_in_a_handler_that_has_interrupted_logging(shared_cluster, logs):
    env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
    command = [sys.executable, "-c", SIGNALLED_WHILE_LOGGING, logs]
    output = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, timeout=60, check=True).stdout
    assert "draining" in output
    assert ("has not stopped" in output) == (logs == "warning")


class Worker:
    def __init__(self):
        self.began, self.ended = threading.Event(), threading.Event()

    async def work(self):
        self.began.set()
        await asyncio.sleep(1.5)
        self.ended.set()
        return "done"


def test_second_close_waits_for_the_first(shared_cluster):
    worker = Worker()
    with pc.connect(shared_cluster.address, timeout=60) as cluster, ThreadPoolExecutor() as pool:
        with pc.Server("stop.close", worker, cluster=cluster) as server:
            call = pool.submit(cluster.proxy("stop.close").work)
            assert worker.began.wait(60)
            pool.submit(server.close)
            time.sleep(0.1)
        assert worker.ended.is_set()
        assert call.result(60) == "done"


def test_repeated_cancellation_lets_the_calls_end(shared_cluster):
    began = threading.Event()

    class Slow:
        async def work(self):
            began.set()
            await asyncio.sleep(2)
            return "done"

    async def serve():
        async with pc.aio.Server("stop.cancel", Slow(), cluster=cluster):
            calls.append(pool.submit(cluster.proxy("stop.cancel").work))
            await asyncio.to_thread(began.wait, 60)
            for tenths in range(30):  # as anyio repeats it
                asyncio.get_running_loop().call_later(tenths / 10, asyncio.current_task().cancel)
            await asyncio.Future()

    calls = []
    with pc.connect(shared_cluster.address, timeout=60) as cluster, ThreadPoolExecutor() as pool:
        with pytest.raises(asyncio.CancelledError):
            asyncio.run(serve())
        assert calls[0].result(60) == "done"


@pytest.mark.faults
def test_a_drain_under_anyio_ends_its_calls_without_spinning(shared_cluster, monkeypatch):
    import anyio

    began, calls, waits = threading.Event(), [], []

    class Slow:
        async def work(self):
            began.set()
            await asyncio.sleep(2)
            return "done"

    async def serve():
        with anyio.CancelScope() as scope:
            async with pc.aio.Server("stop.anyio", Slow(), cluster=cluster):
                calls.append(pool.submit(cluster.proxy("stop.anyio").work))
                await asyncio.to_thread(began.wait, 60)
                scope.cancel()
                await asyncio.Future()

    shield = asyncio.shield
    monkeypatch.setattr(asyncio, "shield", lambda awaited: waits.append(None) or shield(awaited))
    with pc.connect(shared_cluster.address, timeout=60) as cluster, ThreadPoolExecutor() as pool:
        asyncio.run(serve())
        assert calls[0].result(60) == "done"
    assert len(waits) < 20


class Mailbox:
    def __init__(self):
        self.got = []

    @Pyro5.api.oneway
    def post(self, number):
        self.got.append(number)

    def count(self):
        return len(self.got)


def test_a_pause_before_the_drain_makes_no_steady_caller(shared_cluster, monkeypatch):
    daemons, start = [], _daemon.Daemon.start
    monkeypatch.setattr(_daemon.Daemon, "start", lambda daemon: (daemons.append(daemon), start(daemon)))
    monkeypatch.setattr(_daemon, "_GRACE", 60)
    with (
        pc.Server("stop.paused", Mailbox(), cluster=shared_cluster.address) as server,
        Pyro5.api.Proxy(server.uri) as proxy,
    ):
        proxy._pyroBind()
        for connection in daemons[0]._connections.copy():
            if connection.idle_since is not None:
                connection.idle_since -= 120
        daemons[0]._stop_accepting()
        proxy.post(1)
        with pytest.raises(Pyro5.errors.ConnectionClosedError, match="shutting down"):
            proxy.count()


@pytest.mark.faults
def test_restart_of_the_only_member_loses_no_routed_oneway_calls(shared_cluster, caplog):
    mailbox, restarted = Mailbox(), threading.Event()

    def post_steadily():
        with Pyro5.api.Proxy(f"PYRO:stop.mail@{shared_cluster.addresses[0]}") as proxy:
            for number in itertools.count():
                if restarted.wait(0.01):
                    return number
                proxy.post(number)

    with ThreadPoolExecutor() as pool:
        try:
            with pc.Server("stop.mail", mailbox, cluster=shared_cluster.address):
                sender = pool.submit(post_steadily)
                wait_until(lambda: mailbox.got)
            with pc.Server("stop.mail", mailbox, cluster=shared_cluster.address):
                restarted.set()
                wait_until(lambda: sorted(mailbox.got) == list(range(sender.result())))
        finally:
            restarted.set()
    assert "cut off" not in caplog.text


def test_close_in_a_signal_handler_waits_for_the_close_that_it_interrupts(shared_cluster):
    class Interrupting:
        async def work(self):
            began.set()
            while server.ready.is_set():
                await asyncio.sleep(0.01)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            await asyncio.sleep(1)
            order.append("call")

    def handler(*_):
        server.close()
        order.append("close")

    began, order = threading.Event(), []
    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        with pc.connect(shared_cluster.address, timeout=60) as cluster, ThreadPoolExecutor() as pool:
            with pc.Server("stop.nested", Interrupting(), cluster=cluster) as server:
                call = pool.submit(cluster.proxy("stop.nested").work)
                assert began.wait(60)
            call.result(60)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    assert order == ["call", "close"]


class Stoppable:
    server = None

    def stop(self):
        Stoppable.server.close()
        return "stopping"

    async def stop_async(self):
        return self.stop()


@pytest.mark.parametrize(("method", "replicated"), [("stop", False), ("stop_async", False), ("stop", True)])
def test_close_in_a_method_does_not_wait_for_that_method(shared_cluster, caplog, monkeypatch, method, replicated):
    name = f"stop.itself.{method}.{replicated}"
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(name, Stoppable(), cluster=cluster, replicated=replicated, drain_timeout=8) as server,
    ):
        monkeypatch.setattr(Stoppable, "server", server)
        assert getattr(cluster.proxy(name), method)() == "stopping"
        wait_until(lambda: not server.ready.is_set())
    assert "cut off" not in caplog.text
