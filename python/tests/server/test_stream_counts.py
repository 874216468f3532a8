"""How streams count in the metrics and in the status."""

import contextlib
import json
import threading
import time
import uuid

import Pyro5.api
import pyro_cluster as pc
import pytest
from prometheus_client import REGISTRY
from waiting import WAIT_TIMEOUT, wait_until


class Model:
    def open_slowly(self):
        time.sleep(1)  # From half a second on, a stock caller that hangs up has timed out.
        return iter(())

    def nested(self):
        yield iter("ab")

    def tokens(self, last="c"):
        yield "a"
        yield "b"
        if last == "error":
            raise RuntimeError("out of memory")
        yield threading.Lock() if last == "unsendable" else last

    async def tokens_async(self, last="c"):
        for token in self.tokens(last):
            yield token


class Served:
    def __init__(self, server):
        self.name, self.uri = server.name, server.uri

    def sample(self, metric, method, **labels):
        labels |= {"object": self.name, "method": method}
        return REGISTRY.get_sample_value(f"pyro_server_{metric}", labels) or 0

    def outcomes(self, method):
        return [self.sample("calls_total", method, outcome=each) for each in ("ok", "exception")]


@pytest.fixture
def served(shared_cluster):
    with pc.Server(f"model{uuid.uuid4().hex}", Model(), cluster=shared_cluster.address, drain_timeout=0) as server:
        yield Served(server)


@pytest.mark.parametrize("method", ["tokens", "tokens_async"])
def test_a_stream_counts_once_when_it_ends(served, cluster, method):
    open_stream = getattr(cluster.proxy(served.name), method)
    for ended in range(1, 4):  # The first call of a connection takes the slow path.
        assert list(open_stream()) == ["a", "b", "c"]
        assert served.outcomes(method) == [ended, 0]

    with pytest.raises(RuntimeError, match="out of memory"):
        list(open_stream("error"))
    assert served.outcomes(method) == [3, 1]

    tokens = open_stream()
    assert next(iter(tokens)) == "a"
    assert served.outcomes(method) == [3, 1]
    tokens.close()
    wait_until(lambda: served.outcomes(method) == [4, 1])
    assert served.sample("call_duration_seconds_count", method) == 5
    assert served.sample("received_bytes_total", method) > 0


@pytest.mark.parametrize("method", ["tokens", "tokens_async"])
def test_an_item_that_cannot_be_sent_fails_its_stream(served, cluster, method):
    with pytest.raises(Exception, match="lock"):
        list(getattr(cluster.proxy(served.name), method)("unsendable"))
    wait_until(lambda: any(served.outcomes(method)))
    assert served.outcomes(method) == [0, 1]


def test_a_stream_that_is_an_item_is_not_a_call(served):
    with Pyro5.api.Proxy(served.uri) as stock:
        assert [list(inner) for inner in stock.nested()] == [["a", "b"]]
    assert (served.outcomes("nested"), served.outcomes("None")) == ([1, 0], [0, 0])


def test_the_duration_of_a_stream_is_that_of_its_opening(served):
    with Pyro5.api.Proxy(served.uri) as stock:
        began = time.monotonic()
        tokens = stock.tokens()
        opening = time.monotonic() - began
        time.sleep(2 * opening)
        assert len(list(tokens)) == 3
    assert 0 < served.sample("call_duration_seconds_sum", "tokens") <= opening


def reported(nodes, served):
    (member,) = json.loads(nodes.run("ns", "members", served.name, "-o", "json"))
    return member.get("stats", {}).get("total", {})


def test_the_status_sees_that_a_stream_has_opened_too_late(served, shared_cluster):
    def time_out_and_ask():
        with Pyro5.api.Proxy(served.uri) as stock, contextlib.suppress(Pyro5.errors.TimeoutError):
            stock._pyroTimeout = 0.05
            stock.open_slowly()
        return reported(shared_cluster, served).get("late")

    assert wait_until(time_out_and_ask, interval=0.5)


def test_the_status_sees_that_all_streams_fail(served, shared_cluster):
    with pc.connect(shared_cluster.address, timeout=WAIT_TIMEOUT) as cluster:

        def fail_and_ask():
            with contextlib.suppress(RuntimeError):
                list(cluster.proxy(served.name).tokens("error"))
            stats = reported(shared_cluster, served)
            return stats.get("errors") and stats

        stats = wait_until(fail_and_ask, interval=0.2)
    assert stats["calls"] == stats["errors"]
