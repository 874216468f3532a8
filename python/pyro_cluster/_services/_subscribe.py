"""Subscriptions and their events."""

from __future__ import annotations

import asyncio
import functools
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, Self, cast

from Pyro5 import serializers
from Pyro5.errors import PyroError

from .._client._core import Client
from .._client._cut_off import is_cut_off
from .._codec import _values
from .._codec._event_wire import DeadLetter, Reader
from .._codec._hints import Hint
from .._codec._typing import Typing
from .._errors import NotExecuted
from .._io._runtime import check_seconds, run
from ._job import Job, check_retry_delay
from ._stream import Source
from ._subscriber import REPLY_TIMEOUT, Subscriber
from ._unawaited import end_watch, watch
from ._worker import Durable

Start = Literal["first", "new"] | int

_MAX_PUBLISHERS = 16384


@dataclass(frozen=True, eq=False)
class BaseEvent[T = Any]:
    """What the blocking and the asyncio event share."""

    topic: str
    time: float
    lost: int
    _codec: int = field(repr=False)
    _message: bytes = field(repr=False)
    offset: int | None = None
    id: str = ""
    key: str = ""
    _subscription: Durable[Any] | None = field(default=None, repr=False)
    _hint: Hint | None = field(default=None, repr=False)
    _job: Job | None = field(default=None, repr=False)
    letter: DeadLetter | None = field(default=None, repr=False)

    @functools.cached_property
    def data(self) -> T:
        """The message, converted to the `type` of the subscription if that has one.

        It is decoded on first use, so an event that cannot be decoded can still be acknowledged.

        Raises:
            SerializeError: The message cannot be decoded, or does not match the type.
        """
        serializer, context = serializers.serializers_by_id[self._codec], "the event cannot be read"
        data = _values.load(serializer, self._message, context, Typing.STRICT if self._hint else Typing.OFF)
        return cast(T, self._hint.read(data, context) if self._hint else data)

    @property
    def attempt(self) -> int:
        """The number of this delivery to a consumer group, from 1. A change of leader does not restart the count.

        Raises:
            RuntimeError: The event is not from a consumer group.
        """
        _, job = self._delivery("have attempts")
        return job.attempt

    def _delivery(self, can: str) -> tuple[Durable[Any], Job]:
        if self._subscription is None or self._job is None:
            raise RuntimeError(f"only the events of a subscription with durable= {can}")
        return self._subscription, self._job

    async def _ack(self) -> None:
        worker, job = self._delivery("can be acknowledged")
        await worker.ack(job)

    async def _extend(self) -> None:
        worker, job = self._delivery("can be extended")
        await worker.extend(job)

    async def _retry(self, delay: float | None) -> None:
        worker, job = self._delivery("can be retried")
        await worker.retry(job, delay, sys.exc_info()[1])

    async def _reject(self, reason: str) -> None:
        worker, job = self._delivery("can be rejected")
        await worker.reject(job, reason, sys.exc_info()[1])

    async def _begin(self) -> None:
        worker, job = self._delivery("can be held in a with block")
        await worker.begin(job)

    async def _finish(self, error: BaseException | None, *, failed: bool) -> None:
        worker, job = self._delivery("can be held in a with block")
        await worker.finish(job, error, failed=failed)


