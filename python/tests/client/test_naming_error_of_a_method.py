"""A NamingError says that the method has not run, so one that a method raises arrives as another class."""

import asyncio
import contextlib
import threading
import uuid

import Pyro5.api
import Pyro5.nameserver
import pyro_cluster as pc
import pytest


@Pyro5.api.expose
class Till:
    def pay(self):
        raise pc.NamingError("unknown name: mailer")

    def receipts(self):
        yield 1
        self.pay()

    def pay_all(self):
        raise ExceptionGroup("as of a TaskGroup", [KeyError("tea"), pc.NamingError("unknown name: mailer")])


@contextlib.contextmanager
def stock_server(served, object_id):
    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        uri = daemon.register(served, object_id)
        loop = threading.Thread(target=daemon.requestLoop)
        loop.start()
        try:
            yield str(uri)
        finally:
            daemon.shutdown()
            loop.join()


@pytest.fixture(scope="module")
def client(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        yield cluster


@pytest.fixture(scope="module", params=["stock", "package"])
def till(request, client):
    if request.param == "stock":
        with stock_server(Till(), "till") as uri:
            yield uri
    else:
        with pc.Server(f"till-{uuid.uuid4().hex}", Till(), cluster=client) as server:
            yield server.name


@contextlib.contextmanager
def replaced():
    with pytest.raises(pc.PyroError, match="^NamingError in the remote method: unknown name: mailer$") as raised:
        yield
    assert type(raised.value) is pc.PyroError
    assert isinstance(raised.value.__cause__, pc.NamingError)


def test_blocking_client(client, till):
    proxy = client.proxy(till)
    for _ in range(2):  # The second call begins on the fast path.
        with replaced():
            proxy.pay()
    with replaced():
        list(proxy.receipts())


def test_asyncio_client(shared_cluster, till):
    async def call():
        async with await pc.aio.connect(shared_cluster.address, timeout=60) as cluster:
            proxy = cluster.proxy(till)
            with replaced():
                await proxy.pay()
            with replaced():
                async for _ in await proxy.receipts():
                    pass

    asyncio.run(call())


@pytest.mark.parametrize("till", ["package"], indirect=True)
def test_member_of_an_exception_group(client, till):
    with pytest.raises(ExceptionGroup) as raised:
        client.proxy(till).pay_all()
    assert [type(each) for each in raised.value.exceptions] == [KeyError, pc.PyroError]


def test_name_servers_keep_the_class(client, shared_cluster):
    with stock_server(Pyro5.nameserver.NameServer(), "Pyro.NameServer") as stock:
        for uri in stock, f"PYRO:Pyro.NameServer@{shared_cluster.address.split(',')[0]}":
            with pytest.raises(pc.NamingError, match="unknown name"):
                client.proxy(uri).lookup("nobody-has-this-name")


@pytest.mark.parametrize(
    "text", ["the agent a1 is not here", "there is no agent a1", "the host site.a has no lease now: try again"]
)
def test_the_host_of_an_agent_keeps_the_class(client, text):
    @Pyro5.api.expose
    class Host:
        def call(self):
            raise pc.NamingError(text)

    with stock_server(Host(), "site.a") as uri, pytest.raises(pc.NamingError):
        client.proxy(uri).call()
