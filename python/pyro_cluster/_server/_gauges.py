"""The gauges of a process's servers. A scrape reads them from the servers' own tables, so calls pay nothing."""

from __future__ import annotations

import collections
import contextlib
from collections.abc import Callable, Iterable, Iterator

from prometheus_client import Metric
from prometheus_client.core import GaugeMetricFamily

from .._io._process import PerProcess
from ._context import CallInfo
from ._dispatch import Dispatcher


class Gauges:
    _dispatchers = PerProcess[set[Dispatcher]](lambda _: set())

    @contextlib.contextmanager
    def covering(self, dispatcher: Dispatcher) -> Iterator[None]:
        self._dispatchers.add(dispatcher)
        try:
            yield
        finally:
            self._dispatchers.discard(dispatcher)

    def collect(self) -> Iterator[Metric]:
        servers = self._dispatchers.copy()
        members = [server for server in servers if not server.is_replicated]  # A replica's calls queue at the leader.
        yield _gauge("running_calls", "Calls whose methods are running.", servers, Dispatcher.running_calls)
        yield _gauge("queued_calls", "Calls that wait for a place under a limit.", members, Dispatcher.queued_calls)
        yield _gauge("open_streams", "Streams that have not ended.", servers, lambda server: server.iterators.calls())


def _gauge(
    name: str, text: str, servers: Iterable[Dispatcher], calls_of: Callable[[Dispatcher], list[CallInfo]]
) -> Metric:
    totals = collections.Counter[tuple[str, str]]()
    for server in servers:
        counts = collections.Counter(call._member for call in calls_of(server))
        # Idle methods report 0, or an average over the servers would leave the idle ones out.
        for method in *server.interface.methods, *server.interface.properties:
            totals[server.name, method] += counts[method]
    gauge = GaugeMetricFamily(f"pyro_server_{name}", text, labels=["object", "method"])
    for labels, total in totals.items():
        gauge.add_metric(labels, total)
    return gauge


GAUGES = Gauges()
