"""The servers' metrics, named like those of a Go server. Importing this adds them to the default registry."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

from prometheus_client import REGISTRY, Metric
from prometheus_client.core import CounterMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from ._gauges import GAUGES
from ._stats import BUCKETS, STATS

_BOUNDS = [*(f"{bound:g}" for bound in BUCKETS), "+Inf"]  # "1" as in Go, and not "1.0", so that they aggregate
_CONNECTIONS = {
    "connections_opened": "Connections of clients after a successful handshake.",
    "connections_closed": "Those of pyro_server_connections_opened_total that have ended.",
    "connections_failed": "Connections of clients that ended before or with a failed handshake.",
    "connections_refused": "Connections of clients beyond the server's limit.",
    "plain_connections_opened": "Those of pyro_server_connections_opened_total without TLS.",
    "plain_connections_closed": "Those of pyro_server_plain_connections_opened_total that have ended.",
}


class _ServerCollector(Collector):
    def describe(self) -> list[Metric]:
        return []  # claims no names, so that a program with such metrics of its own still starts

    def collect(self) -> Iterator[Metric]:
        STATS.catch_up()
        with STATS.lock:  # Calls and handshakes wait meanwhile, so copy.deepcopy would be too slow.
            methods = {key: stats.copy() for key, stats in STATS.methods.items()}
            connections = STATS.connections.copy()
        labels = ["object", "method"]
        calls = CounterMetricFamily("pyro_server_calls", "Answered calls, by outcome.", labels=[*labels, "outcome"])
        durations = HistogramMetricFamily(
            "pyro_server_call_duration_seconds", "Time from reading a request to having its reply.", labels=labels
        )
        received = CounterMetricFamily("pyro_server_received_bytes", "Bytes of requests.", labels=labels)
        sent = CounterMetricFamily("pyro_server_sent_bytes", "Bytes of replies.", labels=labels)
        for key, stats in methods.items():
            for outcome, count in stats.outcomes.items():
                calls.add_metric([*key, outcome], count)
            buckets = list(zip(_BOUNDS, itertools.accumulate(stats.buckets), strict=True))
            durations.add_metric(key, buckets, stats.seconds)
            received.add_metric(key, stats.received)
            sent.add_metric(key, stats.sent)
        yield from (calls, durations, received, sent)
        yield from GAUGES.collect()
        for name, text in _CONNECTIONS.items():
            yield CounterMetricFamily(f"pyro_server_{name}", text, connections[name])


REGISTRY.register(_ServerCollector())


def exposition(accept: str) -> tuple[str, bytes]:
    """Return the content type and the body of ``/metrics``, which has the application's metrics too."""
    encode, content_type = choose_encoder(accept)
    return content_type, encode(REGISTRY)
