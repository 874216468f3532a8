"""pc.serve and pc.Server on a real cluster."""

import asyncio
import contextlib
import dataclasses
import enum
import gc
import http.client
import os
import signal
import socket
import subprocess
import sys
import threading
import types
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pydantic
import Pyro5.api
import Pyro5.errors
import Pyro5.socketutil
import pyro_cluster as pc
import pytest
from pyro_cluster._server import _probes
from pyro_cluster._server._address import choose_address
from pyro_cluster._server._expose import Interface
from waiting import wait_until

EXAMPLE = Path(__file__).parents[3] / "examples" / "python"
TTL = 9  # a server checks its membership three times as often, and gives a revocation no longer


@dataclasses.dataclass(slots=True)
class Shop:
    _price: int = 1
    entered: threading.Event = dataclasses.field(default_factory=threading.Event)
    release: threading.Event = dataclasses.field(default_factory=threading.Event)

    @property
    def price(self):
        return self._price

    @price.setter
    def price(self, price):
        self._price = price

    @pc.read_only
    def echo(self, value=None):
        return value

    async def double(self, value):
        await asyncio.sleep(0)
        return 2 * value

    def count(self, n):
        yield from range(n)

    async def count_async(self, n):
        for i in range(n):
            yield i

    def call_another(self):
        raise pc.NotExecuted("no warehouse")

    def block(self):
        self.entered.set()
        return self.release.wait(60)

    def _private(self):
        pass


def probe(port, path):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    finally:
        connection.close()


def test_plain_class_serves_stock_clients(shared_cluster):
    with (
        pc.Server("serve.plain", Shop(), cluster=shared_cluster.address, drain_timeout=0),
        Pyro5.api.Proxy(f"PYRONAME:serve.plain@{shared_cluster.addresses[0]}") as shop,
    ):
        shop.price = 5
        assert (shop.price, shop.echo(value=1), shop.double(2)) == (5, 1, 4)
        assert list(shop.count(3)) == list(shop.count_async(3)) == [0, 1, 2]
        with pytest.raises(Pyro5.errors.PyroError, match="NotExecuted in the remote method: no warehouse"):
            shop.call_another()
        with pytest.raises(AttributeError):
            shop._pyroInvoke("_private", (), {})
    assert not hasattr(Shop.echo, "_pyroExposed")


class Name(str, enum.Enum):
    GROUP = "enum.group"
    REPLICATED = "enum.replicated"


class Till:
    def total(self):
        return 1


@pytest.mark.parametrize("name", Name)
def test_a_name_may_be_the_member_of_an_enum(shared_cluster, name):
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server(name, Till(), cluster=cluster, replicated=name is Name.REPLICATED) as server,
    ):
        assert server.uri.startswith(f"PYRO:{name.value}@")
        assert cluster.proxy(name).total() == cluster.proxy(name.value).total() == 1


def test_class_with_expose_keeps_its_other_methods_local():
    class Guarded:
        @Pyro5.api.expose
        def public(self):
            pass

        def local(self):
            pass

    assert list(Interface.of(Guarded).methods) == ["public"]


@pytest.mark.parametrize("mode", ["session", "percall"])
def test_a_class_that_wants_several_instances_is_refused(mode):
    @Pyro5.api.behavior(instance_mode=mode)
    class Mailbox(Till): ...

    class Derived(Mailbox): ...

    for cls in Mailbox, Derived:
        with pytest.raises(TypeError, match=f"declares the instance mode '{mode}'"):
            pc.Server("serve.mailbox", cls())


def test_a_class_that_declares_no_other_mode_than_single_is_served():
    @Pyro5.api.behavior(instance_mode="single")
    class Single(Till): ...

    class Registered(Till): ...

    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        daemon.register(Registered)
    for cls in Single, Registered:
        pc.Server("serve.single", cls())


def test_class_methods_of_pydantic_are_not_exposed():
    class Model(pydantic.BaseModel):
        @classmethod
        def own(cls):
            pass

    assert Interface.of(Model).methods.keys() & {"own", "parse_file", "parse_raw", "model_rebuild"} == {"own"}


@pytest.mark.parametrize(
    ("args", "options", "error"),
    [
        ((Shop(), "shop"), {}, "the name comes first"),
        (("my shop", Shop()), {}, "without spaces"),
        (("shop", Shop), {}, "want an instance"),
        (("shop", object()), {}, "no public methods"),
        (("shop", Shop()), {"ttl": 0}, "ttl is 0"),
        (("shop", Shop()), {"max_concurrency": 0}, "want an integer of at least 1"),
        (("shop", Shop()), {"max_request_bytes": 1, "replicated": True}, "is for groups"),
        (("shop", Shop()), {"tls": True}, "a server's context"),
        (("shop", Shop()), {"allow": [Shop]}, "add replicated=True"),
        (("shop", Shop()), {"replicated": True}, "cannot save Shop.entered, Shop.release"),
    ],
)
def test_mistakes_are_named(args, options, error):
    with pytest.raises((TypeError, ValueError), match=error):
        pc.Server(*args, **options)


