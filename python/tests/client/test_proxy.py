import asyncio
import os
import signal
import socket
import struct
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from pyro_cluster._client._keys import Keys
from pyro_cluster.testing import LocalCluster
from runtimes import blocking_only
from things import BOUND, Overdrawn, Point, Repeatable, Thing, daemon_of, group_of, names


@pytest.fixture
def thing():
    return Thing()


@pytest.fixture
def uri(thing):
    with daemon_of(thing) as uri:
        yield uri


@pytest.fixture
def silent():
    """The URI of a server that never answers its handshake."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield f"PYRO:silent@127.0.0.1:{listener.getsockname()[1]}"


@pytest.mark.parametrize("serializer", ["serpent", "msgpack", "json"])
def test_works_like_a_stock_proxy(cluster, thing, uri, serializer):
    proxy = cluster.proxy(uri, serializer=serializer)
    assert proxy.echo(value="x" * 300_000) == "x" * 300_000
    assert list(proxy.count(3)) == [0, 1, 2]
    with pytest.raises(KeyError) as raised:
        proxy.fail("key")
    assert "in fail" in "".join(raised.value._pyroTraceback)
    with pytest.raises(Overdrawn) as raised:
        proxy.fail("own")
    assert (raised.value.args, raised.value.by) == (("joe",), 3)
    with pytest.raises(pc.RemoteError, match="Local: 1"):
        proxy.fail("local")
    assert proxy.notify() is None
    assert thing.entered.wait(BOUND)


@blocking_only
def test_attributes_and_stop_iteration(cluster, uri):
    proxy = cluster.proxy(uri)
    proxy.size = 7
    assert proxy.size == 7
    assert not hasattr(proxy, "typo")
    with pytest.raises(StopIteration):
        proxy.fail("stop")


@blocking_only
def test_in_asks_the_server(cluster, uri):
    proxy = cluster.proxy(uri)
    assert "joe" in proxy
    assert "ann" not in proxy


@blocking_only
def test_in_falls_back_to_iteration(cluster):
    @Pyro5.api.expose
    class Squares:
        proceed = threading.Event()

        def __getitem__(self, index):
            return [0, 1, 4][index]

    with daemon_of(Squares()) as uri:
        assert 4 in cluster.proxy(uri)
        assert 2 not in cluster.proxy(uri)


def test_bytes_stay_bytes(cluster, uri):
    proxy, data = cluster.proxy(uri), bytes(range(256))
    assert proxy.describe(data) == repr(data)
    lookalikes = [{"data": "AQI=", "encoding": "base64", "name": "a"}, {"data": "!", "encoding": "base64"}]
    value = {"a": [data, (b"", 1)], "b": lookalikes}
    assert proxy.echo(value) == value
    with pytest.raises(TypeError, match="got bytes"):  # Go reads them, too
        cluster.proxy("Pyro.NameServer").grant(data)


def test_unknown_class_is_explained(cluster, uri):
    proxy = cluster.proxy(uri)
    with pytest.raises(Pyro5.errors.SerializeError, match=r"Point.*dataclasses\.asdict"):
        proxy.echo(Point(1))
    with pytest.raises(Pyro5.errors.SerializeError, match=r"the call ran.*Point.*dataclasses\.asdict"):
        proxy.point()


def test_calls_go_servers_and_reports_unknown_names(cluster):
    assert cluster.proxy("Pyro.NameServer").count() >= 1
    with pytest.raises(Pyro5.errors.NamingError, match="unknown name"):
        cluster.proxy("nobody has this name").echo(1)


@blocking_only
def test_iterator_keeps_its_connection_until_it_is_dropped(cluster, uri):
    proxy = cluster.proxy(uri)
    first, items = proxy.peer(), proxy.count(5)
    assert proxy.peer() != first
    assert next(items) == 0
    del items
    assert proxy.peer() == first


def test_lost_reply_is_repeated_only_by_contract(cluster, thing, uri):
    thing.drops = [True]
    with pytest.raises(pc.OutcomeUnknown):
        cluster.proxy(uri).change()
    assert len(thing.runs) == 1
    thing.drops = [True]
    assert cluster.proxy(uri, Repeatable).change() == 3


def test_numbered_call_keeps_its_key(cluster, thing):
    with daemon_of(thing, b"change=4\n") as uri:
        thing.drops = [True]
        cluster.proxy(uri).change()
        cluster.proxy(uri).change()
    assert thing.runs[0] == thing.runs[1]
    assert [struct.unpack("!16xQQ", key) for key in thing.runs] == [(1, 1), (1, 1), (2, 2)]


def test_slow_call_does_not_hold_up_keys():
    keys = Keys()
    slow = keys.next()
    for _ in range(1000):
        key = keys.next()
        number, floor = struct.unpack("!16xQQ", key.annotation)
        assert number - floor < 512
        key.finish()
    assert key.annotation[:16] != slow.annotation[:16]


def test_deadline_tells_the_outcome(cluster, thing, uri, silent):
    with pytest.raises(pc.NotExecuted):
        cluster.proxy(silent, Thing, timeout=0.05).change()
    for timeout in (0.1, 1, 10):  # on a loaded machine, a short deadline can pass before the call is sent
        with pytest.raises((pc.NotExecuted, pc.OutcomeUnknown)) as raised:
            cluster.proxy(uri, timeout=timeout).hold()
        if raised.type is pc.OutcomeUnknown:
            break
        assert not thing.entered.is_set()
    assert raised.type is pc.OutcomeUnknown


def test_threads_share_a_proxy(cluster, uri):
    with ThreadPoolExecutor(32) as pool:
        assert list(pool.map(cluster.proxy(uri).echo, range(200))) == list(range(200))


def test_close_ends_calls(cluster, thing, uri):
    proxy = cluster.proxy(uri)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(proxy.hold)
        assert thing.entered.wait(BOUND)
        cluster.close()
        assert isinstance(held.exception(BOUND / 2), pc.OutcomeUnknown)
    with pytest.raises(pc.NotExecuted, match="closed"):
        proxy.echo(1)


@blocking_only
@pytest.mark.unix
def test_interrupted_call_leaves_no_reply_behind(cluster, thing, uri):
    proxy, main = cluster.proxy(uri), threading.get_ident()
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    threading.Thread(target=lambda: thing.entered.wait(BOUND) and signal.pthread_kill(main, signal.SIGUSR1)).start()
    with pytest.raises(KeyboardInterrupt):
        proxy.hold()
    thing.proceed.set()
    signal.signal(signal.SIGUSR1, previous)
    assert proxy.echo(1) == 1


@blocking_only
@pytest.mark.unix
def test_forked_child_has_its_own_connections_and_keys(shared_cluster, cluster, thing):
    with daemon_of(thing, b"change=4\n") as uri:
        proxy = cluster.proxy(group_of(shared_cluster, uri))
        proxy.change()
        port = proxy.peer()
        if (child := os.fork()) == 0:
            status = 1
            try:
                proxy.change()
                shared = proxy.peer() == port
                cluster.close()
                status = int(shared)
            finally:
                os._exit(status)
        assert os.waitpid(child, 0)[1] == 0
        assert proxy.peer() == port
    assert thing.runs[0][:16] != thing.runs[1][:16]


def test_asyncio(shared_cluster, thing, uri):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND, max_connections=4) as cluster:
            proxy = cluster.proxy(uri)
            assert len(set(await asyncio.gather(*(proxy.peer() for _ in range(1000))))) <= 4
            await proxy.size.set(3)
            assert await proxy.size == 3
            assert [item async for item in await proxy.count(2)] == [0, 1]

            held = [asyncio.create_task(proxy.hold()) for _ in range(8)]  # half of them wait for a connection
            assert await asyncio.to_thread(thing.entered.wait, BOUND)
            for task in held:
                task.cancel()
            await asyncio.wait(held)
            assert all(task.cancelled() for task in held)
            assert await proxy.echo(1) == 1
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())


@pytest.mark.faults
def test_avoids_a_member_that_hangs(shared_cluster, cluster, uri, silent):
    proxy = cluster.proxy(group_of(shared_cluster, uri, silent))
    assert [proxy.change() for _ in range(20)] == list(range(1, 21))


@pytest.mark.faults
def test_follows_the_group_and_outlives_the_nodes(connect, local_cluster, thing, uri):
    with daemon_of(Thing()) as old, connect(local_cluster.address, timeout=BOUND) as cluster:
        name = group_of(local_cluster, old)
        proxy = cluster.proxy(name)
        proxy.change()
        with names(local_cluster) as server:
            server.leave(name, old)  # first, so that a proxy that knows the new member has forgotten the old
            server.join(name, uri)
        for _ in range(100 * BOUND):
            proxy.change()
            if thing.runs:
                break
            thing.entered.wait(0.01)
        for node in range(3):
            local_cluster.kill(node)
        assert proxy.change() == 2


@pytest.mark.faults
def test_repeats_a_call_whose_server_hangs_but_not_a_slow_one(shared_cluster, cluster, thing, uri):
    class Holder:
        @pc.read_only
        def hold(self): ...

    other = Thing()
    with daemon_of(other) as other_uri, ThreadPoolExecutor(1) as pool:
        held = pool.submit(cluster.proxy(group_of(shared_cluster, uri, other_uri), Holder).hold)
        while not (thing.entered.wait(0.01) or other.entered.is_set() or held.done()):
            pass
        first, second = (thing, other) if thing.entered.is_set() else (other, thing)
        probes = threading.Semaphore(0)
        first._pyroDaemon.validateHandshake = lambda *_: probes.release()
        assert probes.acquire(timeout=BOUND)
        assert not second.entered.is_set()

        first._pyroDaemon.validateHandshake = lambda *_: first.proceed.wait(BOUND)
        second.proceed.set()
        assert held.result(BOUND / 2) == "held"
        assert second.entered.is_set()


@pytest.mark.faults
def test_secret_goes_to_nodes_only(connect, tmp_path, thing, uri):
    secret = uuid.uuid4().hex
    file = tmp_path / "secret"
    file.write_text(secret)
    handshakes = []
    thing._pyroDaemon.validateHandshake = lambda _, value: handshakes.append(value)
    with LocalCluster(1, env={"PCLUSTER_SECRET_FILE": str(file)}) as nodes:
        with pytest.raises(pc.NotExecuted, match="no server admits"):
            connect(nodes.address, secret="wrong", timeout=BOUND)
        alias = nodes.address.replace("127.0.0.1", "localhost")  # the nodes advertise another name
        with connect(alias, secret=secret, timeout=BOUND) as cluster:
            cluster.proxy("Pyro.NameServer").register("thing", uri)
            assert cluster.proxy("thing").echo(1) == 1
    assert set(handshakes) == {"hello"}


def test_a_unix_socket_that_cannot_be_reached_leaves_the_call_not_executed(cluster):
    with pytest.raises(pc.NotExecuted):
        cluster.proxy("PYRO:thing@./u:no-such-socket", timeout=0.2).echo(1)
