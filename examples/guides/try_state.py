"""Loads a saved state into the Bank of table_bank.py, on a cluster of its own: python try_state.py FILE"""

import sys
import tempfile

import pyro_cluster as pc
from pyro_cluster.testing import LocalCluster
from table_bank import Bank

if __name__ == "__main__":
    with (
        tempfile.TemporaryDirectory() as scratch,
        LocalCluster(1) as nodes,
        pc.connect(nodes.address, timeout=300) as cluster,
        pc.Server("accounts", Bank(), replicated=True, cluster=cluster) as server,
    ):
        if not server.ready.wait(60):
            sys.exit("the server has not become ready")

        # This raises RuntimeError if the class cannot load the state.
        nodes.run("replicate", "load", "accounts", sys.argv[1], "--backup", f"{scratch}/empty.state", "--timeout", "5m")

        bank = cluster.proxy("accounts", Bank)
        print("accounts:", bank.count())
        print("total:", bank.total())
