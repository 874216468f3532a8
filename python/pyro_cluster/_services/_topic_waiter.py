"""Lets a worker start before the durable topic of its jobs exists."""

from __future__ import annotations

import time
from collections.abc import Callable

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER, Refusal
from .._io._periodic import Periodic
from .._io._runtime import log
from ._subscriber import REPLY_TIMEOUT, Subscriber

LOOK_INTERVAL = 0.5  # seconds between two questions whether the topic exists


class TopicWaiter[V](Subscriber[V]):
    """A subscriber of a durable topic. If the topic is missing at its start, it opens without a connection.

    Its polls then look for the topic, and so does a background task while the program does not poll.
    """

    def __init__(self, client: Client, kind: Callable[..., V], topic: str, group: str) -> None:
        super().__init__(client, kind, f"{topic} as {group}")
        self._topic = topic
        self._awaits_topic = False
        self._is_looking = False  # the background task may have the turn

    def _has_joined(self) -> bool:
        return self.opened and not self._awaits_topic

    async def fill(self, deadline: float) -> None:
        # get(timeout=0) must not come back empty only because the background task has the turn.
        await super().fill(max(deadline, time.monotonic() + LOOK_INTERVAL) if self._is_looking else deadline)

    async def _connect(self, timeout: float) -> None:
        """Connect, or return without a connection if the subscriber still waits for its topic."""
        try:
            if self._awaits_topic:
                # A refused subscription would cost a new connection each time. The short timeout lets a worker stop.
                await self.client.read(
                    "topic_status",
                    self._topic,
                    obj=EVENT_SERVICE,
                    serializer=SERIALIZER,
                    timeout=min(timeout, REPLY_TIMEOUT),
                )
            await super()._connect(timeout)
        except ValueError as error:
            if self._has_joined() or not Refusal.UNKNOWN_TOPIC.explains(error):
                raise
            if not self._awaits_topic:
                self._begin_to_wait()
        else:
            self._awaits_topic = False

    def _begin_to_wait(self) -> None:
        self._awaits_topic = True
        Periodic(self.client.runtime, self.name, LOOK_INTERVAL, self._look).start()
        log.warning(
            "%s waits for the durable topic %r, which does not exist: "
            "create it with cluster.create_topic or 'pyro-cluster events create'",
            self.name,
            self._topic,
        )

    async def _look(self) -> bool:
        """Join the group if the topic exists by now. Report whether to look again."""
        self._is_looking = True
        try:
            with self._turn.ticket() as ticket:
                has_turn = await self._turn.acquire(ticket, 0)  # otherwise a poll does the same
                if has_turn and self._awaits_topic and not self.closed:
                    await self._connect(REPLY_TIMEOUT)
        except CommunicationError as error:
            log.debug("%s cannot look for its topic: %s", self.name, error)
        except Exception as error:  # noqa: BLE001 (the next poll raises it to the program)
            log.debug("%s may not join its group: %s", self.name, error)
            return False
        finally:
            self._is_looking = False
        return self._awaits_topic and not self.closed and not self.client.runtime.closed
