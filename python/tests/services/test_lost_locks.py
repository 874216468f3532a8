"""What the end of a block does if its lock was lost."""

import json
import os
import uuid

import pyro_cluster as pc
import pytest
from pyro_cluster._services import _lease
from runtimes import blocking_only
from waiting import wait_until

TTL = 3600  # so that no renewal notices a loss


@pytest.fixture
def name():
    return f"lost-{uuid.uuid4().hex}"


def revoke(nodes, name):
    locks = json.loads(nodes.run("ns", "locks", "--output", "json"))
    [lock] = (lock for lock in locks if lock["name"] == name)
    nodes.run("call", "PYRONAME:Pyro.NameServer", "revoke", lock["lease"])


@pytest.fixture(params=["paused", "revoked"])
def lose(request, shared_cluster, name, monkeypatch):
    def pause():
        awake = _lease._now
        monkeypatch.setattr(_lease, "_now", lambda: awake() + TTL)

    return pause if request.param == "paused" else lambda: revoke(shared_cluster, name)


def test_a_block_that_has_lost_its_lock_raises_and_the_lock_can_be_used_again(cluster, name, lose):
    lock = cluster.lock(name, ttl=TTL)
    with pytest.raises(pc.LockLost, match=name), lock:
        lose()
    assert cluster.holder(name) is None
    with lock:
        assert lock.held


def test_a_loss_replaces_no_other_exception(cluster, name, lose):
    def fail():
        lose()
        raise KeyError

    with pytest.raises(KeyError), cluster.lock(name, ttl=TTL):
        fail()


def test_an_election_ends_quietly_after_a_loss(cluster, name, lose):
    with cluster.elect(name, "host1", ttl=TTL):
        lose()


def test_release_is_quiet_after_a_loss(cluster, name, lose):
    lock = cluster.lock(name, ttl=TTL)
    assert lock.acquire()
    lose()
    lock.release()


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
@blocking_only
def test_a_forked_child_leaves_the_block_of_its_parent_quietly(cluster, name):
    pid, status = None, 1
    try:
        with cluster.lock(name, ttl=TTL):
            pid = os.fork()
        status = 0
    finally:
        if pid == 0:
            os._exit(status)
    assert os.waitpid(pid, 0)[1] == 0


def test_closing_the_connection_in_the_block_is_no_loss(cluster, name):
    with cluster.lock(name, ttl=TTL) as lock:
        cluster.close()
        assert not lock.held


def test_a_noticed_revocation_is_a_loss_after_the_connection_is_closed(cluster, shared_cluster, name):
    def be_revoked_and_close(lock):
        revoke(shared_cluster, name)
        wait_until(lock.lost.is_set)
        cluster.close()

    with pytest.raises(pc.LockLost), cluster.lock(name, ttl=3) as lock:
        be_revoked_and_close(lock)
