"""A client can be made at import, and shares nothing with another process, however that was started."""

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
import threading
import uuid
from unittest import mock

import pyro_cluster as pc
import pytest
from things import BOUND


class Service:
    def echo(self, value):
        return value


@pytest.fixture
def name():
    return uuid.uuid4().hex


@pytest.fixture
def served(shared_cluster, name):
    with pc.Server(name, Service(), cluster=shared_cluster.address, drain_timeout=0) as server:
        yield server


def run_program(path, text, shared_cluster, *args):
    path.write_text(text)
    env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
    command = [sys.executable, path, *args]
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=BOUND, check=False)


@pytest.mark.parametrize("api", [pc, pc.aio])
def test_a_lazy_client_opens_nothing_and_starts_no_thread(api):
    with mock.patch.object(threading.Thread, "start") as start, mock.patch.object(socket, "socket") as new_socket:
        cluster = api.connect("127.0.0.1:1", lazy=True)
        cluster.proxy("service", Service)
        cluster.lock("lock")
    assert not start.called
    assert not new_socket.called


def test_a_lazy_client_reports_an_outage_at_its_first_use(connect):
    with socket.socket() as reserved:  # it does not listen
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        with connect(address, timeout=0.2, lazy=True) as cluster, pytest.raises(pc.NotExecuted):
            cluster.proxy("service", Service).echo(1)
        with pytest.raises(pc.NotExecuted):
            connect(address, timeout=0.2)


def test_a_lazy_asyncio_client_is_made_before_its_loop(shared_cluster, served):
    cluster = pc.aio.connect(shared_cluster.address, timeout=BOUND, lazy=True)
    proxy = cluster.proxy(served.name)

    async def main():
        async with cluster:
            return await proxy.echo(7)

    assert asyncio.run(main()) == 7


def test_a_mock_of_the_asyncio_connect_can_be_awaited():
    with mock.patch("pyro_cluster.aio.connect") as connect:
        assert isinstance(connect, mock.AsyncMock)


# It calls fork() of the C library, as uWSGI does. Each child begins with another operation, which must notice the fork.
FORKS_WITHOUT_HOOKS = """
import ctypes, os, sys, time, traceback
import pyro_cluster as pc

name = sys.argv[1]
cluster = pc.connect(timeout=60)
cluster.create_topic(name)
orders = cluster.proxy(name)
orders.add("parent")
cluster.publish(name, "parent")
news = cluster.subscribe(name + ".news")
lock = cluster.lock(name)
lock.acquire()

def is_not_held():
    assert not lock.held

def call(who):
    assert orders.add(who) == who

sys.setswitchinterval(1000)  # a thread that waits for the GIL at the fork must not ask for it, or the child would hang
steps = [lambda: call("a"), lambda: call("b"), lambda: cluster.publish(name, "a"), lambda: cluster.publish(name, "b")]
for step in [*steps, is_not_held, lock.release, news.close, cluster.close]:
    time.sleep(0.2)  # Nor can the child release the GIL if another thread was waiting for it.
    child = ctypes.PyDLL(None).fork()
    if child == 0:
        try:
            step()
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0

call("parent again")
cluster.publish(name, "parent again")
cluster.broadcast(name + ".news", "news")
assert news.get(60).lost == 0
assert cluster.holder(name).fence == lock.fence
"""


class Orders:
    def __init__(self):
        self.orders = []

    def add(self, who):
        self.orders.append(who)
        return who

    @pc.read_only
    def booked(self):
        return self.orders


@pytest.mark.faults
def test_a_child_of_a_fork_without_hooks_shares_nothing(shared_cluster, name, tmp_path):
    expected = ["parent", "a", "b", "parent again"]
    with (
        pc.connect(shared_cluster.address, timeout=BOUND) as cluster,
        pc.Server(name, Orders(), replicated=True, cluster=cluster, drain_timeout=0),
    ):
        result = run_program(tmp_path / "forks.py", FORKS_WITHOUT_HOOKS, shared_cluster, name)
        assert result.returncode == 0, result.stderr
        assert cluster.proxy(name).booked() == expected
        with cluster.subscribe(name, durable="test") as events:
            assert [events.get(BOUND).data for _ in expected] == expected


UNGUARDED = """
import asyncio, multiprocessing, signal, sys
import pyro_cluster as pc

class Service:
    def ping(self):
        pass

async def serve():
    async with pc.aio.Server(sys.argv[1], Service()):
        pass

async def work():
    await pc.aio.connect(lazy=True).subscribe(sys.argv[1], durable="workers").get()

if __name__ == "__main__":
    child = multiprocessing.get_context(sys.argv[2]).Process(target=print)
    child.start()
    child.join()
else:
    signal.alarm(120)  # a child that is not refused would serve forever
    pc.connect().subscribe(sys.argv[1]).close()  # an ordinary subscription takes nothing from the parent
    for attempt in (
        lambda: pc.serve(sys.argv[1], Service()),
        lambda: asyncio.run(serve()),
        lambda: next(pc.connect().subscribe(sys.argv[1], durable="workers")),
        lambda: pc.work(sys.argv[1], print, durable="workers"),
        lambda: asyncio.run(work()),
    ):
        try:
            attempt()
        except RuntimeError as error:
            print(error)
"""


