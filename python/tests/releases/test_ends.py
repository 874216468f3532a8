"""A backup without events of release 0.5, which lacks the states of replicated objects."""

import contextlib
import logging
import os
import subprocess
import sys
import time

import pyro_cluster as pc
import pytest
from released import TODAY, cluster_of, environment, program, run_in
from waiting import wait_until

pytestmark = pytest.mark.old_data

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


def test_backup_of_a_release_starts_empty_only_if_allowed(tmp_path):
    backup = tmp_path / "backup"
    with cluster_of("0.5") as nodes, serving(nodes, "0.5", tmp_path / "first", ttl=3):
        run_in("0.5", nodes, "assert cluster.proxy('bank').deposit() == 1")
        assert run("0.5", nodes, "backup", "save", backup, "--no-events").returncode == 0
    with cluster_of(TODAY) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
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
