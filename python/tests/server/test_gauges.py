"""The gauges of running calls, queued calls and open streams."""

import os
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from model_site import ModelSite
from waiting import WAIT_TIMEOUT, wait_until

GAUGES = "running_calls", "queued_calls", "open_streams"


class Counter:
    def count(self):
        return 0


@pytest.fixture
def site(shared_cluster):
    with ModelSite(shared_cluster.address) as site:
        yield site


def gauges(site, method):
    return [site.gauge(name, method) for name in GAUGES]


def test_the_gauges_follow_calls_and_streams(site):
    model = site.serve(max_concurrency=1, max_concurrency_of={"generate": 2})
    assert gauges(site, "predict") == gauges(site, "version") == [0, 0, 0]
    proxy = site.proxy()
    streams = [proxy.generate(), proxy.generate(), proxy.chat()]
    assert gauges(site, "generate") == [0, 0, 2]
    assert gauges(site, "chat") == [0, 0, 1]

    with ThreadPoolExecutor() as pool:
        calls = [pool.submit(proxy.predict, holds=True) for _ in range(3)]
        wait_until(lambda: gauges(site, "predict") == [1, 2, 0])
        model.proceed.set()
        assert [call.result() for call in calls] == ["a cat"] * 3
    for stream in streams:
        list(stream)
    assert gauges(site, "predict") == gauges(site, "generate") == gauges(site, "chat") == [0, 0, 0]


def test_servers_of_one_name_are_added_up_until_they_close(site):
    site.serve()
    site.serve()
    proxy = site.proxy()
    streams = [proxy.generate(), proxy.generate()]
    assert len({next(stream) for stream in streams}) == 2
    assert gauges(site, "generate") == [0, 0, 2]
    site.servers[0].close()
    assert gauges(site, "generate") == [0, 0, 1]
    site.servers[1].close()
    assert gauges(site, "generate") == [None, None, None]


def test_a_replica_has_no_queue_to_report(site):
    with pc.Server(site.name, Counter(), cluster=site.address, replicated=True) as server:
        assert server.ready.wait(WAIT_TIMEOUT)
        assert gauges(site, "count") == [0, None, 0]


@pytest.mark.unix
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_does_not_report_its_parents_servers(site):
    site.serve()
    if (child := os.fork()) == 0:
        os._exit(gauges(site, "predict") != [None, None, None])
    assert os.waitpid(child, 0)[1] == 0
    assert gauges(site, "predict") == [0, 0, 0]
