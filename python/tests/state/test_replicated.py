"""A replicated object from end to end: proxies, nodes and servers, all real."""

import asyncio
import collections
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
import Pyro5.errors
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _keys
from pyro_cluster._settings import _config
from pyro_cluster.testing import LocalCluster

BOUND = 60


class Ledger:
    def __init__(self):
        self.entries = []

    def add(self, entry):
        self.entries.append(entry)
        return len(self.entries)

    @property
    def last(self):
        return self.entries[-1]

    @last.setter
    def last(self, entry):
        self.entries[-1] = entry

    @pc.read_only
    def all(self):
        return self.entries

    @pc.read_only
    def pid(self):
        return os.getpid()


def serve_ledger():
    with pc.Server("ledger", Ledger(), replicated=True) as server:
        print(server.ready.wait(BOUND), flush=True)
        sys.stdin.read()


@pytest.fixture
def start_server():
    def start():
        server = stack.enter_context(
            subprocess.Popen([sys.executable, __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        )
        stack.callback(server.kill)
        assert server.stdout.readline().strip() == b"True"

    with contextlib.ExitStack() as stack:
        yield start


def test_undecodable_argument_deposes_no_primary(local_cluster, start_server):
    start_server()
    start_server()
    with Pyro5.api.Proxy(f"PYRO:ledger@{os.environ['PCLUSTER_NS'].split(',')[0]}") as ledger:
        primary = ledger.pid()
        with pytest.raises(Pyro5.errors.SerializeError):
            ledger.pid(Ledger())
        assert ledger.pid() == primary


def test_plain_server_of_a_replicated_object_names_the_remedy(local_cluster, start_server, caplog):
    start_server()
    deadline = time.monotonic() + BOUND
    with pc.Server("ledger", Ledger(), ttl=3):
        while "serve it with replicated=True" not in caplog.text:
            assert time.monotonic() < deadline
            time.sleep(0.05)


def test_router_forwards_no_hop_by_hop_annotation(local_cluster, monkeypatch):
    @Pyro5.api.expose
    class Mirror:
        def annotations(self):
            return list(Pyro5.api.current_context.annotations)

    node = os.environ["PCLUSTER_NS"].split(",")[0]
    with Pyro5.api.Daemon("127.0.0.1") as daemon, Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{node}") as names:
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        names.register("mirror", daemon.register(Mirror()), metadata={"group:mirror"})
        sent = {"PCSQ": bytes(32), "PCDL": (1000 * BOUND).to_bytes(4, "big"), "USER": b"ann"}
        monkeypatch.setattr(Pyro5.api.current_context, "annotations", sent)
        with Pyro5.api.Proxy(f"PYRO:mirror@{node}") as mirror:
            seen = mirror.annotations()
        daemon.shutdown()
    assert seen == ["USER"]


@pytest.mark.faults
def test_each_call_runs_once_whatever_dies(local_cluster, start_server):
    stop, numbers = threading.Event(), itertools.count()
    positions, calls = {}, collections.Counter()

    def in_thread():
        while not stop.wait(0.002):
            number = next(numbers)
            positions[number] = ledger.add(number)
            calls["thread"] += 1

    async def in_tasks():
        async def task():
            while not stop.is_set():
                number = next(numbers)
                positions[number] = await cluster.proxy("ledger").add(number)
                calls["task"] += 1

        async with await pc.aio.connect(timeout=BOUND) as cluster:
            await asyncio.gather(*(task() for _ in range(4)))

    def await_progress():
        before = calls.copy()
        while any(calls[kind] < before[kind] + 20 for kind in ("thread", "task")):
            for caller in callers:
                assert not caller.done(), caller.exception()  # at the latest when a call reaches its deadline
            time.sleep(0.01)

    for _ in range(3):
        start_server()
    with pc.connect(timeout=BOUND) as cluster, ThreadPoolExecutor(4) as pool, contextlib.ExitStack() as stack:
        stack.callback(stop.set)
        ledger = cluster.proxy("ledger", Ledger)
        callers = [pool.submit(in_thread) for _ in range(3)] + [pool.submit(asyncio.run, in_tasks())]
        await_progress()

        os.kill(ledger.pid(), signal.SIGKILL)
        await_progress()

        node = local_cluster.kill_leader()
        await_progress()
        local_cluster.start(node)

        node = local_cluster.leader()
        local_cluster.pause(node)
        await_progress()
        local_cluster.resume(node)

        for node in range(3):
            local_cluster.kill(node)
        local_cluster.start(0, 1, 2)
        await_progress()

        stop.set()
        for caller in callers:
            caller.result()
        assert {number: position for position, number in enumerate(ledger.all(), 1)} == positions
        assert len(ledger.all()) == len(positions)


@pytest.mark.faults
def test_repeated_key_gets_its_reply_until_it_expires(shared_cluster, monkeypatch):
    with (
        pc.connect(shared_cluster.address, timeout=BOUND) as cluster,
        pc.Server("keys", Ledger(), replicated=True, cluster=cluster, drain_timeout=0),
    ):
        ledger = cluster.proxy("keys", Ledger)
        keys = _keys.Keys()
        first = keys.next()
        first.finish()
        first.finish = lambda: None
        monkeypatch.setattr(ledger._group.keys, "next", iter([first, first, keys.next(), first, first]).__next__)
        assert [ledger.add("a"), ledger.add("a"), ledger.add("b")] == [1, 1, 2]
        with pytest.raises(pc.OutcomeUnknown, match="has expired"):
            ledger.add("a")
        with pytest.raises(pc.OutcomeUnknown, match="has expired"):
            ledger.last = "c"
        monkeypatch.undo()
        assert ledger.all() == ["a", "b"]


@pytest.mark.faults
def test_tls_and_a_secret(monkeypatch, tmp_path, start_server):
    monkeypatch.chdir(tmp_path)
    for command in (
        "init pki",
        "issue pki --for node n1 --host 127.0.0.1",
        "issue pki --for server app --host 127.0.0.1",
    ):
        subprocess.run([_config.find_program(), "tls", *command.split()], check=True, capture_output=True)
    (tmp_path / "secret").write_text("a-made-up-secret-for-tests\n")
    for name, value in {
        "TLS_CA": "pki/ca.pem",
        "TLS_CERT": "pki/app.pem",
        "TLS_KEY": "pki/app.key",
        "SECRET_FILE": "secret",
    }.items():
        monkeypatch.setenv("PCLUSTER_" + name, value)
    flags = [
        "--tls-cert=pki/n1.pem",
        "--tls-key=pki/n1.key",
        "--tls-client-ca=pki/ca.pem",
        "--tls-ca=pki/ca.pem",
        "--secret-file=secret",
    ]
    large = "x" * 300_000  # many TLS records

    async def with_asyncio():
        async with await pc.aio.connect(timeout=BOUND) as cluster:
            return await cluster.proxy("ledger").all(), await cluster.proxy("plain").all()

    with LocalCluster(1, flags) as nodes:
        monkeypatch.setenv("PCLUSTER_NS", nodes.address)
        start_server()
        with pc.connect(timeout=BOUND) as cluster, pc.Server("plain", Ledger(), drain_timeout=0) as plain:
            assert cluster.proxy("ledger").add(large) == cluster.proxy("plain").add(large) == 1
            assert asyncio.run(with_asyncio()) == ([large], [large])
            assert plain.ready.wait(BOUND)
        monkeypatch.setenv("PCLUSTER_TLS_CA", "system")
        with pytest.raises(pc.NotExecuted, match="certificate verify failed"):
            pc.connect(timeout=BOUND)


if __name__ == "__main__":
    serve_ledger()
