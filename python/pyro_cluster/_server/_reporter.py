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
# A member without news reports only this often. After news, the nodes need regular reports for _ACTIVE_FOR seconds,
# since they judge a service by how long it has been calm. Go's memberstats.Schedule has the same rule.
_IDLE_INTERVAL = 8.0
_ACTIVE_FOR = 62.0


class Reporter:
    """Sends the statistics periodically, until ``close``."""

    def __init__(self, client: Client, uri: str, dispatcher: Dispatcher) -> None:
        self._client, self._uri, self._dispatcher = client, uri, dispatcher
        self._started, self._closed = time.monotonic(), False
        self._accepted: dict[str, object] | None = None  # the latest counts that a node has taken
        self._accepted_at = self._active_until = -math.inf
        REACTOR.call_later(_INTERVAL, self._report)

    def close(self) -> None:
        self._closed = True
        REACTOR.cancel(self._report)

    def _report(self) -> None:
        dispatcher = self._dispatcher
        totals = dispatcher.totals.report()  # first, so that a call that ends meanwhile is not counted twice
        totals["items"] = dispatcher.iterators.delivered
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
        counts = totals | {"raised": None, "rejected": None}
        has_new_counts = totals["calls"] if self._accepted is None else counts != self._accepted
        if running or has_new_counts or totals["raised"] or totals["rejected"]:
            self._active_until = now + _ACTIVE_FOR
        is_due = now < self._active_until or now - self._accepted_at > _IDLE_INTERVAL - _INTERVAL / 2
        if is_due and self._send(stats):
            self._accepted, self._accepted_at = counts, now
        if not self._closed:
            REACTOR.call_later(_INTERVAL, self._report)

    def _send(self, stats: dict[str, object]) -> bool:
        """Send a report, and return whether a node has taken it."""
        name = self._dispatcher.name
        try:
            sending = self._client.read("report_stats", name, self._uri, stats, obj="Pyro.Cluster", timeout=_INTERVAL)
            return bool(run(sending))
        except Exception as error:  # noqa: BLE001 - the next report makes up for this one
            log.debug("%s: cannot report the statistics: %s", name, error)
            return False
