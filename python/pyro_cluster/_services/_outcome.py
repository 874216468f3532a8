"""The outcomes of jobs, and those that a worker still owes the cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from .._codec._event_wire import holds, ranges
from .._io._runtime import log
from .._tally import class_name
from ._job import End, Job, describe_failure


@dataclass(frozen=True)
class Outcome:
    """The call that ends an attempt. It is safe to repeat, and applies only to the group whose token it carries."""

    job: Job
    end: End
    method: str
    arguments: tuple[object, ...]  # the arguments after the topic and the group

    @classmethod
    def acknowledged(cls, job: Job) -> Outcome:
        return cls(job, End.ACKNOWLEDGED, "ack_events", (ranges([job.offset]), job.group))

    @classmethod
    def retried(cls, job: Job, delay: float, error: BaseException | None) -> Outcome:
        return cls(job, End.RETRIED, "retry_events", (holds([job.hold()]), delay, *_details(job, error)))

    @classmethod
    def rejected(cls, job: Job, reason: str, error: BaseException | None) -> Outcome:
        return cls(job, End.REJECTED, "reject_events", (holds([job.hold()]), *_details(job, error, reason)))


def _details(job: Job, error: BaseException | None, reason: str = "") -> tuple[object, ...]:
    """Return the last arguments of a call that ends an attempt. The class of the error is for the status."""
    return describe_failure(error, reason), job.group, "" if error is None else class_name(error)


class Owed:
    """The outcomes that have found no leader. They stay here even if the leader gives their jobs to another worker."""

    def __init__(self, worker_name: str) -> None:
        self._worker_name = worker_name
        self._outcomes: dict[tuple[Job, End], Outcome] = {}  # in the order in which the program has reported them

    def __bool__(self) -> bool:
        return bool(self._outcomes)

    def add(self, outcome: Outcome) -> None:
        self._outcomes[outcome.job, outcome.end] = outcome

    async def send(self, call: Callable[[Outcome], Awaitable[None]], forget: Callable[[Job], None]) -> None:
        """Report the outcomes to a leader. If it goes away, this raises, and the rest stays owed."""
        for key, outcome in self._outcomes.copy().items():
            try:
                await call(outcome)
            except (ValueError, PermissionError) as error:
                self._warn(outcome, error)
            else:
                outcome.job.end = outcome.end
            self._outcomes.pop(key, None)
            forget(outcome.job)

    def give_up(self, reason: object, forget: Callable[[Job], None], *, except_of_group: str | None = None) -> None:
        """Drop the outcomes that no leader will take."""
        for key, outcome in self._outcomes.copy().items():
            if outcome.job.group != except_of_group:
                self._warn(outcome, reason)
                self._outcomes.pop(key, None)
                forget(outcome.job)

    def _warn(self, outcome: Outcome, reason: object) -> None:
        log.warning(
            "%s cannot report that the event at offset %d was %s, so it may run again: %s",
            self._worker_name,
            outcome.job.offset,
            outcome.end.name.lower(),
            reason,
        )
