"""Tables from end to end: proxies, nodes and servers, all real."""

import contextlib
import copy
import json
import marshal
import random
import threading

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from replicas import restore, save_without_states, serve, status
from table_model import Account, Shelves, random_step
from waiting import wait_until

BOUND = 60
PATIENT = {"PCLUSTER_TIMEOUT": f"{BOUND}s"}  # for the commands of a LocalCluster


class Bank:
    def __init__(self):
        self.accounts = pc.Table()

    def open(self, count, padding=0, prefix="a"):
        self.accounts.update({f"{prefix}{i}": Account(i, ["x" * padding]) for i in range(count)})

    def deposit(self, name):
        self.accounts[name].balance += 1
        return self.accounts[name].balance

    @pc.read_only
    def total(self):
        return sum(account.balance for account in self.accounts.values())

    def names(self):
        self.index = pc.Table({name: (len(name),) for name in self.accounts})
        return {"all": self.index}


def serve_unready(cluster, name, obj):
    server = pc.Server(name, obj, replicated=True, cluster=cluster, drain_timeout=0, ttl=1)
    server.start()
    return contextlib.closing(server)


def test_state_is_saved_to_a_file_and_loaded(shared_cluster, tmp_path):
    nodes, file = shared_cluster, tmp_path / "bank.state"
    with pc.connect(nodes.address, timeout=BOUND) as cluster:
        bank = cluster.proxy("tables.files")
        with serve(cluster, "tables.files", Bank()), serve(cluster, "tables.files", Bank()):
            bank.open(3, 1 << 20)
            assert bank.deposit("a2") == 3
            assert bank.names() == {"all": {"a0": (2,), "a1": (2,), "a2": (2,)}}
            nodes.run("replicate", "save", "tables.files")
            assert 3 << 20 < status(nodes, "tables.files")["state_bytes"] < (3 << 20) + 5000
            assert "its tables have 3.0 of at most 256.0 MiB" in nodes.run("replicate", "status", "tables.files")
            assert bank.deposit("a2") == 4
        nodes.run("replicate", "end", "tables.files", "--force", "--file", str(file))
        assert marshal.loads(file.read_bytes())[0] == "pyro-cluster parts"

        with serve(cluster, "tables.files", Bank()):
            assert bank.total() == 0
            (tmp_path / "cut").write_bytes(file.read_bytes()[:-100])
            with pytest.raises(RuntimeError, match="unchanged: the file of the state is cut off"):
                nodes.run("replicate", "load", "tables.files", str(tmp_path / "cut"), "--backup", str(tmp_path / "1"))
            nodes.run("replicate", "load", "tables.files", str(file), "--backup", str(tmp_path / "2"))
            assert (bank.total(), bank.deposit("a2")) == (5, 5)


def test_initial_tables_are_no_large_plain_state(shared_cluster):
    bank = Bank()
    bank.open(2, 1 << 20)
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster, serve(cluster, "tables.initial", bank):
        assert cluster.proxy("tables.initial").total() == 1
        assert status(shared_cluster, "tables.initial")["plain_bytes"] < 1000


def test_full_table_fails_one_call_and_reruns_none(shared_cluster):
    runs = []

    def count_runs(call):
        runs.append(call.method)
        return contextlib.nullcontext()

    with (
        pc.connect(shared_cluster.address, timeout=BOUND) as cluster,
        serve(cluster, "tables.full", Bank(), max_table_bytes=2000, interceptors=[count_runs]),
    ):
        bank = cluster.proxy("tables.full")
        bank.open(2)
        depositor = threading.Thread(target=lambda: [bank.deposit("a0") for _ in range(30)])
        depositor.start()
        for _ in range(10):
            with pytest.raises(pc.PyroError, match="rolled back: .* max_table_bytes is 2,000"):
                bank.open(100)
        depositor.join()
        assert (bank.total(), runs.count("deposit"), runs.count("open")) == (31, 30, 11)
        with (
            Pyro5.api.Proxy(f"PYRO:tables.full@{shared_cluster.addresses[0]}") as stock,
            pytest.raises(PermissionError),
        ):
            stock.pc_get_state("snapshot", b"")


def outcome(function):
    try:
        return function()
    except KeyError:
        return KeyError


