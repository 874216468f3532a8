"""Sends a member's statistics to the nodes, which evaluate its service and compare it with its peers."""

from __future__ import annotations

import logging
import math
import time

from .._client._core import Client
from .._io._runtime import run
from ._dispatch import Dispatcher
from ._reactor import REACTOR

log = logging.getLogger("pyro_cluster.serve")

_INTERVAL = 2.0


class Reporter:
    """Sends the statistics periodically, until ``close``."""

    def __init__(self, client: Client, uri: str, dispatcher: Dispatcher) -> None:
        self._client, self._uri, self._dispatcher = client, uri, dispatcher
        self._started, self._closed = time.monotonic(), False
        REACTOR.call_later(_INTERVAL, self._report)

    def close(self) -> None:
        self._closed = True
        REACTOR.cancel(self._report)

    def _report(self) -> None:
        dispatcher = self._dispatcher
        totals = dispatcher.totals.report()  # first, so that a call that ends meanwhile is not counted twice
        running = dispatcher.running_calls()
        failed, text = dispatcher.latest_error
        now = time.monotonic()
        stats = totals | {
            "uptime": now - self._started,
            "running": len(running),
            "running_in_time": sum(now < call._deadline < math.inf for call in running),
            "running_late": sum(call._deadline <= now for call in running),
            "oldest": max([0.0, *(now - call._began for call in running)]),
            "overdue": max([0.0, *(now - call._deadline for call in running)]),
            "error": text,
            "error_age": now - failed if text else 0.0,
        }
        try:
            run(
                self._client.read(
                    "report_stats", dispatcher.name, self._uri, stats, obj="Pyro.Cluster", timeout=_INTERVAL
                )
            )
        except Exception as error:  # noqa: BLE001 - the next report makes up for this one
            log.debug("%s: cannot report the statistics: %s", dispatcher.name, error)
        if not self._closed:
            REACTOR.call_later(_INTERVAL, self._report)
