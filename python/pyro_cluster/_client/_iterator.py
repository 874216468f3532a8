"""Iterators that remote methods return (Pyro's item streams)."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any, NoReturn

from Pyro5 import protocol
from Pyro5.core import DAEMON_NAME

from .._codec._remote_exceptions import with_remote_traceback
from .._codec._typing import Typing
from .._codec._wire import Message, encode_annotations
from .._errors import NotExecuted, OutcomeUnknown
from .._io._process import notice_fork
from .._io._runtime import RemoteStopIteration, run
from ._call import OUTER_DEADLINE
from ._connection import Connection
from ._member import TRANSPORT_ERRORS, Member
from ._outcome import without_naming_error
from ._outlier import Step
from ._session import Session


class AsyncRemoteIterator:
    """The iterator that an `AsyncProxy` returns for a remote generator or iterator.

    It fetches one item at a time, and waits up to the proxy's timeout for each. It keeps its connection, or shares that
    of its `async with` block, and cannot fail over. So a step raises `OutcomeUnknown` if the server dies or the timeout
    passes, and later steps raise `NotExecuted`. An item that the server cannot send raises, and ends the iteration.
    """

    def __init__(
        self,
        member: Member,
        connection: Connection,
        session: Session | None,
        stream_id: str,
        timeout: float,
        method: str = "",
    ) -> None:
        """Internal: a proxy returns the iterator of a remote method."""
        self.timeout = timeout
        """Seconds to wait for each item."""
        self.convert: Callable[[Any], Any] | None = None
        """Gives each item the type that its hint says."""
        self.typing = Typing.OFF
        """How an item is decoded before ``convert`` gets it."""
        self.heeds_outer_deadline = False
        """Whether a served call that fetches an item passes its deadline on, as it does to a nested call."""
        self._on_end: Callable[[bool, Step], None] | None = None  # is told whether the generator has raised, and where
        self._has_raised = False
        self._step = Step.FIRST_ITEM
        self._member = member
        self._connection = connection
        self._session = session if connection.pinned else None
        self._ticket = object()  # a reference to the iterator would keep __del__ from running
        self._id = stream_id
        self._free = [connection]  # popping it takes the connection atomically, also in __del__
        self._ended = False
        self._was_item_requested = False
        member.streams[self._ticket] = method
        if self._session:
            self._session.join(self._ticket)

    def __aiter__(self) -> AsyncRemoteIterator:
        return self

    async def __anext__(self) -> Any:
        self._was_item_requested = True
        notice_fork()
        now = time.monotonic()
        deadline = now + self.timeout
        if self.heeds_outer_deadline and not self._ended and (outer_deadline := OUTER_DEADLINE.get()):
            deadline = min(deadline, outer_deadline())
            if deadline <= now:
                raise NotExecuted("no item was fetched: the deadline of the outer call has passed")
        if self._session is None or self._ended:
            return await self._fetch(deadline)
        ticket = object()
        try:
            if not await self._session.take_turn(ticket, deadline):
                raise NotExecuted("no item was fetched: other calls of the with block had its connection")
            return await self._fetch(deadline)
        finally:
            self._session.end_turn(ticket)

    async def _fetch(self, deadline: float) -> Any:
        if self._ended:
            raise StopAsyncIteration
        try:
            connection = self._free.pop()
        except IndexError:
            raise NotExecuted("the iterator has lost its connection, or is already fetching an item") from None
        try:
            payload, annotations = connection.codec.dump_call(DAEMON_NAME, "get_next_stream_item", (self._id,), {})
            await connection.stream.send(
                connection.request(bytes(payload), annotations=encode_annotations(annotations)), deadline
            )
            reply = await connection.receive(deadline)
        except BaseException as error:
            connection.close()
            self._release()
            if not isinstance(error, TRANSPORT_ERRORS):
                raise
            if self._ended:
                raise StopAsyncIteration from None
            raise OutcomeUnknown(f"the iterator of {self._member.uri} broke off: {error}") from error
        self._member.answered_at = time.monotonic()
        if not reply.flags & protocol.FLAGS_EXCEPTION:
            self._free.append(connection)
            if self._step is Step.FIRST_ITEM:
                self._step = Step.LATER_ITEM
                self._member.failures.note_first_item()
            item = connection.decode(reply, self.typing)
            return self.convert(item) if self.convert else item
        try:
            self._raise_exception_in(reply)
        except StopAsyncIteration:
            self._ended = True
            self._release()
            raise
        except BaseException:
            # If the server could not send this item, the generator is still open, and may hold a lock.
            self._free.append(connection)
            self._has_raised = True
            self.close()
            raise

    def _raise_exception_in(self, reply: Message) -> NoReturn:
        exception = self._connection.decode(reply, is_item=True)
        if isinstance(exception, RemoteStopIteration):
            raise StopAsyncIteration
        try:
            raise without_naming_error(with_remote_traceback(exception, self._member.location), self._member.object_id)
        finally:
            del exception  # Its traceback has this frame, and that cycle would keep the caller's locals.

    def _closing(self) -> bytes:
        payload: bytes = self._connection.serializer.dumpsCall(DAEMON_NAME, "close_stream", (self._id,), {})
        return payload

    def _release(self) -> None:
        self._member.streams.pop(self._ticket, None)
        if self._session:
            self._session.leave(self._ticket)
        else:
            self._member.release(self._connection)
        if self._on_end:
            self._on_end(self._has_raised, self._step)

    def close(self) -> None:
        """End the iteration, also for a caller that is waiting for an item. It does not block."""
        if self._ended:
            return
        notice_fork()
        self._ended = True
        try:
            connection = self._free.pop()
            if self._session:
                self._session.post(connection, self._closing())
            else:
                connection.stream.send_nowait(connection.request(self._closing(), oneway=True))
        except IndexError, OSError:
            self._connection.close()
        self._release()

    async def aclose(self) -> None:
        """End the iteration as `close` does, in the form that `contextlib.aclosing` needs."""
        self.close()

    def __del__(self) -> None:
        self.close()


class RemoteIterator:
    """The iterator that a `Proxy` returns for a remote generator or iterator.

    It fetches one item at a time, and waits up to the proxy's timeout for each. It keeps its connection, or shares that
    of its `with` block, and cannot fail over. So a step raises `OutcomeUnknown` if the server dies or the timeout
    passes, and later steps raise `NotExecuted`. An item that the server cannot send raises, and ends the iteration.
    """

    def __init__(self, items: AsyncRemoteIterator) -> None:
        """Internal: a proxy returns the iterator of a remote method."""
        self._items = items

    def __iter__(self) -> RemoteIterator:
        return self

    def __next__(self) -> Any:
        try:
            return run(self._items.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None

    # The load tester reads this (loadtest/internal/script/runner.py). Its release may differ, so keep the name.
    @property
    def _is_unread(self) -> bool:
        """Whether the stream is open, and no item was requested from it."""
        return not self._items._ended and not self._items._was_item_requested

    def close(self) -> None:
        """End the iteration, also for a thread that is waiting for an item."""
        self._items.close()
