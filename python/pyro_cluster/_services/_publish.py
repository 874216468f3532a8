"""Publishing events."""

from __future__ import annotations

import contextlib
import contextvars
import math
import os
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import Pyro5
from Pyro5 import serializers
from Pyro5.errors import PyroError

from .._client._core import Client
from .._client._cut_off import is_cut_off
from .._client._slots import Slots
from .._codec import _serpent, _values
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER, Refusal, sized, uvarint
from .._codec._hints import Hint
from .._codec._shapes._shape import Role
from .._codec._unchanged import prepare_event
from .._errors import NoRoom, NotExecuted, OutcomeUnknown
from .._io._process import PerProcess, notice_fork
from .._io._runtime import check_seconds, time_left

_MAX_LIVE_BYTES = 128 << 10  # larger messages are for durable topics only
_BULK_BYTES = (16 << 10) - 40  # larger events may wait at a node for seconds
_MAX_IN_FLIGHT = 16
_ATTEMPT_TIMEOUT = 6.0  # a node waits up to 5 s for a quorum, or for a subscriber with the policy "block"
_ATTEMPT_SHARE = 0.6  # The share of the timeout that one attempt gets. In the rest, another node can confirm the event.
_MAX_DELAY = 3650 * 86400.0

CHECK_PUBLISH = contextvars.ContextVar[Callable[[], None] | None]("pyro_cluster.check_publish", default=None)
"""Set by a call of a replicated object. The function raises while that call runs."""


def check_delay(delay: float) -> float:
    """Return the delay of an event in seconds, or raise."""
    check_seconds("delay", delay)
    if not 0 <= float(delay) <= _MAX_DELAY:
        raise ValueError(f"delay must be from 0 seconds to 3650 days, got {delay!r}")
    return float(delay)


def encode_event(topic: str, data: object, id: str, key: str, hint: object) -> tuple[bytes, bytes]:
    """Check the arguments of an event. Return the id of the serializer, as one byte, and the encoded data."""
    for what, text in (("topic", topic), ("id", id), ("key", key)):
        if not isinstance(text, str):
            raise TypeError(f"{what} must be a string, got {text!r}")
        if len(text.encode()) > 255:
            raise ValueError(f"{what} has {len(text.encode())} bytes, want at most 255")
    serializer = serializers.serializers[Pyro5.config.SERIALIZER]
    if hint is None:
        data = prepare_event(data, serializer.serializer_id)
    else:
        expected = Hint.of(hint, "data")
        if expected.is_foreign(data):
            raise TypeError(f"data is a {type(data).__qualname__}: want {hint!r}")
        data = expected.dump(data, serializer.serializer_id)
        expected.load(_serpent.without_classes(data), role=Role.EVENT)  # a subscriber could not tell the publisher
    return bytes([serializer.serializer_id]), _values.dump_event(serializer, data)


async def _in_slot[T](slots: Slots, topic: str, deadline: float, send: Callable[[], Awaitable[T]]) -> T:
    with slots.ticket() as ticket:
        if not await slots.admit(ticket, "publish", deadline):
            raise NotExecuted(f"the event for {topic!r} was not published: earlier ones are still waiting for a node")
        started = time.monotonic()
        try:
            result = await send()
        except BaseException:
            slots.observe_failure("publish", time.monotonic() - started)
            raise
        now = time.monotonic()
        slots.admission.observe("publish", now - started, now)
        return result


async def create_topic(
    client: Client,
    topic: str,
    retention: float | None,
    max_bytes: int | None,
    max_events: int | None,
    replace: bool,
) -> None:
    if retention is not None:
        check_seconds("retention", retention)
        retention = float(retention)
    limits = (retention, max_bytes, max_events)
    if any(limit is not None and not limit > 0 for limit in limits):
        raise ValueError("retention, max_bytes and max_events must be positive, or None for no limit")
    if not isinstance(replace, bool):
        raise TypeError(f"replace is {replace!r}, want True or False")
    wanted = retention or 0, max_bytes or 0, max_events or 0
    try:
        await client.write("create_topic", topic, *wanted, "", replace, obj=EVENT_SERVICE, attempt=3)
    except TypeError:  # A node that would replace the limits anyway does not know the last argument.
        if replace:
            raise
    else:
        return
    await _create_on_old_node(client, topic, wanted)