def test_an_asyncio_connection_needs_the_asyncio_server(shared_cluster):
    async def serve():
        async with await pc.aio.connect(shared_cluster.address) as cluster:
            pc.Server("shop", Shop(), cluster=cluster).start()

    with pytest.raises(TypeError, match=r"use pc\.aio\.Server"):
        asyncio.run(serve())


@pytest.mark.parametrize(("platform", "reuses"), [("linux", True), ("win32", False)])
def test_the_probe_port_is_not_shared_on_windows(monkeypatch, platform, reuses):
    with monkeypatch.context() as patch:
        patch.setattr(_probes, "sys", types.SimpleNamespace(platform=platform))
        probes = _probes.Probes("127.0.0.1", 0, {})
    with contextlib.closing(probes):
        assert bool(probes.socket.getsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR)) == reuses


@pytest.mark.parametrize(
    ("host", "advertise", "pod", "listen", "location"),
    [
        (None, None, "", "127.0.0.1", "127.0.0.1:7"),
        (None, None, "127.0.0.9", "127.0.0.9", "127.0.0.9:7"),
        ("0.0.0.0", None, "127.0.0.9", "0.0.0.0", "127.0.0.9:7"),
        ("[::1]", None, "127.0.0.9", "::1", "[::1]:7"),
        ("0.0.0.0", "shop.example:8", "", "0.0.0.0", "shop.example:8"),
        ("::", "::1", "", "::", "[::1]:7"),
    ],
)
def test_address(monkeypatch, host, advertise, pod, listen, location):
    monkeypatch.setenv("POD_IP", pod)
    address = choose_address(host, advertise, [("127.0.0.1", 9090)])
    assert (address.listen, address.location(7)) == (listen, location)


@pytest.mark.parametrize("advertise", ["", "0.0.0.0", "shop:x", "shop:70000", "a@shop", "http://shop"])
def test_bad_advertise(advertise):
    with pytest.raises(ValueError, match="advertise is"):
        choose_address("127.0.0.1", advertise, [])


@pytest.fixture
def port():
    """A free port. A socket that is bound to it, and does not listen, keeps the system from giving it to others."""
    with socket.socket() as claim:
        claim.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        claim.bind(("127.0.0.1", 0))
        yield claim.getsockname()[1]


@pytest.mark.faults
def test_drain_ends_calls_and_iterators_and_fails_none(shared_cluster, port):
    shop = Shop()
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        pc.Server("serve.drain", shop, cluster=cluster, http_port=port, drain_timeout=60) as server,
        Pyro5.api.Proxy(server.uri) as stock,
        ThreadPoolExecutor() as pool,
    ):
        assert server.ready.wait(60)
        assert probe(port, "/readyz") == 200
        proxy = cluster.proxy("serve.drain")
        blocked, items = pool.submit(proxy.block), proxy.count(3)
        assert shop.entered.wait(60)
        assert stock.echo(1) == 1
        with pc.Server("serve.drain", Shop(), cluster=cluster, drain_timeout=0):
            closed = pool.submit(server.close)
            wait_until(lambda: probe(port, "/readyz") == 503)
            assert probe(port, "/livez") == 200
            with pytest.raises(Pyro5.errors.ConnectionClosedError, match="did not run"):
                wait_until(lambda: proxy.double(1) != 2 or stock.echo())
            assert list(items) == [0, 1, 2]
            assert not closed.done()
            shop.release.set()
            assert blocked.result()
            closed.result()


@pytest.mark.faults
def test_rejoins_when_its_lease_is_revoked(shared_cluster, monkeypatch):
    leases = []
    with (
        pc.connect(shared_cluster.address) as cluster,
        Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{shared_cluster.addresses[0]}") as names,
    ):
        grant = cluster.lease
        monkeypatch.setattr(cluster, "lease", lambda ttl: leases.append(grant(ttl=ttl)) or leases[-1])
        with pc.Server("serve.lease", Shop(), cluster=cluster, ttl=TTL, drain_timeout=0) as server:
            names.revoke(leases[0].id)
            wait_until(lambda: len(leases) > 1 and server.uri in names.list("serve.lease").values())
        assert not names.list("serve.lease")


