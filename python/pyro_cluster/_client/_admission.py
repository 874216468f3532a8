"""Admission control for the calls of one object."""

from __future__ import annotations

import time

from .._io._runtime import Runtime
from .._io._semaphore import Semaphore

_GAIN = 0.125
_JITTER = 0.01  # seconds
_FREE_WAIT = 0.1  # the share of its timeout that any call may wait


class Slots(Semaphore):
    """Limits the calls in flight. Under overload a plain queue would start each just before its deadline."""

    def __init__(self, runtime: Runtime, permits: int) -> None:
        super().__init__(runtime, permits)
        self._durations: dict[str, float] = {}  # moving averages by method

    async def admit(self, ticket: object, method: str, deadline: float) -> bool:
        """Report whether the call got a slot with enough time left to finish. Release it however this ends."""
        if self.enqueue(ticket):
            return True
        budget = deadline - time.monotonic()
        if not await self._wait(ticket, deadline):
            return False
        usual = self._durations.get(method, 0.0)
        return deadline - time.monotonic() >= min(2 * usual + _JITTER, (usual + budget) / 2, budget * (1 - _FREE_WAIT))

    def observe(self, method: str, seconds: float, answered: bool) -> None:
        """Record how long an attempt took. Without an answer, that is a lower bound."""
        usual = self._durations.get(method, seconds)
        if answered or seconds >= usual:
            self._durations[method] = usual + _GAIN * (seconds - usual)