class Event[T = Any](BaseEvent[T]):
    """An event of a subscription. In a consumer group, it is a job that a worker must acknowledge.

    You get events from the stream of `Cluster.subscribe`, and do not construct them yourself. The message is in `data`.

    In a consumer group, a `with` block holds the event for as long as the block runs, also after the subscription is
    closed. The end of the block acknowledges the event. If the block raises, the event is retried with backoff, and the
    exception goes on to your program. After `ack`, `retry` or `reject`, the end of the block does nothing.

    Entering the block raises what `extend` does, so the body does not run for an event that has gone to another worker.
    A job can still run twice, for example if its worker dies just before the acknowledgement. `docs/guide/jobs.md` is the
    guide.

    Attributes:
        topic: The topic to which the event was published.
        time: When it was published, in seconds since the epoch, by the clock of a node.
        lost: How many events were lost just before this one, or -1 if an unknown number may have been lost.
        offset: The position in the topic, from 1. It is None outside a consumer group.
        id: The id that the publisher gave. It is empty if there is none, and outside a consumer group.
        key: The key that the publisher gave. It is empty if there is none, and outside a consumer group.
        letter: For a consumer group of a dead-letter topic, why the event is there. It is None for other events, and
            for letters that releases before 0.6 have written.

    Example:
        ```python
        for job in cluster.subscribe("orders", durable="billing", max_attempts=5):
            try:
                with job:
                    bill(job.data)
            except Exception:
                log.exception("attempt %d has failed", job.attempt)
        ```
    """

    def ack(self) -> None:
        """Acknowledge the event. When this returns, no worker of the consumer group gets it again.

        If no leader answers in time, this raises, and the worker acknowledges the event when a leader is back. The
        event comes again only if the connection to the cluster is closed before that.

        Raises:
            RuntimeError: The event is not from a consumer group.
            NotExecuted: No node took the acknowledgement within the connection's timeout.
            OutcomeUnknown: No reply came within the connection's timeout.
            TimeoutError: The cluster was restored, or the group created anew, since it delivered the event.
        """
        run(self._ack())

    def extend(self) -> None:
        """Restart the event's `ack_wait`, and wait until the leader has confirmed that.

        Call it between the steps of a long job. An event that is held in a block is extended without it, and there an
        outage is no error: only the first call waits, and the next leader learns of the progress.

        Raises:
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            NotExecuted: No leader answered within the connection's timeout, and the event is not in a block.
            RuntimeError: The event was acknowledged or retried, or is not from a consumer group.
        """
        run(self._extend())

    def retry(self, delay: float | None = None) -> None:
        """Give the event back, for another attempt by any worker.

        After its last attempt, the event moves to the dead-letter topic instead. If you call this in an `except`
        clause, the letter has that exception as its error. Outside such a clause, the retry only postpones the job: it
        uses up an attempt, but the status does not count it as a failure.

        Args:
            delay: Seconds until the next attempt, from 0 to 86400. By default it is the subscription's `backoff`
                after the first attempt, and then doubles. It survives a change of leader.

        Raises:
            TypeError: The delay is not a number of seconds.
            ValueError: The delay is out of range.
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            CommunicationError: No leader answered in time. The worker gives the event back when a leader is back.
            RuntimeError: The event was acknowledged or retried, or is not from a consumer group.

        Example:
            ```python
            if job.data["customer"] not in customers:
                job.retry(60)
            ```
        """
        run(self._retry(delay))

    def reject(self, reason: str = "") -> None:
        """Make the event a dead letter at once, because no further attempt can succeed.

        Args:
            reason: The error of the letter. If you call this in an `except` clause, the traceback follows it.

        Raises:
            TypeError: `reason` is not a string.
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            CommunicationError: No leader answered in time. The worker rejects the event when a leader is back.
            ValueError: The dead-letter topic has refused the letter, because the disks are full.
            RuntimeError: The event was acknowledged, retried or rejected, or is not from a consumer group.

        Example:
            ```python
            if "customer" not in job.data:
                job.reject("the order has no customer")
            ```
        """
        run(self._reject(reason))

    def __enter__(self) -> Self:
        run(self._begin())
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object) -> None:
        run(self._finish(error, failed=kind is not None))


