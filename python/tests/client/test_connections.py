"""The pool, sessions, and the queue for connections."""

import contextlib
import contextvars
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import pyro_cluster as pc
import pytest
from pyro_cluster._client import _connect, _named_group, _pool
from pyro_cluster._codec import _annotations
from pyro_cluster._io._semaphore import Semaphore
from runtimes import blocking_only
from things import BOUND, Thing, daemon_of
from waiting import wait_until


@Pyro5.api.expose
class Mailbox:
    user = None

    def sign_in(self, user):
        self.user = user

    def whose(self):
        return self.user


@pytest.fixture
def daemon():
    """A stock daemon that has its open connections in ``clients``."""
    with daemon_of(thing := Thing()):
        daemon = thing._pyroDaemon
        daemon.clients = set()
        daemon.validateHandshake = lambda connection, _: daemon.clients.add(connection)
        daemon.clientDisconnect = daemon.clients.discard
        yield daemon


@pytest.fixture
def mailbox(daemon):
    return str(daemon.register(Mailbox, force=True))


@pytest.fixture
def quick_expiry(monkeypatch):
    monkeypatch.setattr(_pool, "_IDLE_TIMEOUT", 0.05)
    monkeypatch.setattr(_pool, "_SWEEP_INTERVAL", 0.02)


@pytest.mark.long
def test_many_names_need_few_connections_and_threads(cluster, daemon, monkeypatch):
    names, proxies = [uuid.uuid4().hex for _ in range(90)], []
    for name in names:
        cluster.register(name, daemon.register(Thing()))
        proxies.append(cluster.proxy(name))
        assert proxies[-1].echo(1) == 1
    wait_until(lambda: len(daemon.clients) <= 16)
    wait_until(lambda: sum(thread.name.startswith("pyro_cluster") for thread in threading.enumerate()) < 20)

    monkeypatch.setattr(_named_group, "_MAX_AGE", 0)
    cluster.register(names[-1], daemon.register(moved := Thing()))
    wait_until(lambda: cluster.proxy(names[-1]).change() and moved.runs)


def test_surplus_expires_but_no_session_or_iterator(quick_expiry, cluster, daemon, mailbox):
    proxy = cluster.proxy(daemon.register(Thing()))
    with cluster.proxy(mailbox) as ann:
        ann.sign_in("ann")
        kept, *others = [proxy.count(1) for _ in range(6)]
        assert [list(items) for items in others] == [[0]] * 5
        wait_until(lambda: proxy.echo(1) and len(daemon.clients) == 3)
        assert (ann.whose(), list(kept)) == ("ann", [0])


def test_a_block_has_its_own_session_and_ends_it(cluster, daemon, mailbox):
    outside = cluster.proxy(mailbox)
    outside.sign_in("outside")
    for user in ("ann", "joe"):
        with cluster.proxy(mailbox) as proxy:
            assert proxy.whose() is None
            proxy.sign_in(user)
            with proxy, pytest.raises(AttributeError):
                proxy.typo()
            assert proxy.whose() == user
    wait_until(lambda: len(daemon.clients) == 1)
    assert outside.whose() == "outside"


def test_a_proxy_never_gets_the_session_of_another(cluster, mailbox):
    ann, joe = cluster.proxy(mailbox), cluster.proxy(mailbox)
    ann.sign_in("ann")
    assert joe.whose() is None
    joe.sign_in("joe")
    with pytest.raises(AttributeError):
        joe.typo()
    assert (ann.whose(), joe.whose(), cluster.proxy(mailbox).whose()) == ("ann", "joe", None)


def test_the_limit_on_idle_connections_counts_all_proxies(cluster, daemon, mailbox):
    proxies = [cluster.proxy(mailbox) for _ in range(20)]
    assert [proxy.whose() for proxy in proxies] == [None] * 20
    wait_until(lambda: len(daemon.clients) == 16)


