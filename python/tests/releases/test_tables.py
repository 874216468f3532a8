"""Tables that were stored as one whole state, by nodes of a release that has no deltas."""

import contextlib
import subprocess
import sys

import pyro_cluster as pc
import pytest
from released import TODAY, cluster_of, environment, program, run_in

pytestmark = pytest.mark.old_data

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


def test_tables_outlive_the_upgrade_of_the_nodes():
    with cluster_of("0.3") as nodes:
        with serving(nodes, "0.4"):
            run_in("0.4", nodes, "bank = cluster.proxy('bank'); bank.convert(True); assert bank.deposit() == 1")
        nodes.kill(0)
        nodes._program = str(program(TODAY))
        nodes.start(0)
        with pc.connect(nodes.address, timeout=BOUND) as cluster:
            for balance in 2, 3:  # the second server loads what the first has added
                with serving(nodes, TODAY):
                    assert cluster.proxy("bank").deposit() == balance


if __name__ == "__main__":
    with pc.Server("bank", Bank(), replicated=True) as server:
        print(server.uri, flush=True)
        sys.stdin.read()
