"""Rewriting all entries: in batches, through failovers, and by the command."""

import contextlib
import json
import random
import subprocess
import threading
from dataclasses import dataclass

import pyro_cluster as pc
import pytest
from deployments import Deployment
from migrating_program import DERIVES, FIRST, REMOVES, serving
from object_lives import count_loads
from pyro_cluster._settings import _config
from pyro_cluster.testing import LocalCluster, LocalReplica
from replicas import BOUND, serve, status
from waiting import wait_until

OLD = "@dataclass\nclass Account:\n    value: int\n"
PLAIN = "@dataclass\nclass Account:\n    funds: int\n"
RENAMES = f"""{PLAIN}
    def __setstate__(self, state):
        self.funds = state.get("value", state.get("funds"))
"""
FUNDS = "{key: each.funds for key, each in shop.accounts.items()}"


def filled(count):
    return Deployment(OLD, "table").write(f"for key in range({count}): shop.accounts[key] = Account(key)")


@pytest.mark.parametrize("seed", range(3))
def test_rewrite_misses_no_entry_during_changes_and_failovers(seed):
    rng, model = random.Random(seed), {key: key for key in range(300)}
    server = Deployment(RENAMES, "table", filled(300))
    while server.state.rewrite()["left"]:
        for key in rng.sample(sorted(model), 3):
            state = server.write(f"del shop.accounts[{key}]; shop.accounts[{key + 1000}] = Account({key})")
            del model[key]
            model[key + 1000] = key
        if rng.random() < 0.7:
            server = Deployment(RENAMES, "table", state)
    state = server.state.dump()
    assert list(Deployment(PLAIN, "table", state).read(FUNDS).items()) == list(model.items())


def test_successor_resumes_the_rewrite():
    server = Deployment(RENAMES, "table", filled(100))
    left = server.state.rewrite()["left"]
    assert 0 < left < 100
    successor = Deployment(RENAMES, "table", server.state.dump())
    assert successor.state.rewrite() == {"entries": 100, "left": left - (100 - left)}


def test_resumed_rewrite_covers_what_the_old_version_has_written_meanwhile():
    server = Deployment(RENAMES, "table", filled(100))
    server.state.rewrite()
    way_back = OLD + "    def __setstate__(self, state):\n        self.value = state.get('funds', state.get('value'))\n"
    state = Deployment(way_back, "table", server.state.dump()).write("shop.accounts[99].value = 7")
    state = Deployment(RENAMES, "table", state).rewrite()
    assert Deployment(PLAIN, "table", state).read("shop.accounts[99].funds") == 7


def test_rewrite_covers_all_tables_and_the_old_name_of_a_class():
    state = Deployment(OLD, "table").write(
        "shop.accounts[0] = Account(1); shop.more = [type(shop.accounts)({key: Account(key) for key in range(50)})]"
    )
    moved = OLD.replace("Account", "Wallet")
    state = Deployment(moved + "Account = Wallet", "table", state).rewrite()
    assert Deployment(moved, "table", state).read("shop.accounts[0].value + shop.more[0][49].value") == 50


def test_rewrite_loads_each_entry_a_bounded_number_of_times():
    small, large = (count_loads(Deployment(RENAMES, "table", filled(count)).rewrite) for count in (200, 800))
    assert 800 <= large < 4.4 * small


@dataclass
class Item:
    number: int


class Shop:
    def __init__(self, mapping=pc.Table):
        self.items = mapping({key: Item(key) for key in range(40)})

    def count(self):
        return len(self.items)


