"""What a worker knows about one delivery of an event."""

from __future__ import annotations

import enum
import time
import traceback
from dataclasses import dataclass, field

from .._codec._event_wire import MAX_ERROR_BYTES
from .._io._runtime import check_seconds

_MAX_DELAY = 86400.0
_MAX_BACKOFF = 300.0  # seconds, the same limit as for callback subscribers


def check_retry_delay(argument: str, seconds: float) -> None:
    """Raise unless a retry can wait that long."""
    check_seconds(argument, seconds)
    if not 0 <= seconds <= _MAX_DELAY:
        raise ValueError(f"{argument} must be from 0 to {_MAX_DELAY:g} seconds, got {seconds!r}")


def describe_failure(error: BaseException | None, reason: str = "") -> str:
    """Return what a dead letter says about its last attempt. It has no local variables, since they may be secrets."""
    parts = [reason] if reason else []
    if error is not None:
        # Each part is cut by itself, so that neither a long message nor a deep stack hides the class of the error.
        pieces = traceback.format_exception(error)
        parts.append("".join(_cut(piece, MAX_ERROR_BYTES // 4) for piece in pieces).rstrip())
    return _cut("\n".join(parts), MAX_ERROR_BYTES)


def _cut(text: str, max_bytes: int) -> str:
    """Make a text valid UTF-8, and leave out its middle if it is too long."""
    encoded = text.encode(errors="backslashreplace")
    if len(encoded) > max_bytes:
        gap = b" [...] "
        half = (max_bytes - len(gap)) // 2
        encoded = encoded[:half] + gap + encoded[-half:]
    return encoded.decode(errors="ignore")


class End(enum.Enum):
    """Why a worker no longer has a job."""

    ACKNOWLEDGED = "it was acknowledged"
    RETRIED = "it was given back with retry()"
    REJECTED = "it was made a dead letter with reject()"
    RELEASED = "it was given back when the subscription ended"
    LOST = "it has gone to another attempt, because ack_wait passed or the connection broke"
    OTHER_GROUP = "its consumer group was created anew, or the cluster was restored from a backup"


@dataclass(eq=False)
class Job:
    """One attempt at an event. Times are values of ``time.monotonic()``."""

    offset: int
    attempt: int  # from 1
    extended: float  # when the leader last restarted ack_wait
    group: str = ""  # the token of the cluster and group that have delivered it
    taken: float | None = None  # when the program got it, or last extended it; None while it is prefetched
    taker: object = None  # the thread or task that took the job
    until: float = 0.0  # when the hold on a taken job expires, and other workers may get it
    in_block: bool = False
    settled: bool = False  # ack(), retry() or reject() was called
    settling: bool = False  # ack(), retry() or reject() is in progress
    owed: End | None = None  # the outcome that has found no leader, so that the worker reports it later
    outage: Exception | None = None  # the error from the failed attempt to report that outcome
    end: End | None = None
    _reservation: dict[str, str] = field(default_factory=dict)

    @property
    def is_owed(self) -> bool:
        return self.owed is not None

    @property
    def is_pinned(self) -> bool:
        """Report whether the worker keeps the job beyond ack_wait, and beyond the end of the subscription."""
        return self.in_block or self.settling or self.is_owed

    def reserve(self, purpose: str) -> bool:
        """Decide atomically between a thread that begins the job and one that gives it back."""
        return self._reservation.setdefault("purpose", purpose) == purpose

    def unreserve(self) -> None:
        self._reservation.clear()

    def backoff(self, first: float) -> float:
        """Return the delay after this attempt. It doubles up to five minutes, and is never less than the first."""
        return min(first * 2.0 ** min(self.attempt - 1, 30), max(first, _MAX_BACKOFF))

    def hold(self, ack_wait: float | None = None) -> tuple[int, int, float, float]:
        """Describe the job to a node, which is to keep it for ack_wait, or else for the time that it has left."""
        now = time.monotonic()
        age = 0.0 if self.taken is None else now - self.taken
        return self.offset, self.attempt, age, self.until - now if ack_wait is None else ack_wait

    def check_held(self) -> None:
        """Raise unless the job can still be extended or retried."""
        if self.end is None:
            return
        error = RuntimeError if self.end in (End.ACKNOWLEDGED, End.RETRIED, End.REJECTED) else TimeoutError
        raise error(f"this worker no longer has the event at offset {self.offset}: {self.end.value}")