async def _create_on_old_node(client: Client, topic: str, wanted: tuple[float, int, int]) -> None:
    """Create a topic on nodes of 0.10, whose create_topic replaces the limits of an existing one.

    This looks first, so it can still replace those of a topic that is created at the same moment.
    """
    try:
        status = await client.read("topic_status", topic, obj=EVENT_SERVICE, serializer=SERIALIZER)
    except PermissionError:
        # Creating needs no right to read. The limits cannot be compared then, so an existing topic stays as it is.
        if not await client.write("ensure_topic", topic, obj=EVENT_SERVICE, attempt=3):
            return
    except ValueError as error:
        if not Refusal.UNKNOWN_TOPIC.explains(error):
            raise
    else:
        is_same_retention = math.isclose(wanted[0], status["keep"], abs_tol=1e-6)
        if any(wanted) and not (is_same_retention and wanted[1:] == (status["max_bytes"], status["max_events"])):
            raise ValueError(
                f"topic {topic!r} exists with other limits, which 'pyro-cluster events info' shows. To keep them, leave "
                "yours out. To replace them, upgrade the nodes, and then use create_topic(..., replace=True)"
            )
        return
    await client.write("create_topic", topic, *wanted, obj=EVENT_SERVICE, attempt=3)


class Publisher:
    """Stores events in durable topics, and broadcasts live ones.

    It numbers the broadcasts, so that subscribers get them in order and a durable topic takes each once. The nodes
    expect a publisher id to have one call in flight, so concurrent calls borrow different ids.
    """

    _slots = PerProcess(lambda self: Slots(self._client.runtime, _MAX_IN_FLIGHT))
    _bulk_slots = PerProcess(lambda self: Slots(self._client.runtime, _MAX_IN_FLIGHT))
    # Unused publisher ids, each with its last sequence number.
    _idle = PerProcess[list[tuple[bytes, int]]](lambda _: [])

    def __init__(self, client: Client) -> None:
        self._client = client

    async def publish(self, topic: str, data: object, id: str, key: str, hint: object, delay: float | None) -> bool:
        """Store an event, and report whether it was new."""
        if check := CHECK_PUBLISH.get():
            check()
        notice_fork()
        codec, message = encode_event(topic, data, id, key, hint)
        topic = str.__str__(topic)  # The member of a (str, Enum) stands for its value.
        seconds = 0.0 if delay is None else check_delay(delay)
        deadline = time.monotonic() + self._client.timeout
        event = sized(id.encode()) + sized(key.encode()) + sized(codec + message)
        try:
            return await self._store(topic, event, bool(id), seconds, deadline)
        except OutcomeUnknown as error:
            error.args = (f"no quorum of the nodes has confirmed the event for {topic!r} in time: {error}",)
            raise
        except ValueError as error:
            if not Refusal.UNKNOWN_TOPIC.explains(error):
                raise
            raise ValueError(
                f"the event was not published, because there is no durable topic {topic!r}: create it with "
                f"cluster.create_topic({topic!r}) or 'pyro-cluster events create', or use cluster.broadcast to reach "
                "only the present subscribers"
            ) from None

    async def broadcast(self, topic: str, data: object, hint: object) -> None:
        """Send an event to the present subscribers."""
        notice_fork()
        codec, message = encode_event(topic, data, "", "", hint)
        if len(message) > _MAX_LIVE_BYTES:
            raise ValueError(
                f"the event has {len(message):,} bytes, and a broadcast may have at most 128 KiB: "
                "send less, or use cluster.publish with a durable topic and a consumer group"
            )
        deadline = time.monotonic() + self._client.timeout
        event = sized(topic.encode()) + codec + sized(message)
        await _in_slot(self._slots, topic, deadline, lambda: self._number_and_submit(event, deadline))

    async def _number_and_submit(self, event: bytes, deadline: float) -> None:
        try:
            publisher, number = self._idle.pop()
        except IndexError:
            publisher, number = os.urandom(16), 0
        try:
            # The node fills in the publisher, the number and the time.
            await self._submit(deadline, publisher, number + 1, bytes(18) + event)
        finally:
            self._idle.append((publisher, number + 1))

    async def _store(self, topic: str, event: bytes, has_id: bool, delay: float, deadline: float) -> bool:
        """Add an event to a durable topic, and report whether it was new."""
        if not has_id and not delay:
            await self._write("append_events", topic, event, deadline=deadline)
            return True
        nanoseconds = uvarint(math.ceil(delay * 1e9)) if delay else b""
        try:
            _last, stored = await self._write("store_events", topic, event, nanoseconds, deadline=deadline)
        except ValueError as error:
            if Refusal.FORMAT_NEEDED.explains(error):
                raise RuntimeError(*error.args) from None
            raise
        return bool(stored)

    async def _write(self, method: str, topic: str, event: bytes, *more: object, deadline: float) -> Any:
        write = partial(self._client.write, method, topic, 0, event, *more, obj=EVENT_SERVICE, serializer=SERIALIZER)
        try:
            if len(event) <= _BULK_BYTES:
                return await write(timeout=time_left(deadline))
            # To send a large event again while it is queued would add to the overload. It also has slots of its own,
            # so that acknowledgements and small events do not wait for it.
            return await _in_slot(
                self._bulk_slots, topic, deadline, lambda: write(attempt=_ATTEMPT_TIMEOUT, timeout=time_left(deadline))
            )
        except ValueError as error:
            if Refusal.DISK_FULL.explains(error) or Refusal.TOO_MANY_WAITING.explains(error):
                no_room = NoRoom(*error.args)
                vars(no_room).update(vars(error))
                raise no_room from None
            raise

    async def _send(self, deadline: float, *args: object) -> Any:
        """Send an event to one node, and if possible to one that is not cut off."""
        client = self._client
        while True:
            try:
                return await client.write(
                    "publish_events",
                    *args,
                    obj=EVENT_SERVICE,
                    timeout=time_left(deadline),
                    attempt=min(_ATTEMPT_TIMEOUT, client.timeout * _ATTEMPT_SHARE),
                    serializer=SERIALIZER,
                    repeat=False,
                    annotations=client.cut_off.annotations(),
                )
            except PyroError as error:
                if not is_cut_off(error):
                    raise
                left = deadline - time.monotonic()
                if left <= 0:
                    raise NotExecuted(f"the event was not published: {error}") from error
            if node := await client.cut_off.alternative(left / 2):
                client.nodes.service(EVENT_SERVICE, SERIALIZER).prefer(node)

    async def _submit(self, deadline: float, *args: object) -> None:
        """Send an event once. If its fate is unknown, have any node make sure that a durable topic has it."""
        client = self._client
        try:
            results = await self._send(deadline, *args)
            if any(result["unsure"] for result in results or ()):
                raise OutcomeUnknown("the cluster has no quorum")
        except OutcomeUnknown as error:
            results = None
            with contextlib.suppress(NotExecuted, OutcomeUnknown):
                results = await client.read(
                    "confirm_events", *args, timeout=time_left(deadline), obj=EVENT_SERVICE, serializer=SERIALIZER
                )
            if not results:  # no node answers, or the topic is not durable
                raise OutcomeUnknown(f"the event may have been published: {error.__cause__ or error}") from error
        for result in results or ():
            if result["denied"]:
                raise PermissionError(result["denied"])
            if result["code"] == Refusal.DISK_FULL:
                raise NoRoom(f"topic {result['topic']!r} refused the event: the disk of node {result['text']} is full")
            if result["code"]:
                raise ValueError(f"topic {result['topic']!r} refused the event: code {result['code']}")
