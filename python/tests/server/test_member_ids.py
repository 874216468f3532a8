"""A server with ``member=`` replaces its predecessor, which does not take the id back."""

import asyncio
import concurrent.futures
import contextlib
import threading
import uuid

import pyro_cluster as pc
import pytest
from things import names
from waiting import WAIT_TIMEOUT, wait_until

ID = "carts-1"


class Carts:
    def __init__(self, label=""):
        self.label = label
        self.has_begun, self.may_end = threading.Event(), threading.Event()

    def who(self):
        return self.label

    def slow(self):
        self.has_begun.set()
        self.may_end.wait(WAIT_TIMEOUT)
        return self.label


class Group:
    def __init__(self, cluster, nodes, stack):
        self.name = f"carts-{uuid.uuid4().hex}"
        self.cluster, self.nodes, self._stack = cluster, nodes, stack

    def serve(self, obj, **options):
        server = pc.Server(self.name, obj, cluster=self.cluster, **{"member": ID, "ttl": 3} | options)
        return self._stack.enter_context(server)

    def members(self):
        return {member["id"]: member for member in self.nodes.members(self.name)["members"]}

    def uris(self):
        return {id: member["uri"] for id, member in self.members().items()}


@pytest.fixture
def group(shared_cluster):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(pc.connect(shared_cluster.address, timeout=60))
        yield Group(cluster, stack.enter_context(names(shared_cluster)), stack)


def warnings_about_the_id(caplog):
    return [message for message in caplog.messages if ID in message]


@pytest.mark.parametrize("health", [None, lambda: True], ids=["plain", "checked"])
def test_an_overlapping_restart(group, caplog, health):
    carts, proxy = Carts("old"), group.cluster.proxy(group.name)
    old = group.serve(carts, health=health)
    wait_until(old.ready.is_set)
    assert group.uris() == {ID: old.uri}

    with concurrent.futures.ThreadPoolExecutor() as pool:
        running = pool.submit(proxy.slow)
        wait_until(carts.has_begun.is_set)
        new = group.serve(Carts("new"), health=health)
        wait_until(lambda: new.ready.is_set() and not old.ready.is_set())
        wait_until(lambda: proxy.who() == "new")
        assert not old.ready.wait(2)  # It checks its membership several times meanwhile.
        carts.may_end.set()
        assert running.result() == "old"

    old.close()
    assert group.uris() == {ID: new.uri}
    assert warnings_about_the_id(caplog) == [f"{group.name}: not ready: another server has taken the member id {ID!r}"]
    assert "no longer a member" not in caplog.text


def test_a_replaced_server_rejoins_when_the_id_is_free(group):
    old = group.serve(Carts())
    wait_until(old.ready.is_set)
    new = group.serve(Carts())
    wait_until(lambda: not old.ready.is_set())
    new.close()
    wait_until(old.ready.is_set)
    assert group.uris() == {ID: old.uri}


def test_a_server_that_has_lost_its_lease_does_not_take_the_id_back(group, caplog, monkeypatch):
    leases, grant = [], pc.Cluster.lease
    monkeypatch.setattr(
        pc.Cluster, "lease", lambda *args, **kwargs: leases.append(grant(*args, **kwargs)) or leases[-1]
    )
    old = group.serve(Carts())
    wait_until(old.ready.is_set)
    new = group.serve(Carts())
    group.nodes.revoke(leases[0].id)
    wait_until(lambda: leases[0].lost.is_set() and warnings_about_the_id(caplog))
    assert not old.ready.wait(2)
    assert group.uris() == {ID: new.uri}

    new.close()
    wait_until(old.ready.is_set)


def test_health_applies_to_the_id_only_while_the_server_has_it(group, caplog):
    group.serve(Carts(), health=lambda: False)
    wait_until(lambda: group.members()[ID]["reason"].startswith("unready"))
    new = group.serve(Carts())
    wait_until(lambda: warnings_about_the_id(caplog))
    wait_until(new.ready.is_set)
    assert group.members()[ID]["alive"]


def test_a_drained_id_stays_drained_after_a_restart(group):
    group.serve(Carts(), member="carts-2")  # The last member cannot be drained.
    old = group.serve(Carts())
    wait_until(old.ready.is_set)
    group.nodes.set_drained(group.name, ID, True)
    wait_until(lambda: not old.ready.is_set())
    old.close()
    assert ID not in group.members()

    new = group.serve(Carts())
    assert group.members()[ID]["reason"].startswith("drained")
    group.nodes.set_drained(group.name, ID, False)
    wait_until(new.ready.is_set)


def test_an_asyncio_server_takes_an_id(shared_cluster, group):
    async def serve():
        async with pc.aio.Server(group.name, Carts(), cluster=shared_cluster.address, member=ID) as server:
            assert group.uris() == {ID: server.uri}

    asyncio.run(serve())


@pytest.mark.parametrize("make", [pc.serve, pc.Server, pc.aio.Server])
@pytest.mark.parametrize(
    ("options", "error", "message"),
    [
        ({"member": 1}, TypeError, "member is 1: want"),
        ({"member": ""}, ValueError, "member is '': want"),
        ({"member": "carts-1\n"}, ValueError, "member is .*: want"),
        ({"member": ID, "replicated": True}, ValueError, "member is for groups"),
    ],
)
def test_a_wrong_id_is_refused(make, options, error, message):
    with pytest.raises(error, match=message):
        make("carts", [], **options)