def test_the_connections_of_a_proxy_close_when_it_is_collected(connect, shared_cluster, daemon, monkeypatch):
    monkeypatch.setattr(_pool, "_SWEEP_INTERVAL", 3600)
    uri = daemon.register(Thing())
    with connect(shared_cluster.address, timeout=BOUND) as cluster:
        kept, dropped = cluster.proxy(uri), cluster.proxy(uri)
        items, port = dropped.count(2), kept.peer()
        assert dropped.peer() != port
        del dropped
        wait_until(lambda: len(daemon.clients) == 2)
        assert list(items) == [0, 1]
        wait_until(lambda: len(daemon.clients) == 1)
        assert kept.peer() == port


def test_proxies_share_connections_to_a_server_without_sessions(cluster, shared_cluster):
    with pc.Server(uuid.uuid4().hex, Thing(), cluster=shared_cluster.address, drain_timeout=0) as server:
        assert cluster.proxy(server.uri).peer() == cluster.proxy(server.uri).peer()


@blocking_only
def test_blocks_on_a_shared_proxy(cluster, mailbox):
    shared = cluster.proxy(mailbox)

    def visit(user):
        with shared as own:
            assert shared.whose() is None
            shared.sign_in(user)
            yield own

    ann, joe = visit("ann"), visit("joe")
    of_ann, of_joe = next(ann), next(joe)
    with ThreadPoolExecutor(1) as elsewhere:
        assert elsewhere.submit(shared.whose).result() is None
        assert elsewhere.submit(of_joe.whose).result() == "joe"
        elsewhere.submit(joe.close).result()
    assert (of_ann.whose(), of_joe.whose()) == ("ann", None)


def test_blocks_share_connections_to_a_server_without_sessions(cluster, shared_cluster):
    with pc.Server(uuid.uuid4().hex, Thing(), cluster=shared_cluster.address, drain_timeout=0) as server:
        with cluster.proxy(server.uri) as first:
            port = first.peer()
        with cluster.proxy(server.uri) as second:
            assert second.peer() == port


def test_waiters_are_served_in_order(connect, shared_cluster, daemon):
    order, thing = [], Thing()
    thing.echo = Pyro5.api.expose(lambda value: order.append(value))
    with connect(shared_cluster.address, timeout=BOUND, max_connections=1) as cluster, ThreadPoolExecutor(6) as pool:
        proxy = cluster.proxy(daemon.register(thing), Thing)
        pool.submit(lambda: proxy.echo(proxy.hold()))
        assert thing.entered.wait(BOUND)
        for i in range(5):
            pool.submit(proxy.echo, i)
            wait_until(lambda i=i: len(proxy._group.slots._waiting) > i)
        thing.proceed.set()
    assert order == [0, 1, 2, 3, 4, "held"]


@pytest.mark.parametrize("step", ["enqueue", "release"])
def test_an_interrupt_leaks_no_permit(shared_cluster, daemon, monkeypatch, step):
    with pc.connect(shared_cluster.address, timeout=BOUND, max_connections=1) as cluster:
        proxy = cluster.proxy(daemon.register(Thing()), Thing)
        slots = proxy._group.slots

        def release(*_):
            monkeypatch.undo()
            raise KeyboardInterrupt

        def enqueue(*args):
            release(Semaphore.enqueue(slots, *args))

        monkeypatch.setattr(slots, step, {"enqueue": enqueue, "release": release}[step])
        with pytest.raises(KeyboardInterrupt):
            proxy.echo(1)
        assert proxy.echo(2) == 2


def test_a_method_that_is_newer_than_the_connection(cluster, daemon):
    uri = daemon.register(Thing(), "upgraded")
    assert cluster.proxy(uri).echo(1) == 1
    daemon.register(Mailbox(), "upgraded", force=True)
    assert cluster.proxy(uri).whose() is None


def test_oneway_calls_wait_for_a_busy_server(cluster, daemon, monkeypatch):
    proxy = cluster.proxy(daemon.register(thing := Thing()))
    thing.proceed.set()
    port = proxy.peer()
    monkeypatch.setattr("pyro_cluster._client._connection._TRUST_ONEWAY", 0)
    monkeypatch.setattr("pyro_cluster._client._connect.CONNECT_TIMEOUT", 0.05)
    handle = daemon.handleRequest
    daemon.handleRequest = lambda connection: (time.sleep(0.1), handle(connection))
    proxy.notify()
    assert proxy.peer() == port


