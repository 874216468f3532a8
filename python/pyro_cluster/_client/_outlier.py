"""Outlier detection: a member that fails far more often than its peers gets only trial calls."""

from __future__ import annotations

import time
from collections.abc import Iterable

_GAIN = 0.05
_MARGIN = 0.4  # An outlier's failure rate exceeds a peer's by this much. Ten failures in a row reach it.
_PEER_FACTOR = 4
_MIN_SAMPLES = 10
_MIN_PENALTY, _MAX_PENALTY = 1.0, 30.0  # seconds between trial calls


class FailureRate:
    """A moving average of one member's failures. Threads share it without a lock, and may lose a sample."""

    def __init__(self) -> None:
        self.outlier = False
        self._rate = 0.0
        self._samples = 0
        self._penalty = 0.0
        self._next_trial = 0.0
        self._ejected_at = self._failed_at = self._succeeded_at = 0.0

    def succeed(self, sent: float) -> None:
        self._samples += 1
        self._rate *= 1 - _GAIN
        self._succeeded_at = time.monotonic()
        if self.outlier and sent > self._ejected_at:
            self.outlier = False
            self._rate /= 2

    def fail(self, sent: float, group: Iterable[FailureRate]) -> None:
        self._samples += 1
        self._rate += _GAIN * (1 - self._rate)
        now = time.monotonic()
        previous, self._failed_at = self._failed_at, now
        if sent <= self._ejected_at:  # A call that was sent before the ejection is not a trial call.
            return
        relapse = self.outlier or now < self._next_trial + _MAX_PENALTY
        self.outlier = any(peer._succeeded_at > previous and self._is_worse_than(peer) for peer in group)
        if self.outlier:
            self._penalty = min(max(2 * self._penalty, _MIN_PENALTY), _MAX_PENALTY) if relapse else _MIN_PENALTY
            self._ejected_at, self._next_trial = now, now + self._penalty

    def _is_worse_than(self, peer: FailureRate) -> bool:
        if peer.outlier or peer._samples < _MIN_SAMPLES:
            return False
        rate = peer._rate / (1 - (1 - _GAIN) ** peer._samples)  # corrects for the start at 0
        return self._rate >= max(rate + _MARGIN, rate * _PEER_FACTOR)

    def begin_trial(self, now: float) -> bool:
        """Report whether an outlier is due for a trial call, which the caller then makes."""
        if now < self._next_trial:
            return False
        self._next_trial = now + self._penalty
        return True
