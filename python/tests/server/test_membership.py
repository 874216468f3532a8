"""How a server learns where it stands in its group."""

import uuid

import pyro_cluster as pc
import pytest
from pyro_cluster._client._core import Client
from things import BOUND, names
from waiting import wait_until


@pytest.mark.parametrize("health", [None, lambda: True], ids=["plain", "checked"])
def test_a_server_follows_its_standing_without_reading_its_group(shared_cluster, monkeypatch, health):
    asked, read, name = set(), Client.read, uuid.uuid4().hex

    def record(client, method, *args, **kwargs):
        asked.add(method)
        return read(client, method, *args, **kwargs)

    monkeypatch.setattr(Client, "read", record)
    server = pc.Server(name, [], cluster=shared_cluster.address, ttl=2, health=health, drain_timeout=0)
    peer = pc.Server(name, [], cluster=shared_cluster.address, drain_timeout=0)  # The last member cannot be drained.
    with server, peer, names(shared_cluster) as nodes:
        assert server.ready.wait(BOUND)
        nodes.set_drained(name, server.uri, True)
        wait_until(lambda: not server.ready.is_set())
        nodes.leave(name, server.uri)
        wait_until(lambda: not nodes.missing_members([[name, server.uri]]))
    assert asked.isdisjoint({"members", "list"})


def test_a_server_reads_its_group_if_the_nodes_take_no_report(shared_cluster, monkeypatch):
    read = Client.read

    def refuse_reports(client, method, *args, **kwargs):
        if method == "report":
            raise PermissionError(method)
        return read(client, method, *args, **kwargs)

    monkeypatch.setattr(Client, "read", refuse_reports)
    with pc.Server(uuid.uuid4().hex, [], cluster=shared_cluster.address, drain_timeout=0) as server:
        assert server.ready.wait(BOUND)