@blocking_only
def test_a_suspended_block_does_not_lend_its_session(cluster, mailbox):
    shared = cluster.proxy(mailbox)

    def visit():
        with shared as own:
            shared.sign_in("ann")
            yield own

    generator, dependency = visit(), contextlib.contextmanager(visit)()
    assert (next(generator).whose(), shared.whose()) == ("ann", None)
    own = contextvars.copy_context().run(dependency.__enter__)  # as a worker thread of FastAPI does
    assert (own.whose(), shared.whose()) == ("ann", None)
    with contextlib.ExitStack() as stack:
        stack.enter_context(contextlib.contextmanager(visit)())
        assert shared.whose() == "ann"


def test_a_block_returns_to_its_first_instance(cluster, daemon):
    with cluster.proxy(daemon.register(Thing())) as proxy:
        port = proxy.peer()
        assert [list(items) for items in (proxy.count(1), proxy.count(1))] == [[0], [0]]
        assert proxy.peer() == port


def test_the_handshake_is_copied(cluster, daemon, mailbox):
    seen, credentials = [], {"user": "ann"}
    daemon.validateHandshake = lambda _, value: seen.append(value["user"])
    ann = cluster.proxy(mailbox, handshake=credentials)
    credentials["user"] = "joe"
    ann.whose()
    assert set(seen) == {"ann"}


def test_a_huge_handshake_is_named_as_the_cause(connect, shared_cluster, monkeypatch):
    node = f"PYRO:Pyro.NameServer@{shared_cluster.address.split(',')[0]}"
    monkeypatch.setattr(_connect, "CONNECT_TIMEOUT", 60)
    # The call tries until its timeout. A busy machine needs a longer one to get through a single attempt.
    for timeout in 1, 10, 60:
        with connect(shared_cluster.address, timeout=60) as cluster, pytest.raises(pc.NotExecuted) as raised:
            cluster.proxy(node, handshake="x" * (16 << 20), timeout=timeout).ping()
        if "too large" in str(raised.value):
            return
    pytest.fail(f"got {raised.value}")


def test_a_refused_call_leaves_its_slot_to_open_sessions(connect, shared_cluster, daemon, mailbox):
    refused = threading.Event()

    def full(*_):
        if daemon.clients:
            refused.set()
            raise ConnectionError("no free workers")

    with connect(shared_cluster.address, timeout=BOUND, max_connections=1) as cluster, ThreadPoolExecutor(1) as pool:
        with cluster.proxy(mailbox) as ann:
            ann.sign_in("ann")
            daemon.validateHandshake = full
            other = pool.submit(cluster.proxy(mailbox).whose)
            assert refused.wait(BOUND)
            assert ann.whose() == "ann"
        assert other.result() is None


def test_idle_connections_take_a_quarter_of_the_files_and_end_no_session(cluster, daemon, mailbox, monkeypatch, caplog):
    monkeypatch.setattr(_pool, "max_open_files", lambda: 8)
    with daemon_of(thing := Thing()) as uri, cluster.proxy(mailbox) as ann:
        sessionless, clients = thing._pyroDaemon, set()
        sessionless.annotations = lambda: {_annotations.NO_SESSION: b""}
        sessionless.validateHandshake = lambda connection, _: clients.add(connection)
        sessionless.clientDisconnect = clients.discard
        ann.sign_in("ann")
        outside = cluster.proxy(mailbox)
        outside.sign_in("outside")
        items = cluster.proxy(uri).count(2)
        frequent = cluster.proxy(uri)
        port = frequent.peer()

        for _ in range(10):
            cluster.proxy(sessionless.register(Thing())).echo(1)
            assert frequent.peer() == port
        # Besides the two of the limit, there are the newest connection and that of the iterator.
        assert len(cluster._client._pool.servers[sessionless.locationStr]) == 3
        wait_until(lambda: len(clients) == 4)
        assert caplog.text.count("raise the limit of open files") == 1
        assert (ann.whose(), outside.whose(), list(items)) == ("ann", "outside", [0, 1])