@pytest.mark.faults
@pytest.mark.parametrize("seed", range(2))
def test_tables_equal_dicts_through_faults(seed, tmp_path):
    rng, model = random.Random(seed), Shelves(dict)
    with (
        LocalCluster(1, env=PATIENT) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        contextlib.ExitStack() as stack,
    ):
        servers = [stack.enter_context(serve(cluster, "shelves", Shelves(pc.Table))) for _ in range(2)]
        shelves = cluster.proxy("shelves")

        def steps(model):
            for _ in range(25):
                step, before = random_step(rng), copy.deepcopy(vars(model))
                expected = outcome(lambda: model.step(*step))  # noqa: B023
                assert outcome(lambda: shelves.step(*step)) == expected  # noqa: B023
                if expected is KeyError:
                    model.__dict__ = before

        faults = ["failover", "rollback", "checkpoint", "leader", "restore", "load"] * 2
        for i, fault in enumerate(rng.sample(faults, len(faults))):
            steps(model)
            file = str(tmp_path / str(i))
            match fault:
                case "failover":
                    servers.pop(0).close()
                    servers.append(stack.enter_context(serve(cluster, "shelves", Shelves(pc.Table))))
                case "rollback":
                    with pytest.raises(pc.PyroError, match="rolled back"):
                        shelves.spoil(*random_step(rng))
                case "checkpoint":
                    nodes.run("replicate", "save", "shelves")
                case "leader":
                    nodes.kill(0)
                    nodes.start(0)
                case "restore":  # the servers go on, with deltas that the backup lacks
                    nodes.run("backup", "save", file)
                    shelves.step("create", "b", 0, 0)
                    shelves.step("put", "b", 99, 1)
                    restore(nodes, file)
                    nodes.run("replicate", "resume", "shelves")
                case "load":
                    nodes.run("replicate", "state", "shelves", "--file", file)
                    shelves.step("create", "b", 0, 0)
                    shelves.step("put", "b", 99, 1)
                    wait_until(lambda: all(server.ready.is_set() for server in servers))  # a load needs one in sync
                    nodes.run("replicate", "load", "shelves", file, "--backup", file + ".old")
            assert shelves.contents() == model.contents(), fault


def test_end_saves_the_state_and_only_a_new_server_creates_the_object(shared_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    nodes, name = shared_cluster, "tables.ended"
    with pc.connect(nodes.address, timeout=BOUND) as cluster, serve(cluster, name, Bank(), ttl=3) as earlier:
        bank = cluster.proxy(name)
        bank.open(1)
        assert bank.deposit("a0") == 1
        file = json.loads(nodes.run("replicate", "end", name, "--output", "json", "--timeout", "60s"))["file"]
        wait_until(lambda: not earlier.ready.is_set())
        assert name not in nodes.run("replicate", "list").split()

        with serve(cluster, name, Bank()):
            assert bank.total() == 0
            assert earlier.ready.wait(BOUND)
            nodes.run("replicate", "load", name, file, "--timeout", "60s")
        assert bank.total() == 1


@pytest.mark.faults
def test_large_tables_resume_after_a_restore_without_states(tmp_path):
    with (
        LocalCluster(1, ["--max-message-size", "2MiB"], PATIENT) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        serve(cluster, "bank", Bank(), ttl=3),
    ):
        bank = cluster.proxy("bank")
        for part in range(10):
            bank.open(1, 1 << 20, prefix=f"part{part}-")
        bank.deposit("part0-0")
        save_without_states(nodes, tmp_path / "backup")
        restore(nodes, tmp_path / "backup")
        nodes.run("replicate", "resume", "bank")
        assert bank.deposit("part9-0") == 1
        with serve(cluster, "bank", Bank()):  # the log has all of the state again
            assert status(nodes, "bank")["table_bytes"] > 10 << 20
            assert bank.total() == 2


@pytest.mark.faults
def test_restarted_server_does_not_replace_the_state_after_a_restore_without_states(tmp_path):
    with (
        LocalCluster(1, env=PATIENT) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        serve(cluster, "bank", Bank(), ttl=3) as holder,
    ):
        bank = cluster.proxy("bank")
        bank.open(5)
        save_without_states(nodes, tmp_path / "backup")
        restore(nodes, tmp_path / "backup")
        with serve_unready(cluster, "bank", Bank()):
            nodes.run("ns", "leave", "bank", holder.uri)  # it joins again, and is then the later member
            wait_until(lambda: holder.uri in str(status(nodes, "bank")))
            nodes.run("replicate", "resume", "bank")
            assert bank.total() == 10


class Ledger:
    """It cannot load the state of a Cashbox."""

    def __init__(self):
        self.cents = 0

    def add(self, cents):
        self.cents += cents
        return self.cents


class Cashbox:
    def __init__(self):
        self.euros = 0

    def add(self, euros):
        self.euros += euros
        return self.euros


@pytest.mark.faults
def test_server_that_has_refused_the_state_does_not_create_the_object_anew(tmp_path):
    with LocalCluster(1, env=PATIENT) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        with serve(cluster, "cash", Cashbox()):
            assert cluster.proxy("cash").add(5) == 5
        with serve_unready(cluster, "cash", Ledger()) as refusing:
            wait_until(lambda: "cannot load" in str(status(nodes, "cash")))
            nodes.run("replicate", "end", "cash", "--file", str(tmp_path / "state"))
            with cluster.lease(ttl=BOUND) as lease:
                refusing._role(cluster, health=None, guard=None).join(lease.id)
            assert "cash" not in nodes.run("replicate", "list").split()
