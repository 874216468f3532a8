"""LocalReplica opens the state files that the servers, the nodes and the command of each release have written."""

import subprocess
import sys

import ledger_program
import pytest
from ledger_program import Account, Ledger
from pyro_cluster.testing import LocalReplica
from released import PACKAGES, case, cluster_of, environment, run_in
from waiting import wait_until

pytestmark = pytest.mark.old_data

CASES = [case(release, "dict") for release in PACKAGES]
CASES += [case(release, "table") for release in PACKAGES if release != "0.3"]
DEPOSITS = """
ledger = cluster.proxy("ledger")
ledger.deposit("ann", 5)
ledger.deposit("joe", 2)
ledger.deposit("ann", 1)
"""


@pytest.mark.parametrize(("release", "container"), CASES)
def test_state_file_of_a_release_opens(tmp_path, release, container):
    path = tmp_path / "released.state"
    command = [sys.executable, ledger_program.__file__, "ledger", container]
    with cluster_of(release) as nodes, subprocess.Popen(command, env=environment(nodes, release)) as server:
        try:
            wait_until(lambda: "ledger" in nodes.run("ns", "list"))
            run_in(release, nodes, DEPOSITS)
            nodes.run("replicate", "state", "ledger", "--file", str(path))
        finally:
            server.kill()

    with LocalReplica(Ledger(container), path) as replica:
        replica.proxy().deposit("joe", 1)
        assert dict(replica.snapshot().accounts) == {"ann": Account(6), "joe": Account(3)}
