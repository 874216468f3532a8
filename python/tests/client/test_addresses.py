"""Addresses that lead elsewhere than they seem to."""

import json
import os
import subprocess

import pyro_cluster as pc
import pytest
from pyro_cluster._server._address import choose_address
from pyro_cluster.testing import LocalCluster


class Till:
    def __init__(self):
        self.total = 0

    def add(self):
        self.total += 1
        return self.total


def test_a_wildcard_of_ipv4_is_not_published_under_an_address_of_ipv6(monkeypatch):
    monkeypatch.setenv("POD_IP", "fd00::7")
    with pytest.raises(ValueError, match=r"0\.0\.0\.0.*fd00::7.*host='::'"):
        choose_address("0.0.0.0", None, [])
    assert choose_address("::", None, []).location(7) == "[fd00::7]:7"
    assert choose_address("0.0.0.0", "10.0.0.7", []).location(7) == "10.0.0.7:7"


@pytest.mark.faults
def test_nodes_are_used_through_their_published_ports(connect):
    # Nothing listens at the advertised addresses, as if they were inside the network of some containers.
    with LocalCluster(args=["--advertise", "127.0.0.9", "--raft-advertise", "127.0.0.1"]) as nodes:
        with pc.connect(nodes.address, timeout=60) as every:
            every.create_topic("jobs")  # which waits for a leader
        members = json.loads(nodes.run("cluster", "members", "--output", "json"))
        follower = next(each["pyro"] for each in members if each["role"] != "leader").replace(".9:", ".1:")
        with pc.Server("till", Till(), replicated=True, cluster=nodes.address), connect(follower, timeout=60) as one:
            till = one.proxy("till")
            assert [till.add(), till.add()] == [1, 2]
            assert nodes.run("call", "PYRONAME:till", "add").strip() == "3"
            one.publish("jobs", "job")

        with connect(nodes.address, timeout=60) as every, every.subscribe("jobs", durable="workers") as jobs:
            assert next(iter(jobs)).data == "job"

        # Only the leader hands out jobs.
        with (
            connect(follower, timeout=5) as one,
            pytest.raises(pc.NotExecuted, match="set advertise"),
            one.subscribe("jobs", durable="workers"),
        ):
            pass
        command = [os.environ["PCLUSTER_PROGRAM"], "events", "sub", "jobs", "--durable", "workers", "--ns", follower]
        refused = subprocess.run([*command, "--timeout", "5s"], capture_output=True, text=True, check=False, timeout=60)
        assert "set advertise" in refused.stderr
