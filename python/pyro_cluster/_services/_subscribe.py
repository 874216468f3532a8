"""Subscriptions that pull their events over a connection of their own."""

from __future__ import annotations

import contextlib
import functools
import time
from abc import abstractmethod
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, cast

from Pyro5 import serializers
from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._client._link import GiveUp, Link
from .._codec import _values
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER, Reader, ranges
from .._codec._hints import Hint
from .._errors import Closed, NotExecuted
from .._io._endpoint import Endpoint
from .._io._periodic import Periodic
from .._io._runtime import log, run
from ._publish import create_on_first_use, is_unknown_topic
from ._stream import Source

if TYPE_CHECKING:
    import typing_extensions

    T = typing_extensions.TypeVar("T", default=Any)
else:
    T = TypeVar("T")

Start = Literal["first", "new"] | int

_REPLY_TIMEOUT = 2.0
_CLAIM_INTERVAL = 0.25  # a new leader keeps a worker's events for 3 s
_CLAIM_TIMEOUT = 10.0  # long, because a leader that is only slow redelivers the events when the connection ends
_LEADER_TIMEOUT = 0.6
_KEEP_BUFFERED = 0.75  # for the next get(), after the one that asked for the event has left
_MAX_PUBLISHERS = 16384


@dataclass(frozen=True, eq=False)
class BaseEvent(Generic[T]):
    """What the blocking and the asyncio event share."""

    topic: str
    time: float
    """Seconds since the epoch, by the clock of a node."""
    lost: int
    """How many events were lost before this one; -1 if some may be."""
    _codec: int = field(repr=False)
    _message: bytes = field(repr=False)
    offset: int | None = None
    """The position in the topic. Like ``id`` and ``key``, it is known in durable subscriptions only."""
    id: str = ""
    key: str = ""
    _subscription: Durable[Any] | None = field(default=None, repr=False)
    _hint: Hint | None = field(default=None, repr=False)

    @functools.cached_property
    def data(self) -> T:
        """The message. It is decoded on first use, so an event that cannot be decoded can still be acknowledged."""
        serializer, context = serializers.serializers_by_id[self._codec], "the event cannot be read"
        data = _values.load(serializer, self._message, context, typed=self._hint is not None)
        return cast(T, self._hint.read(data, context) if self._hint else data)

    async def _ack(self) -> None:
        if self._subscription is None or self.offset is None:
            raise RuntimeError("only the events of a subscription with durable= can be acknowledged")
        await self._subscription.ack(self.offset)


class Event(BaseEvent[T]):
    """An event of a subscription."""

    def ack(self) -> None:
        """Acknowledge the event. When this returns, no worker of the consumer group gets it again."""
        run(self._ack())


class AsyncEvent(BaseEvent[T]):
    """An event of an asyncio subscription."""

    async def ack(self) -> None:
        """Acknowledge the event. When this returns, no worker of the consumer group gets it again."""
        await self._ack()


V = TypeVar("V", bound=BaseEvent)


def subscription(
    client: Client,
    kind: Callable[..., V],
    topics: str | Sequence[str],
    durable: str | None,
    start: Start | None,
    ack_wait: float | None,
    max_attempts: int | None,
    hint: object = None,
) -> Source[V]:
    if hint is not None:
        kind = functools.partial(kind, _hint=Hint.of(hint, "data"))
    if durable is None:
        if (start, ack_wait, max_attempts) != (None, None, None):
            raise ValueError("start, ack_wait and max_attempts need durable=")
        return Live(client, kind, [topics] if isinstance(topics, str) else list(topics))
    if not isinstance(topics, str):
        raise TypeError("a durable subscription has one topic")
    offset = {None: 1, "first": 1, "new": 0}.get(start) if start is None or isinstance(start, str) else start or None
    if offset is None or offset < 0:
        raise ValueError(f"start must be 'first', 'new' or an offset from 1, got {start!r}")
    if ack_wait is not None and not 1 <= ack_wait <= 86400:
        raise ValueError(f"ack_wait must be from 1 to 86400 seconds, got {ack_wait!r}")
    if max_attempts is not None and max_attempts < 1:
        raise ValueError(f"max_attempts must be at least 1, got {max_attempts!r}")
    return Durable(
        client, kind, topics, durable, {"from": offset, "ack_wait": ack_wait or 30, "tries": max_attempts or 0}
    )


