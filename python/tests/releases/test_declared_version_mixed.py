"""A state with a state_version beside the servers of the releases before 0.6, which lack that argument."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pyro_cluster as pc
import pytest
from released import RECORDED, TODAY, await_member, cluster_of, environment, with_package

pytestmark = pytest.mark.releases

BOUND = 120


class Bank:
    def __init__(self, mapping):
        self.accounts = {"ann": 0} if mapping == "dict" else pc.Table({"ann": 0})

    def deposit(self):
        self.accounts["ann"] += 1
        return self.accounts["ann"]

    @pc.read_only
    def balance(self):
        return self.accounts["ann"]


@contextlib.contextmanager
def serving(nodes, package, mapping, *version):
    command, env = [sys.executable, __file__, mapping, *version], environment(nodes, package)
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            yield server.stdout.readline().decode().strip()
            server.communicate(timeout=BOUND)
        finally:
            server.kill()


@pytest.mark.parametrize("mapping", ["dict", "table"])
def test_released_standbys_refuse_the_state_from_the_first_write_with_a_version(mapping):
    with cluster_of(TODAY) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        bank = cluster.proxy("bank")
        with serving(nodes, TODAY, mapping):
            assert bank.deposit() == 1
        with serving(nodes, TODAY, mapping, "2"), contextlib.ExitStack() as stack:
            assert bank.balance() == 1
            standbys = [stack.enter_context(serving(nodes, release, mapping)) for release in ("0.4", "0.5")]
            for uri in standbys:
                await_member(nodes, uri, lambda member: member["in_step"])
            assert bank.deposit() == 2
            for uri in standbys:
                await_member(nodes, uri, lambda member: "format 3: upgrade pyro_cluster" in member["trouble"])


@pytest.mark.parametrize("mapping", ["dict", "table"])
@pytest.mark.parametrize("release", ["0.5", RECORDED[-1]])
def test_state_without_a_version_has_the_bytes_of_a_release(mapping, release):
    program = (
        "import sys, test_declared_version_mixed as this\n"
        "from pyro_cluster._state._replica_state import ReplicaState\n"
        f"state = ReplicaState('bank', this.Bank({mapping!r}))\n"
        "state.call(this.Bank.deposit, False)\n"
        "sys.stdout.buffer.write(state.dump())"
    )

    def saved_by(package):
        env = with_package(package)
        return subprocess.check_output([sys.executable, "-c", program], env=env, cwd=Path(__file__).parent)

    assert saved_by(TODAY) == saved_by(release)


if __name__ == "__main__":
    options = {"state_version": int(sys.argv[2])} if sys.argv[2:] else {}
    with pc.Server("bank", Bank(sys.argv[1]), replicated=True, **options) as server:
        print(server.uri, flush=True)
        sys.stdin.read()
