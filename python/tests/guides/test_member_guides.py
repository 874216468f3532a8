"""The examples that wait for a service, and that call every member."""

import contextlib
import os
import runpy
import subprocess
import sys
import uuid

import pyro_cluster as pc
import pytest
from manual import GUIDES
from things import names
from waiting import WAIT_TIMEOUT, wait_until

wait_until_reachable = runpy.run_path(GUIDES / "wait_for_prices.py")["wait_until_reachable"]
call_every_member = runpy.run_path(GUIDES / "every_member.py")["call_every_member"]


class Prices:
    def __init__(self, *errors):
        self.errors = list(errors)

    @pc.read_only
    def total(self, item):
        if self.errors:
            raise self.errors.pop()
        return 3


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=60) as cluster:
        yield cluster


@pytest.fixture
def name():
    return f"prices-{uuid.uuid4().hex}"


def test_the_programs_run(local_cluster):
    def run(program):
        return subprocess.check_output([sys.executable, GUIDES / program], text=True, timeout=WAIT_TIMEOUT)

    with pc.Server("prices", Prices(), member="prices-1"):
        assert run("wait_for_prices.py") == "the prices are reachable\n"
        assert run("every_member.py") == "prices-1 returned 3\n"


def test_the_wait_outlasts_an_unknown_name_and_an_unavailable_server(cluster, name):
    prices = Prices(pc.Unavailable("no database"))
    server = pc.Server(name, prices, cluster=cluster)

    def check():
        try:
            cluster.proxy(name).total("tea")
        except pc.NamingError:
            server.start()
            raise

    with contextlib.closing(server):
        wait_until_reachable(check)
    assert not prices.errors


def test_the_wait_ends_with_the_last_error(cluster, name):
    with pytest.raises(pc.NamingError, match=name):
        wait_until_reachable(lambda: cluster.proxy(name).total("tea"), timeout=0.1)


def test_each_member_has_its_result_or_its_error(shared_cluster, cluster, name):
    with (
        pc.Server(name, Prices(), cluster=cluster, member="working"),
        pc.Server(name, Prices(KeyError("tea")), cluster=cluster, member="raising"),
        names(shared_cluster) as nodes,
    ):
        with pc.Server(f"{name}-gone", Prices(), cluster=cluster) as gone:
            nodes.join(name, gone.uri, "dead")
        outcomes = call_every_member(cluster, name, lambda prices: prices.total("tea"))
    assert outcomes.pop("working") == 3
    assert {id: type(error) for id, error in outcomes.items()} == {"raising": KeyError, "dead": pc.NotExecuted}


def test_a_replicated_python_object_is_refused(cluster, name):
    with pc.Server(name, Prices(), cluster=cluster, replicated=True), pytest.raises(ValueError, match="replicated"):
        call_every_member(cluster, name, lambda prices: prices.total("tea"))


@pytest.mark.parametrize("mode", ["active", "primary"])
def test_a_replicated_go_object_is_refused(shared_cluster, cluster, name, mode):
    flags = ["--group", name, "--replicated", mode, "--ns", shared_cluster.address]
    with subprocess.Popen([os.environ["PCLUSTER_PROGRAM"], "loadtest", "serve", *flags]) as replica:
        try:
            wait_until(lambda: cluster.list(name))
            with pytest.raises(ValueError, match="replicated"):
                call_every_member(cluster, name, lambda counter: counter.read())
        finally:
            replica.kill()
