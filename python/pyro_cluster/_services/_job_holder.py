"""The jobs that a worker holds, and the connection over which it gets and keeps them.

The leader ties a worker's jobs to its connection, so the connection lasts until the last job has ended, also after
``close()``. Only polls and the background claims use it. A program's thread or task that is interrupted while it
extends or retries one job therefore cannot cost the worker the others.

No lock guards the state, because ``close()`` may interrupt any line from a signal handler.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import Protocol, cast

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._codec._event_wire import Reader, holds, offsets_in, ranges, read_record
from .._errors import NotExecuted
from .._io._periodic import Periodic
from .._io._process import process_name
from .._io._runtime import Event, log
from ._job import End, Job
from ._outcome import Outcome, Owed
from ._subscriber import REPLY_TIMEOUT
from ._topic_waiter import LOOK_INTERVAL, TopicWaiter


class HasJob(Protocol):
    """What a worker needs of an event."""

    @property
    def _job(self) -> Job | None: ...


_CLAIM_INTERVAL = 0.25  # a new leader keeps a worker's events for 3 s
_CLAIM_TIMEOUT = 10.0  # long, because a leader that is only slow redelivers the events when the connection ends
_EXTEND_INTERVAL = 0.5  # seconds between the extensions of a job in a with block
# A worker may fall silent just before an extension, so the leader is asked to wait for this much more than ack_wait.
# It is short, because it also delays the jobs outside a block.
_ACK_WAIT_MARGIN = _EXTEND_INTERVAL + _CLAIM_INTERVAL
_LEADER_TIMEOUT = 0.6
_KEEP_BUFFERED = 0.75  # seconds for which an event stays buffered after the get() that asked for it has returned


def job_of(event: HasJob) -> Job:
    return cast(Job, event._job)


class JobHolder[V: HasJob](TopicWaiter[V]):
    """Fetches jobs from the leader, claims and extends them there, and follows it through elections."""

    def __init__(
        self, client: Client, kind: Callable[..., V], topic: str, group: str, options: dict[str, float]
    ) -> None:
        super().__init__(client, kind, topic, group)
        self._group, self._options = group, options
        self._ack_wait = options["ack_wait"]
        self._jobs: dict[int, Job] = {}  # prefetched and running jobs, by offset
        self._received: set[int] = set()  # offsets of taken jobs whose receipts are not sent yet
        # Offsets of jobs that have a receipt but have not begun. The receipt is withdrawn once the job is no longer
        # prefetched.
        self._not_begun: set[int] = set()
        self._owed = Owed(self.name)
        self._in_outage = False  # extend() has found no leader, and none has answered since
        self._token = ""  # The token identifies the cluster and the group.
        self._extending: dict[Event, Job] = {}  # the calls of extend() that wait for the leader
        self._refusal: Exception | None = None  # why the last claim has failed, unless that was an outage
        self._buffered_until = 0.0
        self._leader: str | None = None  # the location that the node advertises
        self._claimer = Periodic(client.runtime, self.name, _CLAIM_INTERVAL, self._claim)
        self._claiming = False

    def after_fork(self) -> None:
        super().after_fork()
        for job in self._jobs.values():
            if job.in_block:
                job.settled = True  # Only the parent reports the outcome, however the child leaves the block.
        self._jobs, self._received, self._extending, self._claiming = {}, set(), {}, False
        self._not_begun, self._owed = set(), Owed(self.name)

    # The jobs.

    def has_jobs(self) -> bool:
        return bool(self._running())

    def owes_outcomes(self) -> bool:
        return bool(self._owed)

    def _running(self) -> list[Job]:
        """Return the jobs that the program has, and forget those whose time is over."""
        now, running = time.monotonic(), []
        for job in self._jobs.copy().values():
            if job.taken is None:
                continue
            if job.until >= now or self._is_kept(job):
                running.append(job)
            else:
                self._forget(job)
        return running

    def _buffered(self) -> set[int]:
        return {job.offset for job in self._jobs.copy().values() if job.taken is None}

    def _is_kept(self, job: Job) -> bool:
        return job.is_pinned or job in self._extending.copy().values()

    def _is_due(self, job: Job) -> bool:
        """Report whether a job that is to stay needs an extension."""
        return time.monotonic() - job.extended >= _EXTEND_INTERVAL

    def _has_expired(self, job: Job) -> bool:
        """Report whether the leader may have given a prefetched job to another worker."""
        return time.monotonic() - job.extended >= self._ack_wait + _ACK_WAIT_MARGIN

    def _forget(self, job: Job) -> None:
        if self._jobs.get(job.offset) is job:  # A later attempt at the same offset must stay.
            self._jobs.pop(job.offset, None)
        self._disconnect_if_over()

    def _lose(self, job: Job) -> None:
        """Note that the leader does not keep a job for this worker."""
        if not job.settled and job.end is None:
            job.end = End.LOST
            if job.in_block:
                log.warning("%s has lost the event at offset %d, which may run twice", self.name, job.offset)
        self._forget(job)

    def _drop_buffered(self) -> None:
        """Drop the events that nobody has taken. The next request releases them to the other workers."""
        with contextlib.suppress(IndexError):
            while True:
                self._forget(job_of(self.items.popleft()))

    def _is_over(self) -> bool:
        return self.closed and not self._jobs and not self._not_begun and not self._owed

    def _disconnect(self) -> None:
        self._not_begun = set()  # only the connection that has a job can withdraw its receipt
        super()._disconnect()

    def _disconnect_if_over(self) -> None:
        if self._is_over():
            self._disconnect()

    # The connection to the leader.

    async def fill(self, deadline: float) -> None:
        # get(timeout=0) must not come back empty only because a claim has the connection.
        await super().fill(max(deadline, time.monotonic() + _CLAIM_INTERVAL) if self._claiming else deadline)

    async def _extend_at_the_leader(self, job: Job) -> None:
        job.check_held()
        deadline = time.monotonic() + self.client.timeout
        answered = self.client.runtime.event()
        self._refusal = None
        # The cluster's status detects a hung job by its age. An explicit extend() shows progress, so it resets the age,
        # which the automatic extensions of a block do not.
        job.taken = time.monotonic()
        self._extending[answered] = job
        try:
            # The job may have timed out locally while the leader can still extend it, so track it again.
            if self._jobs.setdefault(job.offset, job) is not job:
                job.end = End.LOST
                job.check_held()
            self._claimer.start()
            self._claimer.hurry()
            while not await answered.wait(_CLAIM_INTERVAL):
                job.check_held()
                if self._refusal is not None:
                    raise self._refusal
                if time.monotonic() >= deadline:
                    raise NotExecuted(f"{self.name} found no leader to extend a job within {self.client.timeout:g} s")
        finally:
            self._extending.pop(answered, None)
        job.check_held()

    async def _return_not_begun(self) -> None:
        """Withdraw receipts without waiting for the next claim, because the process may be about to exit."""
        with self._turn.ticket() as ticket, contextlib.suppress(CommunicationError):
            if await self._turn.acquire(ticket, time.monotonic() + REPLY_TIMEOUT):
                self._drop_buffered()
                await self._withdraw_receipts()

    async def _claim(self) -> bool:
        """Follow the leader while the program works on events, so that no other worker gets them."""
        if not self._running() and not self._buffered() and not self._not_begun and not self._owed:
            return False
        self._claiming = True
        try:
            with self._turn.ticket() as ticket:
                if await self._turn.acquire(ticket, 0):  # otherwise a poll does the same
                    await self._report()
        except CommunicationError as error:
            log.debug("%s cannot claim its events: %s", self.name, error)
        except Exception as error:  # noqa: BLE001 (extend() or the next poll raises it to the program)
            log.debug("%s may not claim its events: %s", self.name, error)
            self._refusal = error
            self._owed.give_up(error, self._forget)
        finally:
            self._claiming = False
        return not self.client.runtime.closed

    async def _report(self) -> None:
        if self.closed or time.monotonic() >= self._buffered_until:
            self._drop_buffered()
        with contextlib.suppress(CommunicationError):
            await self._next(0, 0.0, _CLAIM_TIMEOUT)
        if self._connection is None and not self._is_over():
            await self._connect(REPLY_TIMEOUT)

    async def _is_deposed(self) -> bool:
        """Report whether the leader has changed while this worker has jobs. A hung leader cannot say so itself."""
        if self._jobs and self._leader:
            leader = await self.client.nodes.leader(_LEADER_TIMEOUT)
            if leader and leader != self._leader:
                self._redirect = leader
                return True
        return False

    async def _join(self) -> str | None:
        running = self._running()
        jobs = self._jobs.copy()
        described = [job.hold(self._ack_wait if self._is_kept(job) else None) for job in running]
        options = {
            **self._options,
            "ack_wait": self._ack_wait + _ACK_WAIT_MARGIN,
            "again": self._has_joined(),
            "left": self._key,
            "receipts": True,
            "attempts": True,
            "running": holds(described),
            "group": self._token,
            "letters": True,
            "worker": process_name(),
        }
        if self._awaits_topic and not options["from"]:
            options["from"] = 1  # With start="new", all events of a topic that is younger than the subscription count.
        answer = await self._call("open_subscription", self._topic, self._group, options, ranges(jobs))
        if not answer.get("key"):
            return str(answer.get("leader") or "")
        self._key = answer["key"]
        if "group" not in answer:  # A new or restored cluster of release 0.10 has no token until its log format rises.
            raise CommunicationError('the log format of the cluster is too old for jobs: see "pyro-cluster status"')
        self._token = answer["group"]
        retained = offsets_in(answer["held"])
        for offset, job in jobs.items():
            if offset not in retained:
                self._lose(job)
        self._owed.give_up(End.OTHER_GROUP.value, self._forget, except_of_group=self._token)
        self._received |= {job.offset for job in self._running()}
        self._leader = await self.client.nodes.leader(_LEADER_TIMEOUT)
        return None

    async def _confirm(self, offsets: set[int]) -> None:
        if offsets:
            await self._call("confirm_receipt", self._key, ranges(offsets))

    async def _withdraw_receipts(self) -> None:
        """Give back the jobs that have not begun, so that they cost no attempt."""
        buffered = self._buffered()  # first, so that a job which take() gets meanwhile is not given back
        offsets = self._not_begun.copy() - buffered
        if not offsets:
            return
        self._received -= offsets
        try:
            await self._call("confirm_receipt", self._key, b"", ranges(offsets))
        finally:
            self._not_begun -= offsets
        self._disconnect_if_over()

    async def _send_owed(self, outcome: Outcome) -> None:
        arguments = (self._topic, self._group, *outcome.arguments)
        await self._call(outcome.method, *arguments, wait=_CLAIM_TIMEOUT, give_up=self._is_deposed)

    async def _leave(self) -> None:
        await self._confirm(self._received.copy())
        await self._call("leave_subscription", self._key)

    async def _send_extensions(self) -> bool:
        """Extend the jobs in blocks that are due, and those that extend() waits for. Report whether the node leads."""
        asked = self._extending.copy()
        jobs = {job for job in self._running() if job.is_pinned and self._is_due(job)}
        jobs.update(job for job in asked.values() if job.end is None)
        if not jobs:
            return True
        sent, described = time.monotonic(), holds(job.hold(self._ack_wait) for job in jobs)
        reply = await self._call("extend_events", self._key, described, wait=_CLAIM_TIMEOUT, give_up=self._is_deposed)
        if reply is None:
            return False
        retained = offsets_in(reply)
        for job in jobs:
            if job.offset in retained:
                job.extended, job.until = sent, sent + self._ack_wait
            else:
                self._lose(job)
        for answered in asked:
            answered.set()
        return True

    async def _next(self, most: int, wait: float, timeout: float) -> Reader | None:
        """Send extensions and receipts, and ask for events.

        Disconnect and return None if the subscription must be opened again, as when the node no longer leads.
        """
        await self._withdraw_receipts()
        # Send what is owed for earlier jobs first, so that this worker does not get them again.
        await self._owed.send(self._send_owed, self._forget)
        if not await self._send_extensions():
            self._disconnect()
            return None
        # Read the buffered offsets first. Otherwise a job that take() gets in between would be in neither set, and the
        # leader would release it.
        buffered, received = self._buffered(), self._received.copy()
        self._received -= received
        args = (self._key, most, ranges(buffered - received), float(wait), ranges(received))
        answer = Reader(await self._call("next_events", *args, wait=timeout, give_up=self._is_deposed))
        is_gone = answer.fixed(1) != 0
        if is_gone:
            self._disconnect()
            return None
        self._in_outage = False
        return answer

    async def _poll(self, wait: float, timeout: float) -> None:
        if self._connection is None:
            await self._connect(timeout)
        if self._awaits_topic:
            await self.client.runtime.sleep(min(wait, LOOK_INTERVAL))
            return
        asked = time.monotonic()  # The reply may wait in the socket for as long as this process is frozen.
        if self.has_jobs():  # the poll stands in for the claims of other threads or tasks
            answer = await self._next(1, min(wait, _CLAIM_INTERVAL), _CLAIM_TIMEOUT)
        else:
            answer = await self._next(1, wait, wait)
        if answer is not None:
            await self._buffer(answer, asked)

    async def _rescue_late(self, job: Job) -> None:
        """Ask for a job that has expired on its way. On a slow link it would be dropped and fetched for ever."""
        sent = time.monotonic()
        retained = await self._call("extend_events", self._key, holds([job.hold(self._ack_wait)]))
        if retained and job.offset in offsets_in(retained):
            job.extended = sent
            self._not_begun.add(job.offset)  # The extension counts as its receipt.

    async def _buffer(self, answer: Reader, asked: float) -> None:
        """Add the event of a reply to the buffer, if it has one."""
        lost = suspect = attempt = 0
        answer.take(1)
        for _ in range(answer.uvarint()):
            _offset, lost, suspect = answer.uvarint(), answer.uvarint(), answer.fixed(1)
        for _ in range(answer.uvarint()):
            attempt = answer.uvarint()
        if not answer or self.closed:
            return
        record = read_record(answer)
        offset = record.offset
        job = Job(offset, attempt, extended=asked, group=self._token)
        if self._has_expired(job):
            await self._rescue_late(job)
        if suspect:  # the event may have crashed its last worker, so this attempt counts in advance
            self._not_begun.add(offset)
            await self._confirm({offset})
        if lost:
            log.warning("%s lost %d events to the topic's retention or a purge", self.name, lost)
        self._buffered_until = time.monotonic() + (self._ack_wait if suspect else _KEEP_BUFFERED)
        if (earlier := self._jobs.get(offset)) is not None:
            self._lose(earlier)
        self._jobs[offset] = job
        self._claimer.start()
        self.items.append(
            self._kind(
                self._topic,
                record.time,
                lost,
                record.codec,
                record.message,
                offset,
                record.id,
                record.key,
                self,
                _job=job,
                letter=record.letter,
            )
        )
