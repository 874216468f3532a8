"""Ends and backups without events, with the servers, nodes and commands of the releases."""

import contextlib
import json
import logging
import os
import signal
import subprocess
import sys
import time

import pyro_cluster as pc
import pytest
from released import TODAY, cluster_of, environment, program
from waiting import wait_until

pytestmark = pytest.mark.releases

BOUND = 120


class Bank:
    def __init__(self):
        self.balance = 0

    def deposit(self):
        self.balance += 1
        return self.balance


@contextlib.contextmanager
def serving(nodes, version, log, ttl=30):
    command, env = [sys.executable, __file__, str(ttl)], environment(nodes, version)
    with log.open("w") as errors, subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stderr=errors) as server:
        try:
            wait_until(lambda: "bank: ready" in log.read_text())
            yield server
        finally:
            server.kill()


def run(version, nodes, *args):
    env = os.environ | {"PCLUSTER_NS": nodes.address}
    return subprocess.run([program(version), *args], env=env, capture_output=True, text=True, check=False)


def restore(nodes, backup, version):
    directory = nodes._dir / "0"
    nodes.kill(0)
    directory.rename(nodes._dir / f"lost-{time.monotonic_ns()}")
    restored = run(version, nodes, "restore", backup, "--data-dir", directory)
    assert restored.returncode == 0, restored.stderr
    nodes.start(0)
    return restored.stderr


@pytest.mark.parametrize(("version", "misses_the_end"), [("0.4", False), ("0.5", True)])
def test_released_server_does_not_create_an_ended_object(tmp_path, version, misses_the_end):
    with (
        cluster_of(TODAY) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        serving(nodes, version, tmp_path / "old", ttl=3 if misses_the_end else 15) as old,
    ):
        assert cluster.proxy("bank").deposit() == 1
        refused = run(version, nodes, "replicate", "end", "bank")  # it would save no file
        assert refused.returncode and "--force" in refused.stderr
        if misses_the_end:
            old.send_signal(signal.SIGSTOP)
            wait_until(lambda: "PYRO:" not in nodes.run("replicate", "status", "bank"))
        nodes.run("replicate", "end", "bank", "--file", str(tmp_path / "state"))
        old.send_signal(signal.SIGCONT)
        wait_until(lambda: "bank was ended" in (tmp_path / "old").read_text())
        assert "bank" not in nodes.run("replicate", "list")
        with serving(nodes, version, tmp_path / "new"):
            assert cluster.proxy("bank").deposit() == 1


def test_released_node_gives_states_to_the_commands_of_today(tmp_path):
    backup = tmp_path / "backup"
    with cluster_of("0.5") as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        cluster.create_topic("orders")
        cluster.publish("orders", "lost")
        assert run(TODAY, nodes, "backup", "save", backup, "--no-events").returncode == 0  # it has no object yet
        with serving(nodes, TODAY, tmp_path / "first", ttl=3):
            assert cluster.proxy("bank").deposit() == 1
            assert run(TODAY, nodes, "backup", "save", backup, "--no-events").returncode == 0
        inspected = json.loads(run(TODAY, nodes, "backup", "inspect", backup, "-o", "json").stdout)
        assert (inspected["has_events"], inspected["without_state"]) == (False, [])

        restore(nodes, backup, "0.5")
        assert nodes.run("events", "replay", "orders") == ""
        nodes.run("replicate", "resume", "bank")
        with serving(nodes, TODAY, tmp_path / "second"):
            assert cluster.proxy("bank").deposit() == 2
            assert run(TODAY, nodes, "replicate", "end", "bank", "--file", tmp_path / "state").returncode == 0
            assert b"balance" in (tmp_path / "state").read_bytes()


def test_backup_of_a_release_starts_empty_only_if_allowed(tmp_path):
    backup = tmp_path / "backup"
    with cluster_of(TODAY) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        with serving(nodes, TODAY, tmp_path / "first", ttl=3):
            assert cluster.proxy("bank").deposit() == 1
            assert run("0.5", nodes, "backup", "save", backup, "--no-events").returncode == 0
        assert "It lacks the state of bank" in nodes.run("backup", "inspect", str(backup))
        assert "lacks the state of the replicated object bank" in restore(nodes, backup, TODAY)
        assert "lacks its state" in nodes.run("replicate", "status", "bank")

        wait_until(lambda: "PYRO:" not in nodes.run("replicate", "status", "bank"))
        with contextlib.closing(pc.Server("bank", Bank(), replicated=True, cluster=cluster, drain_timeout=0)) as server:
            server.start()
            nodes.run("replicate", "resume", "bank", "--allow-empty", "--timeout", f"{BOUND}s")
            assert cluster.proxy("bank").deposit() == 1


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with contextlib.closing(pc.Server("bank", Bank(), replicated=True, ttl=int(sys.argv[1]))) as server:
        server.start()
        sys.stdin.read()
