"""An outage ends when the nodes are back: each kind of outage and each length, with all kinds of programs at once."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
import runtimes
from pyro_cluster._client._core import Client
from pyro_cluster._services import _lease
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

TTL = 3.0
LENGTHS = TTL / 3, 2 * TTL, 10 * TTL


class Counter:
    def __init__(self):
        self.count = 0

    def add(self):
        self.count += 1
        return self.count


@contextlib.contextmanager
def all_nodes_stopped(nodes):
    nodes.kill(0)
    yield
    nodes.start(0)


@contextlib.contextmanager
def quorum_lost(nodes):
    followers = {0, 1, 2} - {nodes.leader()}
    for node in followers:
        nodes.kill(node)
    yield
    nodes.start(*followers)


@contextlib.contextmanager
def programs_cut_off(nodes):
    """The nodes work on, and get no request from this process."""
    ports = {address.rpartition(":")[2] for address in nodes.addresses}

    def cut(request):
        async def send(client, *args, **kwargs):
            if not any(port in str(client.config.nodes) for port in ports):
                return await request(client, *args, **kwargs)
            await client.runtime.sleep(0.1)
            raise pc.NotExecuted("no node answers")

        return send

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, "read", cut(Client.read))
        patch.setattr(Client, "write", cut(Client.write))
        yield


def start_servers(stack, address):
    """Return each kind of server, by its name."""
    servers = [
        pc.Server("plain", Counter(), cluster=address, ttl=TTL),
        pc.Server("checked", Counter(), cluster=address, ttl=TTL, health=lambda: True),
        pc.Server("replicated", Counter(), cluster=address, ttl=TTL, replicated=True),
    ]
    return {server.name: stack.enter_context(server) for server in servers}


def changes_after(client, revision):
    changes = []
    with client.watch(after=revision) as watch, contextlib.suppress(TimeoutError):
        while True:
            changes.append(watch.get(timeout=1))
    return changes


def check_service(servers, clients, address):
    for name, server in servers.items():
        wait_until(server.ready.is_set)
        for client in clients:
            assert client.proxy(name).add() > 0
        with Pyro5.api.Proxy(f"PYRONAME:{name}@{address.split(',')[0]}") as stock:
            assert stock.add() > 0


@pytest.mark.faults
def test_programs_outlast_outages():
    outages = [all_nodes_stopped, quorum_lost, programs_cut_off]
    with ThreadPoolExecutor(len(outages)) as pool:  # they mostly wait, each with a cluster of its own
        list(pool.map(check_outage, outages))


def check_outage(outage):
    with contextlib.ExitStack() as stack:
        nodes = stack.enter_context(LocalCluster(3 if outage is quorum_lost else 1))
        aio_connect = stack.enter_context(runtimes.asyncio_connect())
        clients = [stack.enter_context(connect(nodes.address, timeout=60)) for connect in (pc.connect, aio_connect)]
        servers = start_servers(stack, nodes.address)
        locks = [client.lock(f"lock{i}", ttl=TTL) for i, client in enumerate(clients)]
        locks += [client.elect(f"office{i}", "me", ttl=TTL) for i, client in enumerate(clients)]
        check_service(servers, clients, nodes.address)

        for length in LENGTHS:
            before = clients[0].revision()
            assert all(lock.acquire(timeout=60) for lock in locks)
            with outage(nodes):
                time.sleep(length)
                if length > TTL:
                    assert not any(lock.held for lock in locks)
            for lock in locks:
                lock.release()
            time.sleep(1.5 * TTL)  # a lease that nobody renews any more has expired by then
            check_service(servers, clients, nodes.address)

            departures = [change for change in changes_after(clients[0], before) if change.action == "left"]
            if outage is programs_cut_off:  # on a busy machine, even the short outage may outlast a lease
                assert departures or length < TTL
                assert all("expired" in change.reason for change in departures), departures
            else:
                assert not departures, f"{outage.__name__} for {length} s"


def test_a_lock_is_lost_when_the_machine_has_slept(cluster, monkeypatch):
    awake = _lease._now
    with pytest.raises(pc.LockLost), cluster.lock(f"outages.sleep.{id(cluster)}", ttl=3600) as lock:
        monkeypatch.setattr(_lease, "_now", lambda: awake() + 3600)
        assert not lock.held
        wait_until(lock.lost.is_set)
