"""Decides which calls get a check whose cost grows with the data."""

from __future__ import annotations

import collections
from dataclasses import dataclass
from time import perf_counter

_FIRST_CALLS = 8  # of each method, which are always checked
_CHEAP = 0.0001  # seconds that a check may take in every call
_SHARE = 0.1  # of the time, for the other checks


@dataclass(slots=True)
class _Method:
    checks: int = 0
    latest_cost: float = 0.0
    is_cheap: bool = True


class Budget:
    def __init__(self) -> None:
        self._methods = collections.defaultdict[str, _Method](_Method)
        self._not_before = 0.0

    def is_due(self, method: str) -> bool:
        known = self._methods[method]
        return known.is_cheap or known.checks < _FIRST_CALLS or perf_counter() >= self._not_before

    def spend(self, method: str, seconds: float) -> None:
        """Count a check that has found nothing."""
        known = self._methods[method]
        # One slow check may only mean that the thread was interrupted.
        known.is_cheap = seconds < _CHEAP or known.latest_cost < _CHEAP
        known.latest_cost = seconds
        known.checks += 1
        if not known.is_cheap:
            self._not_before = perf_counter() + seconds * (1 / _SHARE - 1)

    def distrust(self, method: str) -> None:
        """Treat the next calls of a method as its first, since a check has found something."""
        self._methods[method].checks = 0
