"""What a worker knows about one delivery of an event."""

from __future__ import annotations

import enum
import time
from dataclasses import dataclass, field

MAX_DELAY = 86400.0
_MAX_BACKOFF = 300.0  # as for callbacks


class End(enum.Enum):
    """Why a worker no longer has a job."""

    ACKNOWLEDGED = "it was acknowledged"
    RETRIED = "it was given back with retry()"
    RELEASED = "it was given back when the subscription ended"
    LOST = "it has gone to another attempt, because ack_wait passed or the connection broke"


@dataclass(eq=False)
class Job:
    """One attempt at an event. Times are values of ``time.monotonic()``."""

    offset: int
    attempt: int  # 0 if the cluster cannot extend and retry
    extended: float  # when the leader last restarted ack_wait
    taken: float | None = None  # when the program got it, or last extended it; None while it is prefetched
    taker: object = None  # the thread or task that got it
    until: float = 0.0  # when other workers may have it, once it is taken
    in_block: bool = False
    settled: bool = False  # ack() or retry() was called
    settling: bool = False  # and has not returned yet
    end: End | None = None
    _reservation: dict[str, str] = field(default_factory=dict)

    @property
    def is_pinned(self) -> bool:
        """Report whether the worker keeps the job beyond ack_wait, and beyond the end of the subscription."""
        return self.in_block or self.settling

    def reserve(self, purpose: str) -> bool:
        """Decide atomically between a thread that begins the job and one that gives it back."""
        return self._reservation.setdefault("purpose", purpose) == purpose

    def unreserve(self) -> None:
        self._reservation.clear()

    def backoff(self) -> float:
        """Return the delay after this attempt, which begins at a second and doubles."""
        return min(2.0 ** min(self.attempt - 1, 20), _MAX_BACKOFF)

    def hold(self, ack_wait: float | None = None) -> tuple[int, int, float, float]:
        """Describe the job to a node, which is to keep it for ack_wait, or else for the time that it has left."""
        now = time.monotonic()
        age = 0.0 if self.taken is None else now - self.taken
        return self.offset, self.attempt, age, self.until - now if ack_wait is None else ack_wait

    def check_supported(self) -> None:
        if not self.attempt:
            raise RuntimeError(
                "attempt, extend(), retry() and a with block for an event need release 0.5 or later on all nodes: "
                "upgrade them, and restart those that have --hold-format without it, or use ack() alone"
            )

    def check_held(self) -> None:
        """Raise unless the job can still be extended or retried."""
        self.check_supported()
        if self.end is None:
            return
        error = RuntimeError if self.end in (End.ACKNOWLEDGED, End.RETRIED) else TimeoutError
        raise error(f"this worker no longer has the event at offset {self.offset}: {self.end.value}")
