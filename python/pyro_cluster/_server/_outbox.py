"""Collects the events that the calls of a replicated object publish, until the leader commits them with the state.

internal/node/conductor/primary_publish.go has the protocol.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from typing import NamedTuple

from .._services._publish import CHECK_PUBLISH, check_delay, encode_event

_MAX_DATA_BYTES = (1 << 20) + (1 << 10) + 1  # as in a durable topic, with the id of the serializer
_MAX_OUTBOX_MIB = 40  # Only error texts use this. The real limit is maxOutboxBytes in internal/node/conductor/outbox.go
_EVENT_OVERHEAD = 128  # about what the nodes store with each event

type Event = tuple[str, str, str, bytes] | tuple[str, str, str, bytes, float]
"""Topic, id, key, data, and the delay if there is one."""


class Offer(NamedTuple):
    """The terms from the handshake of a leader that can commit events."""

    token: str  # The token identifies this server to the nodes.
    reads: frozenset[str]  # methods that the leader runs without a commit, whatever they are marked as


class Outbox:
    """The events of one batch of calls.

    ``ask`` takes a token, a topic and a delay, and raises or returns the room in bytes.
    """

    def __init__(self, name: str, ask: Callable[[str, str, float], int]) -> None:
        self.name, self.ask = name, ask
        self.lock = threading.Lock()  # guards what follows, and the calls: a method may publish from several threads
        self.events: list[Event] = []
        self.topics: dict[str, float] = {}  # the longest delay that the nodes have granted, by topic
        self.room = 0  # bytes that the whole batch may use
        self.used = 0

    def begin(self, room: int, topics: Iterable[str]) -> None:
        """Start a batch, with the topics whose grants from earlier batches are still valid."""
        with self.lock:
            self.room, self.topics = room, dict.fromkeys(topics, 0.0)

    def take(self) -> list[Event]:
        """End the batch, and return its events."""
        with self.lock:
            events, self.events, self.used = self.events, [], 0
            self.topics = {}
            return events


class CallEvents:
    """The events of one call, which join those of its batch unless the call is rolled back.

    Create it in the context of the call. There it refuses ``cluster.publish`` until it is closed.
    """

    __slots__ = ("_bytes", "_events", "_is_open", "_offer", "_outbox", "_reads")

    def __init__(self, outbox: Outbox, offer: Offer | None, reads: bool) -> None:
        self._outbox, self._offer, self._reads = outbox, offer, reads
        self._events: list[Event] = []
        self._bytes = 0
        self._is_open = True
        CHECK_PUBLISH.set(self._refuse_direct_publish)

    def _refuse_direct_publish(self) -> None:
        if self._is_open:
            where = ", in a method that is not read-only" if self._reads else ""
            raise RuntimeError(
                f"cluster.publish would send its event at once, although this call of {self._outbox.name} may be "
                f"rolled back or run again: use pc.current_call().publish{where}"
            )

    def publish(self, topic: str, data: object, id: str, key: str, hint: object, delay: float | None) -> None:
        outbox = self._outbox
        self._check_open()
        if self._reads:
            raise TypeError(
                "a read-only call commits nothing, so it cannot publish: do that in a method that may write"
            )
        if self._offer is None:
            raise RuntimeError(
                f"the leader cannot commit events with the calls of {outbox.name}: that needs primary mode"
            )
        codec, message = encode_event(topic, data, id, key, hint)
        # The batch is marshalled, which refuses subclasses of str. str() would give the name of an enum's member.
        topic, id, key = map(str.__str__, (topic, id, key))
        encoded = codec + message
        if len(encoded) > _MAX_DATA_BYTES:
            raise ValueError(f"the event has {len(message):,} bytes: want at most 1 MiB")
        seconds = 0.0 if delay is None else check_delay(delay)
        is_granted = seconds <= outbox.topics.get(topic, -1.0)
        room = None if is_granted else outbox.ask(self._offer.token, topic, seconds)

        size = len(encoded) + len(topic) + len(id) + len(key) + _EVENT_OVERHEAD
        with outbox.lock:
            self._check_open()  # the call may have ended while another thread was asking the nodes
            if room is not None:
                outbox.room = room
                outbox.topics[topic] = seconds
            needed = self._bytes + size
            free = max(outbox.room - outbox.used, 0)
            if needed > free:
                raise BufferError(
                    f"too many events for {outbox.name}: this call needs {needed:,} bytes, and {free:,} are free, "
                    f"of at most {_MAX_OUTBOX_MIB} MiB. Publish fewer in one call. If little is free, "
                    'see "pyro-cluster cluster status" for what holds up the events of earlier calls'
                )
            event = (topic, id, key, encoded)
            self._events.append((*event, seconds) if seconds else event)
            self._bytes += size

    def close(self) -> None:
        """Refuse further events, since the method has returned or raised."""
        with self._outbox.lock:
            self._is_open = False

    def keep(self) -> None:
        """Add the events to the batch."""
        if self._events:
            with self._outbox.lock:
                self._outbox.events += self._events
                self._outbox.used += self._bytes

    def _check_open(self) -> None:
        if not self._is_open:
            raise RuntimeError("the call has ended, so nothing can commit with it any more: use cluster.publish")
