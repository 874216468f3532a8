"""A name that is lost for a while, and a rollback past a contract."""

import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import pytest
from things import BOUND
from waiting import wait_until

SOLVER = """
import sys
import pyro_cluster as pc

class Solver:
    def version(self):
        return 1

pc.serve(sys.argv[1], Solver(), cluster=sys.argv[2], ttl=2)
"""


class Catalog:
    def price(self):
        return 1


class MarkedCatalog:
    @pc.read_only
    def price(self):
        return 1


@pytest.fixture
def paused_server(shared_cluster, request):
    """The name and process of a sole server that has been paused for longer than its lease."""
    name = f"joining.{request.node.name}"
    with (
        subprocess.Popen([sys.executable, "-c", SOLVER, name, shared_cluster.address]) as process,
        Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{shared_cluster.address.split(',')[0]}") as names,
    ):
        try:
            wait_until(lambda: name in names.list())
            process.send_signal(signal.SIGSTOP)
            wait_until(lambda: name not in names.list())
            yield name, process
        finally:
            process.kill()


def call_as_stock_client(name, cluster):
    with Pyro5.api.Proxy(f"PYRONAME:{name}@{cluster.address.split(',')[0]}") as proxy:
        return proxy.version()


@pytest.mark.long
def test_new_clients_wait_for_a_name_that_was_just_lost(connect, shared_cluster, paused_server):
    name, process = paused_server
    with connect(shared_cluster.address, timeout=BOUND) as cluster, ThreadPoolExecutor(2) as pool:
        calls = [
            pool.submit(lambda: cluster.proxy(name).version()),
            pool.submit(call_as_stock_client, name, shared_cluster),
        ]
        time.sleep(0.5)
        process.send_signal(signal.SIGCONT)
        assert [call.result() for call in calls] == [1, 1]


@pytest.mark.long
def test_the_name_of_a_dead_server_is_unknown_in_the_end(shared_cluster, paused_server):
    name, process = paused_server
    process.kill()
    process.wait()
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        with pytest.raises(Pyro5.errors.NamingError, match="unknown name"):
            cluster.proxy(name, timeout=2).version()
        with pytest.raises(Pyro5.errors.NamingError, match="unknown name"):
            call_as_stock_client(name, shared_cluster)


def test_a_variable_admits_a_rollback(shared_cluster, monkeypatch):
    def server(obj):
        return pc.Server("joining.catalog", obj, cluster=shared_cluster.address, drain_timeout=0)

    with server(MarkedCatalog()):
        monkeypatch.setenv("PCLUSTER_NEW_CONTRACT", "no")
        advice = "^cannot join group: the contract differs .* PCLUSTER_NEW_CONTRACT=1 .* new_contract=True"
        with pytest.raises(Pyro5.errors.NamingError, match=advice):
            server(Catalog()).start()

        monkeypatch.setenv("PCLUSTER_NEW_CONTRACT", "perhaps")
        with pytest.raises(ValueError, match="PCLUSTER_NEW_CONTRACT is 'perhaps'"):
            server(Catalog())

        monkeypatch.setenv("PCLUSTER_NEW_CONTRACT", "1")
        with server(Catalog()) as earlier:
            assert earlier.ready.wait(BOUND)