class _Subscription(Source[V]):
    """A subscriber that one node knows, and that moves to another when it loses its connection."""

    _connection: Link | None = None

    def __init__(self, client: Client, kind: Callable[..., V], name: str) -> None:
        super().__init__(client, f"the subscription to {name}")
        self._kind = kind
        self._node: Endpoint | None = None
        self._redirect: str | None = None  # the location to try first
        self._key = ""  # by which that node knows the subscriber

    def after_fork(self) -> None:
        super().after_fork()
        self._connection, self._key = None, ""

    def __del__(self) -> None:
        self._disconnect()  # a plain for loop never closes its iterator

    @abstractmethod
    async def _join(self) -> str | None:
        """Subscribe on the new connection. Return None, or the location to try next ("" for any)."""

    @abstractmethod
    async def _leave(self) -> None:
        """Tell the node that the subscriber ends."""

    async def _open(self) -> None:
        await self._connect(self.client.timeout)

    async def _connect(self, timeout: float) -> None:
        client, deadline = self.client, time.monotonic() + timeout
        failure: object = "no leader"
        redirect, self._redirect = self._redirect, None
        tried = {self._node}
        while (left := deadline - time.monotonic()) > 0:
            redirected, left = bool(redirect), min(left, _REPLY_TIMEOUT)
            try:
                self._node = await client.nodes.find(redirect, left) if redirect else client.nodes.choose(tried)
                tried.add(self._node)
                self._connection = await client.nodes.dial(self._node, EVENT_SERVICE, left, SERIALIZER)
                redirect = await self._join()
            except BaseException as error:
                self._disconnect()
                if isinstance(error, Closed) or not isinstance(error, CommunicationError):
                    raise
                failure, redirect = error, ""
            if redirect is None and not self.closed:
                return
            self._disconnect()
            if self.closed:
                raise Closed(f"{self.name} is closed")
            if redirected or not redirect:
                await client.runtime.sleep(0.1)
        raise NotExecuted(f"{self.name} found no node within {timeout:g} s: {failure}")

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    async def _call(self, method: str, *args: object, wait: float = 0.0, give_up: GiveUp | None = None) -> Any:
        """Call the node. Any failure, Ctrl-C included, ends the connection."""
        connection = self._connection
        if connection is None:
            raise NotExecuted("the connection was closed")
        try:
            return await connection.call(method, *args, timeout=wait + _REPLY_TIMEOUT, give_up=give_up)
        except BaseException:
            self._disconnect()
            raise

    async def close(self) -> None:
        self.closed = True
        with self._turn.ticket() as ticket:
            try:
                if await self._turn.acquire(ticket, 0):  # otherwise the end of the connection wakes the poll
                    with contextlib.suppress(CommunicationError):
                        await self._leave()
            finally:
                self._disconnect()


class Live(_Subscription[V]):
    """Gets what is published from now on, at most once."""

    def __init__(self, client: Client, kind: Callable[..., V], topics: list[str]) -> None:
        super().__init__(client, kind, ", ".join(topics))
        self._topics = topics
        self._lost = 0  # for the next event
        self._newest: dict[bytes, int] = {}  # by publisher; another node may deliver an event again

    async def _join(self) -> str | None:
        self._key = await self._call("open_stream", {"topics": self._topics})
        return None

    async def _leave(self) -> None:
        await self._call("close_stream", self._key)

    async def _poll(self, wait: float, timeout: float) -> None:
        if self._connection is None:
            self._lost = -1
            await self._connect(timeout)
        batch = Reader(await self._call("read_stream", self._key, wait, wait=wait))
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


