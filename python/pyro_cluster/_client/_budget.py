"""Retry budgets for calls that may have run. They prevent retries from keeping a group overloaded."""

from __future__ import annotations

import time


class Budget:
    """A token bucket, as in gRPC's retry throttling. Threads share it without a lock, and may lose a token.

    It holds up to ``reserve`` tokens. Each call adds ``per_call``, and each second ``per_second``.
    """

    def __init__(self, reserve: int, per_call: float, per_second: float) -> None:
        self._reserve, self._per_call, self._per_second = reserve, per_call, per_second
        self._spent = 0.0
        self._counted_calls, self._counted_at = 0, time.monotonic()

    def take(self, calls: int, at_least: int = 0) -> bool:
        """Take a token if there is one. ``calls`` counts all calls so far, and ``at_least`` can raise the reserve."""
        now = time.monotonic()
        earned = (calls - self._counted_calls) * self._per_call + (now - self._counted_at) * self._per_second
        self._counted_calls, self._counted_at = calls, now
        self._spent = max(self._spent - earned, 0.0)
        if self._spent + 1 > max(self._reserve, at_least):
            return False
        self._spent += 1
        return True

    def give_back(self) -> None:
        self._spent = max(self._spent - 1, 0.0)


def for_retries() -> Budget:
    """Return the budget for calls whose attempts have failed. Go's group proxy uses the same numbers."""
    return Budget(reserve=100, per_call=0.2, per_second=10)


def for_hedges() -> Budget:
    """Return the budget for calls whose attempts may still be running, and whose work is then done twice."""
    return Budget(reserve=16, per_call=0.05, per_second=0.05)
