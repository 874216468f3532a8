"""A migration that is under way passes between the last release and today's version."""

import subprocess

import pyro_cluster as pc
import pytest
from migrating_program import DERIVES, FIRST, REMOVES, serving
from pyro_cluster.testing import LocalCluster
from released import BOUND, LAST, TODAY, cluster_of, program, with_package
from replicas import status
from waiting import wait_until

pytestmark = pytest.mark.releases

WITHOUT_REWRITE = "0.10"


@pytest.mark.parametrize("releases", [(LAST, TODAY, LAST), (TODAY, LAST, TODAY)], ids="-".join)
def test_servers_take_over_from_each_other_while_entries_need_a_migration(releases):
    with cluster_of(TODAY) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        users = cluster.proxy("users")
        with serving(nodes, FIRST, env=with_package(releases[0])):
            users.add(0, 6)
        for turn, release in enumerate(releases, 1):
            with serving(nodes, DERIVES, env=with_package(release)):
                users.add(6 * turn, 6 * turn + 6)
                assert users.blocked() == 3 * turn + 3
                assert not status(nodes, "users").get("notes")

        with serving(nodes, REMOVES, waits=False) as refused:
            wait_until(lambda: "which this version removes" in str(status(nodes, "users")))
            refused.kill()
        with serving(nodes, DERIVES):
            nodes.run("replicate", "rewrite", "users")
        for release in releases:
            with serving(nodes, REMOVES, env=with_package(release)):
                assert users.blocked() == 12


def test_one_upgraded_node_rewrites_through_an_older_leader(monkeypatch):
    monkeypatch.setenv("PCLUSTER_PROGRAM", str(program(WITHOUT_REWRITE)))
    with LocalCluster(3) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        users = cluster.proxy("users")
        nodes.kill(2)
        with serving(nodes, FIRST):
            users.add(0, 60)
        nodes._program = str(program(TODAY))
        nodes.start(2)
        with serving(nodes, DERIVES):
            command = [program(TODAY), "replicate", "rewrite", "users", "--ns", nodes.address]
            subprocess.run(command, timeout=BOUND, check=True)
        with serving(nodes, REMOVES):
            assert users.blocked() == 30


def test_rewrite_says_that_the_server_is_too_old():
    with (
        cluster_of(TODAY) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        serving(nodes, DERIVES, env=with_package(WITHOUT_REWRITE)),
    ):
        cluster.proxy("users").add(0, 6)
        with pytest.raises(RuntimeError, match="the primary of users is too old to rewrite entries"):
            nodes.run("replicate", "rewrite", "users")
        assert cluster.proxy("users").blocked() == 3


def test_rewrite_says_that_the_nodes_are_too_old():
    with cluster_of(WITHOUT_REWRITE) as nodes:
        command = [program(TODAY), "replicate", "rewrite", "users", "--ns", nodes.address]
        done = subprocess.run(command, capture_output=True, text=True, timeout=BOUND, check=False)
        assert done.returncode and "too old to rewrite entries" in done.stderr
