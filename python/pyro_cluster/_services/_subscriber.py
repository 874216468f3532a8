"""The dedicated connection over which a subscription pulls its events."""

from __future__ import annotations

import contextlib
import time
from abc import abstractmethod
from collections.abc import Callable
from typing import Any

from Pyro5.errors import CommunicationError

from .._client._core import Client
from .._client._cut_off import is_cut_off
from .._client._link import GiveUp, Link
from .._client._member import CONNECT_TIMEOUT
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER
from .._errors import Closed, NotExecuted
from .._io._endpoint import Endpoint
from .._io._process import reset_after_fork
from ._stream import Source

REPLY_TIMEOUT = 2.0
_PAUSE = 0.1  # seconds before the next node is tried


class Subscriber[V](Source[V]):
    """A subscriber that one node knows, and that moves to another when it loses its connection."""

    _connection: Link | None = None

    def __init__(self, client: Client, kind: Callable[..., V], name: str) -> None:
        super().__init__(client, f"the subscription to {name}")
        self._kind = kind
        self._node: Endpoint | None = None
        self._redirect: str | None = None  # the location to try first
        self._key = ""  # the subscriber's id at the current node
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._connection, self._key = None, ""

    def __del__(self) -> None:
        self._disconnect()  # a plain for loop never closes its iterator

    @abstractmethod
    async def _join(self) -> str | None:
        """Subscribe on the new connection. Return None, or the location to try next ("" for any)."""

    @abstractmethod
    async def _leave(self) -> None:
        """Tell the node that the subscriber ends."""

    def _is_over(self) -> bool:
        """Report whether the subscriber needs no connection any more."""
        return self.closed

    async def _open(self) -> None:
        await self._connect(self.client.timeout)

    async def _connect(self, timeout: float) -> None:
        client, deadline = self.client, time.monotonic() + timeout
        failure: BaseException | None = None
        redirect, self._redirect = self._redirect, None
        tried = {self._node}
        has_reached_a_node = False
        # The location of a leader that was not reached. It is kept apart from failure, which each attempt overwrites.
        unreached_leader = None
        while (left := deadline - time.monotonic()) > 0:
            redirected = bool(redirect)
            left = min(left, REPLY_TIMEOUT)
            try:
                unreached_leader = redirect or unreached_leader
                self._node = await client.nodes.find(redirect, left) if redirect else client.nodes.choose(tried)
                if redirected:
                    unreached_leader = None
                if self._node in tried or client.nodes.was_silent(self._node):
                    tried.clear()  # A new round begins, in which the silent nodes come last.
                tried.add(self._node)
                # A leader keeps a worker's jobs for only 3 s, so the dial of a dead machine must time out quickly.
                # The leader gets more time. So does a node that has timed out before, if no node has answered yet.
                is_patient = redirected or (client.nodes.was_silent(self._node) and not has_reached_a_node)
                self._connection = await self._dial(self._node, left if is_patient else min(left, CONNECT_TIMEOUT))
                has_reached_a_node = True
                redirect = await self._join()
            except BaseException as error:
                self._disconnect()
                if isinstance(error, Closed) or not isinstance(error, CommunicationError):
                    raise
                if failure is None or time.monotonic() < deadline:  # an attempt that the deadline ends explains less
                    failure = error
                redirect = ""
            if redirect is None and not self._is_over():
                return
            self._disconnect()
            if self._is_over():
                raise Closed(f"{self.name} is closed")
            if redirected or not redirect:
                await client.runtime.sleep(_PAUSE)
        reason = "no leader" if failure is None else str(failure)
        if unreached_leader:
            reason += (
                f". The leader advertises {unreached_leader}: if you reach the nodes at other addresses, as "
                "through published ports, give the client all of those, or set advertise on the nodes"
            )
        raise NotExecuted(f"{self.name} found no node within {timeout:g} s: {reason}") from failure

    async def _dial(self, node: Endpoint, timeout: float) -> Link:
        nodes = self.client.nodes
        try:
            link = await nodes.dial(node, EVENT_SERVICE, timeout, SERIALIZER)
        except NotExecuted as error:
            nodes.note_silence(node, isinstance(error.__cause__, TimeoutError))
            raise
        nodes.note_silence(node, False)
        return link

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    async def _call(
        self,
        method: str,
        *args: object,
        wait: float = 0.0,
        give_up: GiveUp | None = None,
        annotations: dict[str, bytes] | None = None,
    ) -> Any:
        """Call the node. Any failure, Ctrl-C included, ends the connection, except a refusal that was asked for."""
        connection = self._connection
        if connection is None:
            raise NotExecuted("the connection was closed")
        try:
            return await connection.call(
                method, *args, timeout=wait + REPLY_TIMEOUT, give_up=give_up, annotations=annotations
            )
        except BaseException as error:
            if not is_cut_off(error):
                self._disconnect()
            raise

    async def close(self) -> None:
        self.closed = True
        with self._turn.ticket() as ticket:
            try:
                if await self._turn.acquire(ticket, 0):  # If a poll has the turn, the disconnect below wakes it.
                    with contextlib.suppress(CommunicationError):
                        await self._leave()
            finally:
                self._disconnect()
