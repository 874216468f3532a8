"""Outlier detection: a member that fails far more often than its peers gets only trial calls."""

from __future__ import annotations

import enum
import time
from collections.abc import Iterable

_GAIN = 0.05
_MARGIN = 0.4  # An outlier's failure rate exceeds a peer's by this much. Ten failures in a row reach it.
_PEER_FACTOR = 4
_MIN_SAMPLES = 10
# A member keeps failing after this many exceptions of one method in a row. A method that raises for a third of its
# arguments seldom gets that far.
_FAILING_STREAK = 10
_FAILING_FACTOR = 2  # Its failure rate must also be this many times its peer's.
_HUNG_AFTER = 3  # calls without an answer, of which each was sent after the one before had ended
_MIN_PENALTY, _MAX_PENALTY = 1.0, 30.0  # seconds between trial calls


class Step(enum.Enum):
    """What a member has failed at."""

    CALL = "an ordinary call, or the opening of a stream"
    FIRST_ITEM = "the first item of a stream"
    LATER_ITEM = "a stream that has delivered items"


class FailureRate:
    """A moving average of one member's failures. Threads share it without a lock, and may lose a sample."""

    def __init__(self) -> None:
        self.outlier = False
        self.is_only_slow = False  # whether its last failure was a result that came late
        self._rate = 0.0
        self._call_rate = 0.0  # the same without the exceptions of streams, which a new member has had no time for
        self._samples = 0
        self._penalty = 0.0
        self._next_trial = 0.0
        self._ejected_at = self._failed_at = self._succeeded_at = 0.0
        self._unanswered = 0
        self._unanswered_at = 0.0
        self._ended_streams = 0
        self._first_item_at = 0.0  # when a stream last delivered its first item
        self._stream_finished_at = 0.0  # when a stream last ended without raising
        self._streaks: dict[str, int] = {}  # by method, the number of calls that have raised in a row

    @property
    def is_hung(self) -> bool:
        return self._unanswered >= _HUNG_AFTER

    def succeed(self, sent: float) -> None:
        self._samples += 1
        self._unanswered = 0
        self._rate *= 1 - _GAIN
        self._call_rate *= 1 - _GAIN
        self._succeeded_at = time.monotonic()
        if self.outlier and sent > self._ejected_at:
            self.outlier = False
            self._rate /= 2
            self._call_rate /= 2

    def note_answer(self) -> None:
        """Record an answer that is not a success, such as an exception. It shows that the member does not hang."""
        self._unanswered = 0
        self.is_only_slow = False

    def note_late_result(self) -> None:
        self._unanswered = 0
        self.is_only_slow = True

    def note_no_answer(self, sent: float) -> None:
        """Calls that were in flight together count once, since a program may have cancelled all for its own reasons."""
        self.is_only_slow = False
        if sent >= self._unanswered_at:
            self._unanswered += 1
            self._unanswered_at = time.monotonic()

    def note_first_item(self) -> None:
        self._first_item_at = time.monotonic()

    def note_end_of_stream(self, has_raised: bool) -> None:
        self._ended_streams += 1
        if not has_raised:
            self._stream_finished_at = time.monotonic()

    def _last_success(self, step: Step) -> float:
        """Return when the member last did what another has failed at.

        Opening a stream counts as a success. A member that has just joined must not seem better at streams only because
        few have ended there yet.
        """
        if step is Step.CALL:
            return self._succeeded_at
        finished_at = self._stream_finished_at if self._ended_streams >= _MIN_SAMPLES else 0.0
        return max(finished_at, self._first_item_at) if step is Step.FIRST_ITEM else finished_at

    def fail(
        self, sent: float, group: Iterable[FailureRate], has_spare_zone: bool = False, step: Step = Step.CALL
    ) -> None:
        """Count a failure. A spare zone gets no calls to compare with, so a hung member gives way to it without any."""
        self._samples += 1
        self._rate += _GAIN * (1 - self._rate)
        if step is Step.CALL:
            self._call_rate += _GAIN * (1 - self._call_rate)
        now = time.monotonic()
        previous, self._failed_at = self._failed_at, now
        if sent <= self._ejected_at:  # A call that was sent before the ejection is not a trial call.
            return
        relapse = self.outlier or now < self._next_trial + _MAX_PENALTY
        has_better_peer = any(peer._last_success(step) > previous and self._is_worse_than(peer, step) for peer in group)
        self.outlier = has_better_peer or (self.is_hung and has_spare_zone)
        if self.outlier:
            self._penalty = min(max(2 * self._penalty, _MIN_PENALTY), _MAX_PENALTY) if relapse else _MIN_PENALTY
            self._ejected_at, self._next_trial = now, now + self._penalty

    def extend_streak(self, method: str) -> None:
        self._streaks[method] = self._streaks.get(method, 0) + 1

    def end_streak(self, method: str) -> None:
        self._streaks.pop(method, None)

    def keeps_failing(self, method: str, peer: FailureRate) -> bool:
        """Report whether a method keeps raising here, unlike at the peer."""
        return self._streaks.get(method, 0) >= _FAILING_STREAK and self._rate > _FAILING_FACTOR * peer._rate

    def _is_worse_than(self, peer: FailureRate, step: Step) -> bool:
        if peer.outlier or peer._samples < _MIN_SAMPLES:
            return False
        own, theirs = (self._call_rate, peer._call_rate) if step is Step.CALL else (self._rate, peer._rate)
        theirs /= 1 - (1 - _GAIN) ** peer._samples  # corrects for the start at 0
        return own >= max(theirs + _MARGIN, theirs * _PEER_FACTOR)

    def begin_trial(self, now: float) -> bool:
        """Report whether an outlier is due for a trial call, which the caller then makes."""
        if now < self._next_trial:
            return False
        self._next_trial = now + self._penalty
        return True