@pytest.mark.faults
@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_child_that_imports_the_program_can_neither_serve_nor_work(shared_cluster, name, tmp_path, method):
    shared_cluster.run("events", "create", name)
    result = run_program(tmp_path / "unguarded.py", UNGUARDED, shared_cluster, name, method)
    assert result.stdout.count('if __name__ == "__main__":') == 5, result.stderr


IDLE_IN_CHILDREN = """
import concurrent.futures, multiprocessing, sys
import pyro_cluster as pc

cluster = pc.connect(timeout=60)
cluster.create_topic(sys.argv[1])
jobs = cluster.subscribe(sys.argv[1], durable="workers")

if __name__ == "__main__":
    with concurrent.futures.ProcessPoolExecutor(1, multiprocessing.get_context(sys.argv[2])) as pool:
        for number in range(4):
            cluster.publish(sys.argv[1], number, key=str(number))
            with jobs.get(60) as job:
                print(pool.submit(pow, job.data, 2).result(), job.attempt)
"""


@pytest.mark.long
@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_child_may_subscribe_if_it_takes_no_job(shared_cluster, name, tmp_path, method):
    result = run_program(tmp_path / "pool.py", IDLE_IN_CHILDREN, shared_cluster, name, method)
    assert result.stdout.splitlines() == ["0 1", "1 1", "4 1", "9 1"], result.stderr


# It stands in for the master process of uWSGI, and its threads are slow to end. hosts/test_hosts.py has the real one.
BEFORE_UWSGI_FORKS = """
import os, sys, threading, time, types
import pyro_cluster as pc

sys.modules["uwsgi"] = types.SimpleNamespace(masterpid=os.getpid, opt={})
run = threading.Thread.run
threading.Thread.run = lambda thread: (run(thread), time.sleep(0.3))

class Service:
    def ping(self):
        pass

with pc.connect(timeout=60) as cluster:
    with cluster.lock(sys.argv[1]) as lock:
        cluster.lease().close()
        assert lock.held and threading.active_count() > 1
    assert threading.active_count() == 1, "after the release"

    for replicated in False, True:
        try:
            pc.Server(sys.argv[1], Service(), cluster=cluster, replicated=replicated).start()
        except RuntimeError as error:
            print(error)
        assert threading.active_count() == 1, "after the server"
    cluster.lease()
assert threading.active_count() == 1, "after the close"
"""


def test_a_lock_or_a_lease_leaves_no_thread_for_uwsgi_to_fork(shared_cluster, name, tmp_path):
    result = run_program(tmp_path / "master.py", BEFORE_UWSGI_FORKS, shared_cluster, name)
    assert result.returncode == 0, result.stderr
    assert result.stderr.count("release it before the import ends") == 2
    assert result.stdout.count("start uWSGI with --lazy-apps") == 2


def test_a_server_of_a_class_that_was_defined_again_warns(shared_cluster, name, caplog):
    def define():
        return type("Tax", (Service,), {})

    def start(cls):
        caplog.clear()
        servers.enter_context(pc.Server(name, cls(), cluster=shared_cluster.address, drain_timeout=0))
        return "earlier definition of Tax" in caplog.text

    with contextlib.ExitStack() as servers:
        first = define()
        assert not start(first)
        assert not start(first)
        assert not start(Service)
        assert start(define())
        servers.close()
        assert not start(define())


def test_both_ends_of_a_connection_have_the_keepalive_times_of_go(cluster, served):
    assert cluster.proxy(served.name).echo(1) == 1
    port = int(served.uri.rpartition(":")[2])
    idle = socket.TCP_KEEPALIVE if sys.platform == "darwin" else socket.TCP_KEEPIDLE
    ends = set()
    for descriptor in os.listdir("/dev/fd"):
        with contextlib.suppress(OSError), socket.fromfd(int(descriptor), socket.AF_INET, socket.SOCK_STREAM) as sock:
            own, peer = sock.getsockname()[1:2], sock.getpeername()[1:2]
            if (port,) in (own, peer):
                ends.add("server" if own == (port,) else "client")
                options = idle, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT
                assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
                assert [sock.getsockopt(socket.IPPROTO_TCP, option) for option in options] == [15, 15, 9]
    assert ends == {"server", "client"}
