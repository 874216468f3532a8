"""examples/postgres on a real PostgreSQL: whatever dies at a commit, each call takes effect once."""

import collections
import contextlib
import http.client
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import psycopg
import Pyro5.api
import pyro_cluster as pc
import pytest
from postgres_servers import EXAMPLE, wait_for
from pyro_cluster.testing import LocalCluster

pytestmark = pytest.mark.postgres


class Servers:
    """The processes of the group "bank"."""

    def __init__(self, directory, postgres, nodes):
        self.directory, self.postgres, self.nodes = directory, postgres, nodes
        self.processes = {}

    def fill(self, size):
        """Start servers, all at once, until there are that many, and wait until they are ready."""
        env = {name: value for name, value in os.environ.items() if not name.startswith("PCLUSTER_")}
        env |= {"PCLUSTER_NS": self.nodes.address, "PYRO_HOST": "127.0.0.1", "DATABASE_URL": self.postgres.url}
        env["PYTHONPATH"] += os.pathsep + str(EXAMPLE)
        command = [sys.executable, Path(__file__).with_name("hooked_bank.py"), self.directory]
        while len(self.processes) < size:
            with tempfile.NamedTemporaryFile(dir=self.directory, suffix=".log", delete=False) as log:
                process = subprocess.Popen(command, env=env, stderr=log)
            self.processes[process.pid] = process, Path(log.name)
        for process, log in self.processes.values():
            wait_for("a server", lambda process=process, log=log: "bank: ready" in log.read_text() or process.poll())
            assert process.poll() is None, log.read_text()

    def arm(self, point):
        (self.directory / point).touch()

    def held(self):
        """Wait until a call has reached the armed point, and return the pid of its server."""
        (file,) = wait_for("a call at its commit", lambda: list(self.directory.glob("held-*")))
        return int(file.name.removeprefix("held-"))

    def release(self, pid):
        (self.directory / f"held-{pid}").unlink(missing_ok=True)

    def kill(self, pid):
        process, log = self.processes.pop(pid)
        process.kill()
        process.wait()
        self.release(pid)
        print(log.read_text())


@pytest.fixture(scope="module")
def nodes():
    with LocalCluster(1, ["--gateway-expose", "bank"]) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def group(tmp_path_factory, postgres, nodes):
    group = Servers(tmp_path_factory.mktemp("servers"), postgres, nodes)
    yield group
    for pid in list(group.processes):
        group.kill(pid)


@pytest.fixture
def servers(group, postgres):
    """Three servers, and an empty bank."""
    group.fill(3)
    postgres.sql("DELETE FROM accounts; DELETE FROM calls")
    yield group
    for point in ("before", "after", "lose"):
        (group.directory / point).unlink(missing_ok=True)
    for pid, (process, _) in group.processes.items():
        group.release(pid)
        process.send_signal(signal.SIGCONT)


@pytest.fixture
def bank(servers, nodes):
    with pc.connect(nodes.address, timeout=20) as cluster:
        yield cluster.proxy("bank")


def balances(postgres):
    return dict(postgres.sql("SELECT name, balance FROM accounts"))


def test_ledger(servers, bank, postgres, background):
    """Callers deposit and transfer in all directions, while servers die or pause and the database crashes."""
    shared, stop = ["a", "b", "c"], threading.Event()
    ledger = collections.Counter({name: bank.deposit(name, 1000) for name in shared})
    deadlocks = postgres.sql("SELECT sum(deadlocks) FROM pg_stat_database")

    def caller(own):
        rng, changes, outcomes = random.Random(own), collections.Counter(), collections.Counter()
        while not stop.wait(0.005):
            amount = rng.randint(1, 1000)
            if rng.random() < 0.5:
                changes[own] += amount
                assert bank.deposit(own, amount) == changes[own]
                outcomes["deposited"] += 1
                continue
            source, target = rng.sample(shared, 2)
            try:
                bank.transfer(source, target, amount)
            except ValueError as error:
                assert "insufficient funds" in str(error)
                outcomes["refused"] += 1
            else:
                changes.update({source: -amount, target: amount})
                outcomes["transferred"] += 1
        return changes, outcomes

    callers = [background(caller, f"caller {i}") for i in range(6)]
    try:
        for point in ["before", "after"] * 2:
            servers.arm(point)
            servers.kill(servers.held())
            servers.fill(3)
        servers.arm("before")
        pid = servers.held()
        os.kill(pid, signal.SIGSTOP)
        postgres.sql("SELECT FROM accounts ORDER BY name FOR UPDATE")  # the paused server loses its locks
        servers.release(pid)
        os.kill(pid, signal.SIGCONT)
        servers.arm("before")
        pid = servers.held()
        postgres.crash()
        postgres.start()
        servers.release(pid)
        servers.arm("after")
        servers.kill(servers.held())
    finally:
        stop.set()
        results = [each.result() for each in callers]

    total = collections.Counter()
    for changes, outcomes in results:
        ledger.update(changes)
        total.update(outcomes)
    print(dict(total))
    assert set(total) == {"deposited", "transferred", "refused"}
    assert balances(postgres) == dict(ledger)
    assert postgres.sql("SELECT count(*) FROM calls") == [(len(shared) + total.total(),)]
    assert postgres.sql("SELECT sum(deadlocks) FROM pg_stat_database") == deadlocks