@pytest.mark.faults
def test_rejoins_when_removed(shared_cluster):
    with (
        pc.Server("serve.rejoin", Shop(), cluster=shared_cluster.address, ttl=TTL, drain_timeout=0) as server,
        Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{shared_cluster.addresses[0]}") as names,
    ):
        names.remove("serve.rejoin")
        wait_until(lambda: server.uri in names.list("serve.rejoin").values())
        assert server.ready.wait(60)


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # Pyro5 does not close a socket that it cannot bind.
def test_two_servers_cannot_share_a_port(shared_cluster, monkeypatch):
    create_socket = mock.Mock(wraps=Pyro5.socketutil.create_socket)
    monkeypatch.setattr(Pyro5.socketutil, "create_socket", create_socket)
    options = {"cluster": shared_cluster.address, "host": "127.0.0.1", "drain_timeout": 0}
    with pc.Server("serve.port", Shop(), **options) as first:
        with pytest.raises(OSError), pc.Server("serve.port", Shop(), port=Pyro5.api.URI(first.uri).port, **options):
            pass
        # Wine refuses the second server even with the option by which Windows would allow it.
        reuses = {call.kwargs["reuseaddr"] for call in create_socket.call_args_list if "bind" in call.kwargs}
        assert reuses == {sys.platform != "win32"}
    gc.collect()  # Otherwise a later test would get that warning.


@pytest.mark.faults
@pytest.mark.unix
def test_example_survives_its_servers(shared_cluster):
    env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
    servers = []

    def start():
        servers.append(
            subprocess.Popen([sys.executable, EXAMPLE / "bank.py"], env=env, stderr=subprocess.PIPE, text=True)
        )
        assert any("bank: ready" in line for line in servers[-1].stderr)

    def deposit():
        return subprocess.check_output([sys.executable, EXAMPLE / "client.py", "1"], env=env, text=True).strip()

    try:
        start()
        assert deposit() == "balance: 10"
        start()
        servers[0].kill()
        assert deposit() == "balance: 20"
        servers[1].send_signal(signal.SIGTERM)
        assert servers[1].wait(60) == 0
        start()
        with Pyro5.api.Proxy(f"PYRONAME:bank@{shared_cluster.addresses[0]}") as stock:
            assert stock.deposit("joe", 1) == "21"
    finally:
        for server in servers:
            server.kill()
            server.communicate()


@pytest.mark.faults
@pytest.mark.unix
def test_forked_child_does_not_stop_the_server(shared_cluster):
    with pc.Server("serve.fork", Shop(), cluster=shared_cluster.address, drain_timeout=0) as server:
        if (child := os.fork()) == 0:
            try:
                server.close()
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        with Pyro5.api.Proxy(f"PYRONAME:serve.fork@{shared_cluster.addresses[0]}") as shop:
            assert shop.echo(1) == 1


FORKING_SERVER = """
import os, sys
import pyro_cluster as pc

class Forker:
    def fork(self):
        if (child := os.fork()) == 0:
            print("forked", flush=True)
            sys.stdin.read()
            os._exit(0)
        return child

    def end(self, child):
        os.kill(child, 15)
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

pc.serve(sys.argv[1], Forker(), port=int(sys.argv[2]))
"""


@contextlib.contextmanager
def forking_server(shared_cluster, name, port=0):
    """Yield a server process, a stock proxy for it, and the id of a child that one of its methods has forked."""
    env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
    with (
        pc.connect(shared_cluster.address, timeout=60) as cluster,
        subprocess.Popen(
            [sys.executable, "-c", FORKING_SERVER, name, str(port)],
            env=env,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as server,
    ):
        try:
            wait_until(lambda: cluster.list(name))
            with Pyro5.api.Proxy(cluster.lookup(name)) as proxy:
                proxy._pyroTimeout = 60
                child = proxy.fork()
                assert server.stdout.readline()
                yield server, proxy, child
        finally:
            server.kill()


@pytest.mark.faults
@pytest.mark.unix
def test_forked_child_keeps_no_sockets_of_a_dead_server(shared_cluster, port):
    with forking_server(shared_cluster, "serve.orphan", port) as (server, proxy, _):
        server.kill()
        server.wait()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((proxy._pyroUri.host, proxy._pyroUri.port), 60).close()
        with pytest.raises(Pyro5.errors.ConnectionClosedError):
            proxy.fork()


@pytest.mark.faults
@pytest.mark.unix
def test_forked_child_has_the_usual_sigterm(shared_cluster):
    with forking_server(shared_cluster, "serve.sigterm") as (_, proxy, child):
        assert proxy.end(child) == -signal.SIGTERM
