"""Tables beside the servers and nodes of a release that has none."""

import contextlib
import subprocess
import sys
import time

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from released import TODAY, await_member, cluster_of, environment, program

pytestmark = pytest.mark.releases

RELEASE = "0.3"
BOUND = 120


class Bank:
    def __init__(self):
        self.accounts = {"ann": 0}

    def deposit(self):
        self.accounts["ann"] += 1
        return self.accounts["ann"]

    def convert(self, to_table):
        self.accounts = pc.Table(self.accounts) if to_table else dict(self.accounts)


@contextlib.contextmanager
def serving(nodes, version):
    env = environment(nodes, version)
    with subprocess.Popen([sys.executable, __file__], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            yield server.stdout.readline().decode().strip()
            server.communicate(timeout=BOUND)
        finally:
            server.kill()


@pytest.mark.parametrize("nodes_version", [TODAY, RELEASE])
def test_released_server_never_takes_tables_over(nodes_version):
    with cluster_of(nodes_version) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        bank = cluster.proxy("bank")
        with serving(nodes, RELEASE):
            assert bank.deposit() == 1
        with contextlib.ExitStack() as later:
            with serving(nodes, TODAY):
                bank.convert(True)
                assert bank.deposit() == 2
                old = later.enter_context(serving(nodes, RELEASE))
                await_member(nodes, old, lambda member: "upgrade pyro_cluster on this server" in member["trouble"])
            with (
                Pyro5.api.Proxy(f"PYRO:bank@{nodes.address}") as stock,
                pytest.raises(Pyro5.errors.CommunicationError),
            ):
                stock.deposit()
            with serving(nodes, TODAY):
                assert bank.deposit() == 3
                bank.convert(False)
                await_member(nodes, old, lambda member: member["in_step"])
            assert bank.deposit() == 4


def test_tables_outlive_the_upgrade_of_the_nodes(tmp_path):
    with cluster_of(RELEASE) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster, serving(nodes, TODAY):
        bank = cluster.proxy("bank")
        bank.convert(True)
        assert bank.deposit() == 1
        nodes.kill(0)
        nodes._program = str(program(TODAY))
        nodes.start(0)
        count, deadline = 1, time.monotonic() + BOUND
        released = [program(RELEASE), "--ns", nodes.address, "replicate"]
        # It reads the whole state until the log format has risen, and a delta was committed.
        while subprocess.run([*released, "state", "bank"], capture_output=True, check=False).returncode == 0:
            assert bank.deposit() == (count := count + 1) and time.monotonic() < deadline
        assert bank.deposit() == count + 1
        command = [*released, "end", "bank", "--force", "--file", tmp_path / "state"]
        old = subprocess.run(command, capture_output=True, text=True, check=False)
        assert old.returncode and "upgrade this client" in old.stderr
        nodes.run("replicate", "resume", "bank")
        assert bank.deposit() == count + 2


if __name__ == "__main__":
    with pc.Server("bank", Bank(), replicated=True) as server:
        print(server.uri, flush=True)
        sys.stdin.read()
