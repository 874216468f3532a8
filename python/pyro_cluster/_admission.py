"""The rule that decides how long a call may wait for its turn, in a client and in a server.

Go's internal/base/wait/admission has the same rule, and both are tested against its testdata/rule.json.
"""

from __future__ import annotations

import collections
import math
from typing import NamedTuple

# A part of each call's time is reserved for its reply or refusal to reach the caller.
_MARGIN_SHARE = 0.1
_MAX_MARGIN = 0.5  # seconds

_MAX_SAMPLES = 8
_MIN_SAMPLES = 3  # With fewer samples, the shortest service time counts as 0.
_MAX_METHODS = 1024

# A method that is always refused gets no new samples. So its estimate expires after _STALE_AFTER seconds plus
# _STALE_FACTOR times its mean.
_STALE_AFTER = 5.0
_STALE_FACTOR = 4


class Estimate(NamedTuple):
    """The latest service times of a method, in seconds. All are zero if there are none."""

    shortest: float = 0.0
    mean: float = 0.0
    longest: float = 0.0


def margin_of(budget: float) -> float:
    return min(budget * _MARGIN_SHARE, _MAX_MARGIN)


def longest_wait(budget: float, estimate: Estimate, overloaded: bool) -> float:
    """Return how long after its arrival a call may still start, if it arrived with ``budget`` until its deadline."""
    if budget == math.inf:
        return math.inf
    needs = estimate.mean
    if overloaded:
        # Every call then starts at the last moment, and with the mean about half of them would end too late. The
        # limit keeps one outlier from forbidding all waiting.
        cautious = min(estimate.longest, (estimate.mean + budget) / 2)
        needs = max(needs, cautious)
    margin = margin_of(budget)
    return max(margin, budget - margin - needs)  # the estimate may be wrong, so a call may always wait a little


class _Samples(collections.deque[float]):
    latest = -math.inf  # the time of the latest sample

    def estimate(self, now: float) -> Estimate:
        samples = self.copy()  # another thread may add one
        mean = sum(samples) / len(samples) if samples else 0.0
        if not samples or now >= self.latest + _STALE_AFTER + _STALE_FACTOR * mean:
            return Estimate()
        return Estimate(min(samples) if len(samples) >= _MIN_SAMPLES else 0.0, mean, max(samples))


class Admission:
    """What one queue has learnt about its calls. Threads share it without a lock, and may lose a sample."""

    def __init__(self) -> None:
        self._samples: dict[str | None, _Samples] = {}
        self._refused_at = -math.inf

    def observe(self, method: str | None, seconds: float, now: float) -> None:
        """Record the service time of a call that has just ended."""
        samples = self._samples.get(method)
        # Test for expiry at the call's start. Otherwise a slow call would outlast all samples, and be the only one
        # left.
        began = now - seconds
        if samples is None or (began - samples.latest >= _STALE_AFTER and samples.estimate(began) == Estimate()):
            if len(self._samples) >= _MAX_METHODS:
                self._samples.clear()
            samples = self._samples[method] = _Samples(maxlen=_MAX_SAMPLES)
        samples.append(seconds)
        samples.latest = now

    def estimate(self, method: str | None, now: float) -> Estimate:
        samples = self._samples.get(method)
        return Estimate() if samples is None else samples.estimate(now)

    def latest_start(self, method: str | None, arrived: float, deadline: float, now: float) -> float:
        """Return until when a waiting call may start."""
        budget = deadline - arrived
        overloaded = now - self._refused_at < budget
        return arrived + longest_wait(budget, self.estimate(method, now), overloaded)

    def may_start(self, method: str | None, arrived: float, deadline: float, now: float) -> bool:
        # Such a short wait is allowed whatever the estimate is.
        has_hardly_waited = now - arrived <= margin_of(deadline - arrived)
        return has_hardly_waited or now <= self.latest_start(method, arrived, deadline, now)

    def note_refusal(self, now: float) -> None:
        self._refused_at = now