class Durable(_Subscription[V]):
    """A worker of a consumer group. It fetches one event at a time, so a slow worker holds up no other."""

    def __init__(
        self, client: Client, kind: Callable[..., V], topic: str, group: str, options: dict[str, float]
    ) -> None:
        super().__init__(client, kind, f"{topic} as {group}")
        self._topic, self._group, self._options = topic, group, options
        self._held: dict[int, float] = {}  # offsets that the program has, and when others may have them
        self._received: set[int] = set()  # those of which the node does not know that yet
        self._takes_receipts = False  # nodes of earlier releases do not
        self._buffered: set[int] = set()  # offsets that the program does not have yet
        self._buffered_until = 0.0
        self._leader: str | None = None  # the location that the node advertises
        self._claimer = Periodic(client.runtime, self.name, _CLAIM_INTERVAL, self._claim)
        self._claiming = False

    def after_fork(self) -> None:
        super().after_fork()
        self._held, self._received, self._buffered, self._claiming = {}, set(), set(), False

    def take(self) -> V | None:
        event = super().take()
        if event is not None and event.offset is not None:
            self._held[event.offset] = time.monotonic() + self._options["ack_wait"]
            self._received.add(event.offset)
            self._buffered.discard(event.offset)
            self._claimer.start()
        return event

    async def fill(self, deadline: float) -> None:
        # get(timeout=0) must not come back empty only because a claim has the connection.
        await super().fill(max(deadline, time.monotonic() + _CLAIM_INTERVAL) if self._claiming else deadline)

    async def _claim(self) -> bool:
        """Follow the leader while the program works on events, so that no other worker gets them."""
        if self.closed or not (self._buffered or self._prune_held()):
            return False
        self._claiming = True
        try:
            with self._turn.ticket() as ticket:
                if await self._turn.acquire(ticket, 0):  # otherwise a poll does the same
                    self._drop_unwanted()
                    with contextlib.suppress(CommunicationError):
                        await self._next(0, 0.0, _CLAIM_TIMEOUT)
                    if self._connection is None and not self.closed:
                        await self._connect(_REPLY_TIMEOUT)
        except Exception as error:  # noqa: BLE001 (the next poll raises it to the program)
            log.debug("%s cannot claim its events: %s", self.name, error)
            return isinstance(error, CommunicationError)
        finally:
            self._claiming = False
        return True

    def _drop_unwanted(self) -> None:
        """Drop an event that nobody has taken in time. The next request releases it to the other workers."""
        if time.monotonic() >= self._buffered_until:
            with contextlib.suppress(IndexError):
                if (offset := self.items.popleft().offset) is not None:
                    self._buffered.discard(offset)

    async def _is_deposed(self) -> bool:
        """Report whether this worker has events, and the cluster another leader. One that hangs cannot say so."""
        if self._held and self._leader:
            leader = await self.client.nodes.leader(_LEADER_TIMEOUT)
            if leader and leader != self._leader:
                self._redirect = leader
                return True
        return False

    async def ack(self, offset: int) -> None:
        args = (self._topic, self._group, ranges([offset]))
        await self.client.write("ack_events", *args, obj=EVENT_SERVICE, serializer=SERIALIZER)
        self._held.pop(offset, None)

    def _prune_held(self) -> set[int]:
        for offset, until in self._held.copy().items():
            if until < time.monotonic():
                self._held.pop(offset, None)
        return set(self._held)

    async def _join(self) -> str | None:
        buffered, held = self._buffered.copy(), self._prune_held()
        options = {**self._options, "again": self.opened, "left": self._key, "receipts": True}
        try:
            answer = await self._call("open_subscription", self._topic, self._group, options, ranges(held | buffered))
        except ValueError as error:
            if self.opened or not is_unknown_topic(error):  # a running worker must not undo the removal of its topic
                raise
            await create_on_first_use(self.client, self._topic)
            return ""
        if not answer.get("key"):
            return str(answer.get("leader") or "")
        self._key, self._takes_receipts = answer["key"], answer.get("receipts", False)
        self._received |= held
        self._leader = await self.client.nodes.leader(_LEADER_TIMEOUT)
        return None

    async def _confirm(self, offsets: set[int]) -> None:
        if offsets and self._takes_receipts:
            await self._call("confirm_receipt", self._key, ranges(offsets))

    async def _leave(self) -> None:
        await self._confirm(self._received.copy())
        await self._call("leave_subscription", self._key)

    async def _next(self, most: int, wait: float, timeout: float) -> Reader | None:
        """Send receipts and ask for events. Return None if another node leads."""
        buffered, received = self._buffered.copy(), self._received.copy()  # in this order, take() loses none
        self._received -= received
        receipts = [ranges(received)] if self._takes_receipts else []
        args = (self._key, most, ranges(buffered - received), float(wait), *receipts)
        answer = Reader(await self._call("next_events", *args, wait=timeout, give_up=self._is_deposed))
        if answer.fixed(1):
            self._disconnect()
            return None
        return answer

    async def _poll(self, wait: float, timeout: float) -> None:
        if self._connection is None:
            await self._connect(timeout)
        self._prune_held()
        answer = await self._next(1, wait, wait)
        if answer is None:
            return
        lost = suspect = 0
        if self._takes_receipts:
            answer.take(1)
            for _ in range(answer.uvarint()):
                _offset, lost, suspect = answer.uvarint(), answer.uvarint(), answer.fixed(1)
        if not answer:
            return
        size, _checksum = answer.fixed(4), answer.take(4)
        record = Reader(answer.take(size))
        offset, nanoseconds, id, key = record.fixed(8), record.fixed(8), record.text(), record.text()
        if suspect:  # the event may have crashed its last worker, so this attempt counts in advance
            await self._confirm({offset})
        if lost:
            log.warning("%s lost %d events to the topic's retention or a purge", self.name, lost)
        costs_attempt = suspect or not self._takes_receipts
        self._buffered_until = time.monotonic() + (self._options["ack_wait"] if costs_attempt else _KEEP_BUFFERED)
        self._buffered.add(offset)
        self._claimer.start()
        self.items.append(
            self._kind(self._topic, nanoseconds / 1e9, lost, record.fixed(1), record.rest(), offset, id, key, self)
        )