class AsyncEvent[T = Any](BaseEvent[T]):
    """An event of an asyncio subscription. In a consumer group, it is a job that a worker must acknowledge.

    You get events from the stream of `pyro_cluster.aio.Cluster.subscribe`, and do not construct them yourself. The
    message is in `data`.

    In a consumer group, an `async with` block holds the event for as long as the block runs, and acknowledges it at the
    end. If the block raises, the event is retried with backoff, and the exception goes on to your program. Entering the
    block raises what `extend` does. The event loop extends the event, so a block must not stall the loop for
    `ack_wait`. A block that has called `retry` or `reject` without `await` fails with RuntimeError.

    Attributes:
        topic: The topic to which the event was published.
        time: When it was published, in seconds since the epoch, by the clock of a node.
        lost: How many events were lost just before this one, or -1 if an unknown number may have been lost.
        offset: The position in the topic, from 1. It is None outside a consumer group.
        id: The id that the publisher gave. It is empty if there is none, and outside a consumer group.
        key: The key that the publisher gave. It is empty if there is none, and outside a consumer group.
        letter: For a consumer group of a dead-letter topic, why the event is there. It is None for other events, and
            for letters that releases before 0.6 have written.

    Example:
        ```python
        async with cluster.subscribe("orders", durable="billing", max_attempts=5) as jobs:
            async for job in jobs:
                try:
                    async with job:
                        await bill(job.data)
                except Exception:
                    log.exception("attempt %d has failed", job.attempt)
        ```
    """

    async def ack(self) -> None:
        """Acknowledge the event. When this returns, no worker of the consumer group gets it again.

        If no leader answers in time, this raises, and the worker acknowledges the event when a leader is back. The
        event comes again only if the connection to the cluster is closed before that.

        Raises:
            RuntimeError: The event is not from a consumer group.
            NotExecuted: No node took the acknowledgement within the connection's timeout.
            OutcomeUnknown: No reply came within the connection's timeout.
            TimeoutError: The cluster was restored, or the group created anew, since it delivered the event.
        """
        await self._ack()

    async def extend(self) -> None:
        """Restart the event's `ack_wait`, and wait until the leader has confirmed that.

        Call it between the steps of a long job. An event that is held in a block is extended without it, and there an
        outage is no error: only the first call waits, and the next leader learns of the progress.

        Raises:
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            NotExecuted: No leader answered within the connection's timeout, and the event is not in a block.
            RuntimeError: The event was acknowledged or retried, or is not from a consumer group.
        """
        await self._extend()

    async def retry(self, delay: float | None = None) -> None:
        """Give the event back, for another attempt by any worker.

        After its last attempt, the event moves to the dead-letter topic instead. If you call this in an `except`
        clause, the letter has that exception as its error. Outside such a clause, the retry only postpones the job: it
        uses up an attempt, but the status does not count it as a failure.

        Args:
            delay: Seconds until the next attempt, from 0 to 86400. By default it is the subscription's `backoff`
                after the first attempt, and then doubles. It survives a change of leader.

        Raises:
            TypeError: The delay is not a number of seconds.
            ValueError: The delay is out of range.
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            CommunicationError: No leader answered in time. The worker gives the event back when a leader is back.
            RuntimeError: The event was acknowledged or retried, or is not from a consumer group.
        """
        await self._retry(delay)

    async def reject(self, reason: str = "") -> None:
        """Make the event a dead letter at once, because no further attempt can succeed.

        Args:
            reason: The error of the letter. If you call this in an `except` clause, the traceback follows it.

        Raises:
            TypeError: `reason` is not a string.
            TimeoutError: It is too late, because the event has gone to another attempt, or its subscription gave it
                back.
            CommunicationError: No leader answered in time. The worker rejects the event when a leader is back.
            ValueError: The dead-letter topic has refused the letter, because the disks are full.
            RuntimeError: The event was acknowledged, retried or rejected, or is not from a consumer group.

        Example:
            ```python
            if "customer" not in job.data:
                await job.reject("the order has no customer")
            ```
        """
        await self._reject(reason)

    async def __aenter__(self) -> Self:
        await self._begin()
        watch(self, "retry", "reject")
        return self

    async def _finish(self, error: BaseException | None, *, failed: bool) -> None:
        # This runs in a new task, so the tasks that the block has created for its calls have begun by now.
        unawaited = end_watch(self)
        _, job = self._delivery("can be held in a with block")
        if unawaited and not failed and not job.settled:
            method = unawaited[0]
            mistake = RuntimeError(f"{method}() was called but never awaited: write `await job.{method}(...)`")
            await super()._finish(mistake, failed=True)
            raise mistake
        await super()._finish(error, failed=failed)

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None = None, *_: object) -> None:
        # A job that has finished would run again if a cancellation broke off its acknowledgement.
        finishing = asyncio.create_task(self._finish(error, failed=kind is not None))
        finishing.add_done_callback(lambda task: task.cancelled() or task.exception())
        try:
            await asyncio.shield(finishing)
        except asyncio.CancelledError:
            await asyncio.wait([finishing], timeout=REPLY_TIMEOUT)
            raise