def by_package(nodes):
    with pc.connect(nodes.address) as cluster:
        return cluster.proxy("bank").deposit("joe", 5)


def by_go(nodes):
    return int(nodes.run("call", "PYRONAME:bank", "deposit", "joe", "5"))


def by_router(nodes):
    with Pyro5.api.Proxy(f"PYRO:bank@{nodes.address}") as proxy:
        proxy._pyroTimeout = 20
        return proxy.deposit("joe", 5)


def by_gateway(nodes):
    host, port = nodes.address.split(":")
    with contextlib.closing(http.client.HTTPConnection(host, int(port) + 3, timeout=20)) as gateway:
        gateway.request("POST", "/pyro/bank/deposit", json.dumps({"args": ["joe", 5]}))
        return json.load(gateway.getresponse())


@pytest.mark.parametrize(
    ("deposit", "point"),
    [(by_package, "before"), (by_package, "after"), (by_go, "after"), (by_router, "after"), (by_gateway, "after")],
)
def test_server_dies_at_the_commit(servers, nodes, postgres, background, deposit, point):
    servers.arm(point)
    call = background(deposit, nodes)
    pid = servers.held()
    if deposit is by_package:  # the others may have hedged by now
        assert balances(postgres) == ({"joe": 5} if point == "after" else {})
    servers.kill(pid)
    assert call.result() == 5
    assert balances(postgres) == {"joe": 5}


def test_retry_of_a_refused_call_is_refused(servers, bank, postgres, background):
    bank.deposit("joe", 1)
    bank.deposit("ann", 1)
    servers.arm("after")
    call = background(bank.transfer, "joe", "ann", 50)
    pid = servers.held()
    bank.deposit("joe", 100)
    servers.kill(pid)
    with pytest.raises(ValueError, match="insufficient funds: 'joe' has 1$"):
        call.result()
    assert balances(postgres) == {"joe": 101, "ann": 1}


def test_refusals_change_nothing(bank, postgres):
    full = bank.deposit("ann", 2**63 - 1)
    bank.deposit("joe", 10)
    for target, amount, reason in [
        ("ann", 1, "out of range"),  # after the source was debited
        ("bob", 1, "no account 'bob'"),
        ("b\0b", 1, "NUL"),
        ("joe", 1, "different accounts"),
        ("ann", -1, "positive"),
    ]:
        with pytest.raises(ValueError, match=reason):
            bank.transfer("joe", target, amount)
    with pytest.raises(ValueError, match="index row"):  # an OperationalError that no retry helps
        bank.deposit(random.Random(1).randbytes(4000).hex(), 1)
    assert [bank.balance(name) for name in ("joe", "ann", "bob")] == [10, full, 0]


def test_reply_to_the_commit_is_lost(servers, bank, postgres):
    servers.arm("lose")
    assert bank.deposit("joe", 5) == 5
    assert not (servers.directory / "lose").exists()
    assert balances(postgres) == {"joe": 5}


def test_server_is_paused_in_a_transaction(servers, bank, postgres, background):
    servers.arm("before")
    call = background(bank.deposit, "joe", 5)
    pid = servers.held()
    os.kill(pid, signal.SIGSTOP)
    assert call.result() == 5  # by another server, once PostgreSQL has ended the transaction
    servers.release(pid)
    servers.arm("after")
    os.kill(pid, signal.SIGCONT)
    assert servers.held() == pid  # its commit has failed, and it has tried again
    assert balances(postgres) == {"joe": 5}


def test_deadline_ends_the_work(servers, bank, nodes, postgres):
    bank.deposit("joe", 5)
    with psycopg.connect(postgres.url) as db, pc.connect(nodes.address) as cluster:
        db.execute("SELECT FROM accounts FOR UPDATE")
        with pytest.raises((pc.OutcomeUnknown, TimeoutError)):
            cluster.proxy("bank", timeout=1).deposit("joe", 1)
        logs = [log for _, log in servers.processes.values()]
        wait_for("the server to give up", lambda: any("raised TimeoutError" in log.read_text() for log in logs))
    assert balances(postgres) == {"joe": 5}


def test_health_follows_the_database(servers, bank, nodes, postgres):
    def unhealthy():
        return nodes.run("ns", "members", "bank").count("health check")

    postgres.crash()
    try:
        wait_for("three unready members", lambda: unhealthy() == 3)
    finally:
        postgres.start()
    assert bank.deposit("joe", 5) == 5
    wait_for("ready members", lambda: not unhealthy())


def test_old_call_ids_are_pruned(servers, postgres):
    postgres.sql("INSERT INTO calls SELECT i, '{}', now() - interval '25 hours' FROM generate_series(1, 2500) i")
    postgres.sql("INSERT INTO calls VALUES ('recent', '{}', now() - interval '23 hours')")
    servers.fill(4)  # a server prunes when it starts
    wait_for("pruning", lambda: postgres.sql("SELECT id FROM calls") == [("recent",)])
