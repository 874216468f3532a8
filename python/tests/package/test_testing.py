import os
import socket
import subprocess
import sys

import pytest
from pyro_cluster.testing import LocalCluster, _claim_ports
from waiting import wait_until


@pytest.mark.faults
def test_names_survive_the_leader_and_a_restart_of_all(local_cluster):
    assert os.environ["PCLUSTER_NS"] == local_cluster.address
    local_cluster.run("ns", "register", "kept", "PYRO:kept@localhost:1")
    former = local_cluster.kill_leader()
    assert local_cluster.leader() != former
    local_cluster.kill_leader()
    with pytest.raises(RuntimeError, match="only 1 of 3"):
        local_cluster.leader()
    for node in {0, 1, 2} - set(local_cluster._running):
        local_cluster.start(node)
    for node in range(3):
        local_cluster.kill(node)
    for node in range(3):
        local_cluster.start(node)
    assert "PYRO:kept@localhost:1" in local_cluster.run("ns", "lookup", "kept")


@pytest.mark.faults
def test_a_paused_leader_is_replaced(local_cluster):
    former = local_cluster.leader()
    local_cluster.pause(former)
    assert local_cluster.leader() != former


def test_close_frees_the_ports(monkeypatch, request):
    first, claim = _claim_ports()
    request.addfinalizer(claim.dup().close)  # keeps other clusters off the ports after close
    monkeypatch.setattr("pyro_cluster.testing._claim_ports", lambda: (first, claim))
    with LocalCluster(nodes=1) as cluster:
        host, port = cluster.address.split(":")
        socket.create_connection((host, port)).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((host, port))
    with pytest.raises(RuntimeError, match="not open"):
        cluster.leader()


def test_a_node_that_cannot_start_says_why():
    with pytest.raises(RuntimeError, match="no-such-flag"):
        LocalCluster(args=["--no-such-flag"]).open()


def test_a_failed_command_says_why(shared_cluster):
    with pytest.raises(RuntimeError, match="nobody-has-this"):
        shared_cluster.run("ns", "lookup", "nobody-has-this")


OWNER = """
from pyro_cluster.testing import LocalCluster
with LocalCluster(1) as cluster:
    print(cluster.address, flush=True)
    input()
"""


@pytest.mark.faults
def test_nodes_end_with_a_terminated_owner(tmp_path):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((host, int(port))) == 0

    env = os.environ | {"TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", OWNER], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as owner:
        host, port = owner.stdout.readline().split(":")
        assert listens()
        owner.terminate()
        owner.wait()
    wait_until(lambda: not listens())
