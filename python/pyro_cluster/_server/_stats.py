"""What the servers of this process count. Updating prometheus_client's own metrics would slow every call."""

from __future__ import annotations

import bisect
import collections
import math
import threading
from typing import Any

from .._io._process import PerProcess
from .._tally import Tally

BUCKETS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
SLOW = 0.5  # seconds, as in Go
_TIMED_OUT = 0.9  # the share of its deadline after which a cancelled call has timed out, as in Go
_BATCH = 64  # count_later buffers this many calls.
OK, EXCEPTION, NOT_EXECUTED = "ok", "exception", "not_executed"
UNKNOWN = "unknown"
"""The label for all methods that an object lacks, so that callers cannot create new time series."""


class MethodStats:
    __slots__ = ("buckets", "outcomes", "received", "seconds", "sent")

    def __init__(self) -> None:
        self.outcomes = dict.fromkeys((OK, EXCEPTION, NOT_EXECUTED), 0)
        self.buckets = [0] * (len(BUCKETS) + 1)  # not cumulative
        self.seconds = 0.0
        self.received = self.sent = 0

    def count(self, outcome: str, seconds: float, received: int, sent: int) -> None:
        self.outcomes[outcome] += 1
        self.buckets[bisect.bisect_left(BUCKETS, seconds)] += 1
        self.seconds += seconds
        self.received += received
        self.sent += sent

    def copy(self) -> MethodStats:
        copied = MethodStats()
        copied.outcomes = self.outcomes.copy()
        copied.buckets = self.buckets.copy()
        copied.seconds, copied.received, copied.sent = self.seconds, self.received, self.sent
        return copied


class Totals:
    """The calls of one server. Threads share it without a lock, and may lose a count."""

    def __init__(self) -> None:
        self._outcomes = dict.fromkeys((OK, EXCEPTION, NOT_EXECUTED), 0)
        self._late, self._slow, self._seconds = 0, 0, 0.0
        self.raised = Tally()
        self.rejected = Tally()
        """Denials and unknown methods. They say nothing about this member, and count only for its service."""

    def count(self, outcome: str, seconds: float, late: bool) -> None:
        self._outcomes[outcome] += 1
        if late and outcome != NOT_EXECUTED:
            self._late += 1
        if seconds > SLOW:
            self._slow += 1
        self._seconds += seconds

    def count_abandoned(self, seconds: float, timeout: float) -> None:
        """Count a call whose caller has hung up. A timeout counts as a late call, and a cancellation not at all."""
        late_after = SLOW if timeout == math.inf else _TIMED_OUT * timeout
        if seconds >= late_after:
            self.count(OK, seconds, late=True)

    def report(self) -> dict[str, object]:
        """Return the counts so far, and the classes of the errors since the last report."""
        STATS.catch_up()
        ok, errors, refused = self._outcomes.values()
        counts = {"calls": ok + errors + refused, "errors": errors, "refused": refused, "slow": self._slow}
        classes = {"raised": self.raised.take(), "rejected": self.rejected.take()}
        return {**counts, **classes, "late": self._late, "seconds": self._seconds}


class Stats:
    """The counters of this process. They outlive their server, so that they never decrease."""

    lock = PerProcess(lambda _: threading.Lock())
    # The keys are the names of an object and of a method.
    methods = PerProcess(lambda _: collections.defaultdict[tuple[str, str], MethodStats](MethodStats))
    connections = PerProcess(lambda _: collections.Counter[str]())
    _uncounted = PerProcess(lambda _: collections.deque[tuple[Any, ...]]())

    def count_call(self, name: str, method: str, outcome: str, seconds: float, received: int, sent: int) -> None:
        with self.lock:
            self.methods[name, method].count(outcome, seconds, received, sent)

    def count_bytes(self, name: str, method: str, received: int, sent: int) -> None:
        """Count the messages of a call that has opened a stream. The call itself is counted when the stream ends."""
        with self.lock:
            stats = self.methods[name, method]
            stats.received += received
            stats.sent += sent

    def count_later(self, *call: Any) -> None:
        """Buffer a quick, successful call for counting: its totals, object, method, seconds, bytes in and bytes out.

        Counting many calls at once is cheaper, because the code is then in the processor's cache. So readers of the
        counts call ``catch_up`` first.
        """
        uncounted = self._uncounted
        uncounted.append(call)
        if len(uncounted) >= _BATCH:
            self.catch_up()

    def catch_up(self) -> None:
        with self.lock:
            uncounted, methods = self._uncounted, self.methods
            for _ in range(len(uncounted)):
                totals, name, method, seconds, received, sent = uncounted.popleft()
                totals.count(OK, seconds, False)
                methods[name, method].count(OK, seconds, received, sent)

    def count_connection(self, event: str, plain: bool = False) -> None:
        with self.lock:
            self.connections[f"connections_{event}"] += 1
            if plain:
                self.connections[f"plain_connections_{event}"] += 1


STATS = Stats()