def test_local_replica_commits_the_rewrite(tmp_path, monkeypatch):
    with LocalReplica(Shop()) as replica:
        replica.save(tmp_path / "old")

    def upgrade(migrates):
        @dataclass
        class Item:
            amount: int
            if migrates:

                def __setstate__(self, state):
                    self.amount = state.get("number", state.get("amount"))

        Item.__qualname__ = "Item"
        monkeypatch.setitem(globals(), "Item", Item)

    upgrade(migrates=True)
    with LocalReplica(Shop(), tmp_path / "old") as replica:
        replica.rewrite()
        replica.save(tmp_path / "new")
    with pytest.raises(ValueError, match="closed"):
        replica.rewrite()

    upgrade(migrates=False)
    with LocalReplica(Shop(), tmp_path / "new") as replica:
        assert [each.amount for each in replica.snapshot().items.values()] == list(range(40))


def test_rewrite_that_exceeds_the_limit_fails_and_keeps_the_values():
    grows = PLAIN + "    memo: str = 'x' * 500\n" + RENAMES.removeprefix(PLAIN) + "        self.memo = 'x' * 500\n"
    server = Deployment(grows, "table", filled(100), max_table_bytes="20_000")
    with pytest.raises(pc.PyroError, match="max_table_bytes is 20,000"):
        server.rewrite()
    state = Deployment(grows, "table", server.state.dump()).rewrite()
    assert Deployment(PLAIN + "    memo: str\n", "table", state).read(FUNDS) == {key: key for key in range(100)}


def test_command_names_what_it_cannot_rewrite(shared_cluster):
    with pytest.raises(RuntimeError, match="rewrite.nothing is no replicated Python object"):
        shared_cluster.run("replicate", "rewrite", "rewrite.nothing")
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster, serve(cluster, "rewrite.dict", Shop(dict)):
        with pytest.raises(RuntimeError, match="rewrite.dict has no pc.Table, and needs no rewrite"):
            shared_cluster.run("replicate", "rewrite", "rewrite.dict")
        assert cluster.proxy("rewrite.dict").count() == 40


@pytest.mark.long
def test_refused_server_becomes_ready_after_the_command():
    with LocalCluster(1) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, contextlib.ExitStack() as stack:
        users = cluster.proxy("users")
        with serving(nodes, FIRST):
            users.add(0, 600)
        with serving(nodes, DERIVES):
            users.add(600, 606)
            stack.enter_context(serving(nodes, REMOVES, waits=False))
            wait_until(lambda: "which this version removes" in str(status(nodes, "users")))
            done = json.loads(nodes.run("replicate", "rewrite", "users", "--output", "json"))
            assert done == {"entries": 606, "left": 0}
            wait_until(lambda: "which this version removes" not in str(status(nodes, "users")))
        assert users.blocked() == 303


@pytest.mark.faults
@pytest.mark.parametrize("fault", ["primary", "node", "command"])
def test_command_outlasts_a_fault_while_the_object_serves(fault):
    count, added, stop = 6000, [], threading.Event()
    with LocalCluster(1) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, contextlib.ExitStack() as stack:
        users = cluster.proxy("users")
        with serving(nodes, FIRST):
            users.add(0, count)

        def write():
            while not stop.wait(0.05):
                start = count + 6 * len(added)
                added.append(users.add(start, start + 6))

        def start_command():
            command = [_config.find_program(), "replicate", "rewrite", "users", "--ns", nodes.address]
            process = stack.enter_context(subprocess.Popen(command, stderr=subprocess.PIPE, text=True))
            stack.callback(process.kill)
            return process

        with serving(nodes, DERIVES, slow=True) as primary, serving(nodes, DERIVES, slow=True):
            writer = threading.Thread(target=write)
            writer.start()
            stack.callback(stop.set)
            command = start_command()
            assert command.stderr.readline().startswith("rewritten ")
            if fault == "primary":
                primary.kill()
            elif fault == "node":
                nodes.kill(0)
                nodes.start(0)
            else:
                command.kill()
                command = start_command()
            _, progress = command.communicate(timeout=2 * BOUND)
            assert command.returncode == 0, progress
            stop.set()
            writer.join()
        with serving(nodes, REMOVES):
            assert added and users.blocked() == count // 2 + 3 * len(added)