def subscription[V: BaseEvent](
    client: Client,
    kind: Callable[..., V],
    topics: str | Sequence[str],
    durable: str | None,
    start: Start | None,
    ack_wait: float | None,
    max_attempts: int | None,
    backoff: float | None,
    hint: object,
) -> Source[V]:
    if durable is not None:
        return consumer(client, kind, topics, durable, start, ack_wait, max_attempts, backoff, hint)
    if (start, ack_wait, max_attempts, backoff) != (None, None, None, None):
        raise ValueError("start, ack_wait, max_attempts and backoff need durable=")
    return Live(client, _typed(kind, hint), [topics] if isinstance(topics, str) else list(topics))


def _typed[V: BaseEvent](kind: Callable[..., V], hint: object) -> Callable[..., V]:
    return kind if hint is None else functools.partial(kind, _hint=Hint.of(hint, "data"))


def consumer[V: BaseEvent](
    client: Client,
    kind: Callable[..., V],
    topic: object,
    group: str,
    start: Start | None,
    ack_wait: float | None,
    max_attempts: int | None,
    backoff: float | None,
    hint: object,
) -> Durable[V]:
    """Check the arguments of a worker, and return it unopened."""
    if not isinstance(topic, str):
        raise TypeError("a durable subscription has one topic")
    if start is None or isinstance(start, str):
        offset = {None: 1, "first": 1, "new": 0}.get(start)
    else:
        offset = start or None
    if offset is None or offset < 0:
        raise ValueError(f"start must be 'first', 'new' or an offset from 1, got {start!r}")
    if ack_wait is not None:
        check_seconds("ack_wait", ack_wait)
    if ack_wait is not None and not 1 <= ack_wait <= 86400:
        raise ValueError(f"ack_wait must be from 1 to 86400 seconds, got {ack_wait!r}")
    if max_attempts is not None and max_attempts < 1:
        raise ValueError(f"max_attempts must be at least 1, got {max_attempts!r}")
    if backoff is not None:
        check_retry_delay("backoff", backoff)
    options = {"from": offset, "ack_wait": float(ack_wait or 30), "tries": max_attempts or 0}
    return Durable(client, _typed(kind, hint), topic, group, options, 1.0 if backoff is None else float(backoff))


class Live[V: BaseEvent](Subscriber[V]):
    """Gets what is published from now on, at most once."""

    def __init__(self, client: Client, kind: Callable[..., V], topics: list[str]) -> None:
        super().__init__(client, kind, ", ".join(topics))
        self._topics = topics
        self._lost = 0  # the next event's count of lost events; -1 if unknown
        # The highest sequence number of each publisher, to drop the events that another node delivers again.
        self._newest: dict[bytes, int] = {}

    async def _call_unless_cut_off(self, method: str, *args: object, wait: float = 0.0) -> Any:
        """Call the node, or leave it with NotExecuted if it is cut off and another one is not."""
        cut_off = self.client.cut_off
        try:
            return await self._call(method, *args, wait=wait, annotations=cut_off.annotations())
        except PyroError as error:
            if not is_cut_off(error):
                raise
            if await cut_off.alternative():
                self._disconnect()
                raise NotExecuted(str(error)) from error
        return await self._call(method, *args, wait=wait)

    async def _join(self) -> str | None:
        self._key = await self._call_unless_cut_off("open_stream", {"topics": self._topics})
        return None

    async def _leave(self) -> None:
        await self._call("close_stream", self._key)

    async def _poll(self, wait: float, timeout: float) -> None:
        if self._connection is None:
            self._lost = -1
            await self._connect(timeout)
        batch = Reader(await self._call_unless_cut_off("read_stream", self._key, wait, wait=wait))
        _version, ended, lost, gap = batch.fixed(1), batch.fixed(1), batch.uvarint(), batch.text()
        self._lost = -1 if self._lost < 0 or (gap and not ended and not lost) else self._lost + lost
        while batch:
            publisher, first, nanoseconds = batch.take(16), batch.uvarint(), batch.varint()
            topic, codec, count = batch.text(), batch.fixed(1), batch.uvarint()
            newest = self._newest.pop(publisher, 0)
            for number in range(first, first + count):
                message = batch.sized()
                if number > newest:
                    self.items.append(self._kind(topic, nanoseconds / 1e9, self._lost, codec, message))
                    self._lost = 0
            self._newest[publisher] = max(newest, first + count - 1)
            if len(self._newest) > _MAX_PUBLISHERS:
                del self._newest[next(iter(self._newest))]
        if ended:
            self._disconnect()
