"""A multiplexed connection, which carries the concurrent calls of an asyncio client to one server.

Each sequence number in use is a *lane*. To the rest of the client a lane is a connection with one call at a time, and
closing it is a hang-up. So attempts, retries and iterators need not know that they share a socket.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import copy
import time
from typing import Any

from Pyro5 import errors, protocol

from .._codec import _annotations
from .._codec._typing import Typing
from .._codec._wire import HEADER_SIZE, SERVER_SEQUENCE, Message, encode, encode_annotations, read_frame
from .._io._asyncio import AsyncioRuntime
from .._io._process import notice_fork
from .._io._runtime import PushingStream
from ._connection import JUST_USED, TRUST_IDLE, Connection, NotSent, Refused

MAX_LANES = 4096
_KEEPALIVE = 0  # the sequence number of the connection's own pings
_PING_AFTER = 0.25  # seconds without a byte from the server, while replies are due
_BATCH = 32  # requests in one write; the server begins with these while the client makes the next ones
_STALE = 0.01  # After these seconds without a read, the event loop may have missed the end of the connection.
_CATCH_UP = 0.001  # seconds in which the event loop reads what has arrived
_CANCEL = encode_annotations({_annotations.CANCEL: b""})


class MultiplexedConnection(Connection):
    """Takes over a connection after its handshake, and lends lanes.

    After ``close`` it lends no more, but its socket stays open until the last lane has come back.
    """

    stream: PushingStream

    def __init__(self, runtime: AsyncioRuntime, plain: Connection, ping_timeout: float) -> None:
        super().__init__(plain.stream, plain.serializer, plain.owner)
        self.metadata, self.codec, self.ips = plain.metadata, plain.codec, plain.ips
        self.is_expendable = True
        self.runtime, self.loop, self.waiters = runtime, runtime.loop(), runtime.waiters
        self.error: BaseException | None = None
        """Why the socket has ended."""
        self.writes = 0
        """How often the unsent messages have been written."""
        self._ping_timeout = ping_timeout
        self._lent: set[Lane] = set()
        self._idle: list[Lane] = []
        self._highest_number = _KEEPALIVE  # of all lanes so far
        self._free_numbers: list[int] = []  # those of closed lanes
        # The numbers whose replies are due, each with the stream that waits. That is None if the caller has given up.
        self._awaited: dict[int, _LaneStream | None] = {}
        self._unsent: list[bytes] = []
        self._is_write_due = False
        self._header = b""  # the beginning of a header that has not arrived whole
        self._receiver: _LaneStream | None = None  # who gets the rest of the current message
        self._missing = 0  # the size of that rest
        self._heard_at = self._pinged_at = time.monotonic()
        self._keepalive: asyncio.TimerHandle | None = None
        self._context = contextvars.Context()  # Callbacks must not keep the context of a call alive.
        self.stream.push_to(self._receive, self._fail)

    def is_usable(self, now: float) -> bool:
        """Report whether it takes new calls."""
        expects_bytes = self._awaited or self._missing
        needs_check = not (self.is_closed or expects_bytes or now - self._heard_at < JUST_USED)
        is_out_of_numbers = not (self._idle or self._free_numbers) and self._highest_number >= MAX_LANES
        if is_out_of_numbers or (needs_check and not self.stream.is_quiet()):
            self.close()
        return not self.is_closed

    def lend(self, now: float) -> Lane | None:
        """Return a lane, which must be closed or given back. Return None if new calls need another connection."""
        if not self.is_usable(now):
            return None
        lane = self._idle.pop() if self._idle else Lane(self, self._take_number())
        self._lent.add(lane)
        lane.trusted_until = self._heard_at + TRUST_IDLE
        self.idle_since = now
        return lane

    def _take_number(self) -> int:
        if self._free_numbers:
            return self._free_numbers.pop()
        self._highest_number += 1
        return self._highest_number

    def take_back(self, lane: Lane) -> None:
        """Take back a lane that has no call in flight."""
        if lane in self._lent:
            self._lent.discard(lane)
            self._idle.append(lane)
            if self.is_closed and not self._lent:
                self._write_from_anywhere()

    def give_up(self, lane: Lane) -> None:
        """Tell the server that nobody waits on a lane any longer. A reply that is due will free its number."""
        if lane in self._lent:
            self._lent.discard(lane)
        elif lane in self._idle:
            self._idle.remove(lane)
        number = lane.number
        self.post(encode(protocol.MSG_PING, protocol.FLAGS_ONEWAY, number, self._serializer_id, b"", _CANCEL))
        if number in self._awaited:
            self._awaited[number] = None
        else:
            self._free_numbers.append(number)

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            self._write_from_anywhere()

    def request_on(self, stream: _LaneStream, number: int, message: bytes) -> None:
        """Send a message that gets a reply. Concurrent ones share a write, at the end of the loop's iteration."""
        is_alone = not self._awaited
        self._awaited[number] = stream
        self._unsent.append(message)
        if self._keepalive is None:
            self._check_later()
        if is_alone:
            self._write()
        elif len(self._unsent) == _BATCH:
            self._write_if_up_to_date()
        elif not self._is_write_due:
            self._is_write_due = True
            self.loop.call_soon(self._write_if_up_to_date, context=self._context)

    def post(self, message: bytes) -> None:
        """Send a message that gets no reply."""
        if self.error is None:
            self._unsent.append(message)
            self._write_from_anywhere()

    def _write_from_anywhere(self) -> None:
        """The finalizer of an iterator may get here, in any thread, and in the midst of another write."""
        notice_fork()
        is_in_forked_child = self.runtime.waiters is not self.waiters
        if not is_in_forked_child:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self.loop.call_soon_threadsafe(self._write, context=self._context)

    def _write_if_up_to_date(self) -> None:
        """Write, unless the server may have closed the connection. Requests that were not sent can go elsewhere."""
        is_stale = time.monotonic() - self._heard_at > _STALE
        if is_stale and not self.stream.is_quiet():
            self.loop.call_later(_CATCH_UP, self._write, context=self._context)
        else:
            self._write()

    def _write(self) -> None:
        """Write the unsent messages, and close the socket if it is no longer needed."""
        self._is_write_due = False
        if self.error is not None:
            return
        if self.is_closed and not self._lent:
            self._fail(None)
            return
        messages = self._unsent[:]
        try:
            self.writes += 1
            del self._unsent[: len(messages)]
            if messages:
                self.stream.send_nowait(b"".join(messages))
        except OSError as error:
            self._fail(error)
        except BaseException:  # After KeyboardInterrupt, nobody knows how much has been written.
            self._fail(ConnectionAbortedError("an interrupt has cut a write short"))
            raise

    def _receive(self, data: bytes) -> None:
        self._heard_at = time.monotonic()
        if self._header:
            data, self._header = self._header + data, b""
        size = len(data)
        at = self._continue_message(data) if self._missing else 0
        try:
            while size - at >= HEADER_SIZE:
                kind, _, number, length = read_frame(data, at)
                self._receiver = receiver = self._receiver_of(kind, number)
                if receiver is not None:
                    receiver.deliver(data[at : at + length])
                at += length
        except errors.ProtocolError as error:
            self._fail(error)
            return
        if at < size:
            self._header = data[at:]
        else:
            self._missing += at - size

    def _continue_message(self, data: bytes) -> int:
        """Pass on the part of the bytes that belongs to the current message, and return its size."""
        piece = data[: self._missing]
        self._missing -= len(piece)
        if self._receiver is not None:
            self._receiver.deliver(piece)
        return len(piece)

    def _receiver_of(self, kind: int, number: int) -> _LaneStream | None:
        try:
            receiver = self._awaited.pop(number)
        except KeyError:
            if number != SERVER_SEQUENCE:
                raise errors.ProtocolError(f"a reply has the sequence number {number}, which no call has") from None
            if kind == protocol.MSG_RESULT:
                self._note_drain_notice()
            return None
        if receiver is None and number != _KEEPALIVE:
            self._free_numbers.append(number)
        return receiver

    def _note_drain_notice(self) -> None:
        for lane in self._lent.copy():
            lane.drain_notice_at = self._heard_at
        self.close()

    def _check_later(self) -> None:
        self._keepalive = self.loop.call_later(_PING_AFTER, self._check_silence, context=self._context)

    def _check_silence(self) -> None:
        """Ping a silent server. If that is not answered, a firewall may have dropped the connection.

        The calls in flight keep waiting even then, because the server may just be busy in a method that holds the GIL.
        """
        self._keepalive = None
        if self.is_closed or not self._awaited:
            return
        self._check_later()
        now = time.monotonic()
        if _KEEPALIVE in self._awaited:
            is_overdue = now - max(self._heard_at, self._pinged_at) >= self._ping_timeout
            if is_overdue and self.stream.is_quiet():  # If this process was held up, the answer is in the socket.
                self.close()
        elif now - self._heard_at >= _PING_AFTER:
            self._awaited[_KEEPALIVE] = None
            self._unsent.append(encode(protocol.MSG_PING, 0, _KEEPALIVE, self._serializer_id, b"ping"))
            self._write()
            self._pinged_at = time.monotonic()

    def _fail(self, error: BaseException | None) -> None:
        """End the socket. Each lane first gets the reply that has arrived for it, and then the error."""
        if self.error is not None:
            return
        self.error = copy.copy(error) or ConnectionResetError("the connection was closed")
        self.is_closed = True
        self._unsent.clear()
        self._idle.clear()
        self.stream.close()
        if self._keepalive is not None:
            self._keepalive.cancel()
        for lane in self._lent.copy():
            lane.stream.wake()


class Lane(Connection):
    """One sequence number of a multiplexed connection."""

    is_lane = True
    stream: _LaneStream

    def __init__(self, shared: MultiplexedConnection, number: int) -> None:
        super().__init__(_LaneStream(shared, number), shared.serializer, shared.owner)
        self.metadata, self.codec, self.ips = shared.metadata, shared.codec, shared.ips
        self.shared = shared
        self.number = self._sequence = number

    def next_sequence(self) -> int:
        return self.number

    def decode(self, reply: Message, typed: Typing = Typing.OFF, is_item: bool = False) -> Any:
        value = super().decode(reply, typed, is_item)
        if _annotations.NOT_EXECUTED not in reply.annotations:
            return value
        if isinstance(value, errors.ConnectionClosedError):  # After this, the server would close a plain connection.
            self.shared.close()
        is_server_full = isinstance(value, errors.DaemonError) and str(value).startswith("no free workers")
        return Refused(str(value)) if is_server_full else value  # A plain connection would have been refused.

    def close(self) -> None:
        if not self.is_closed:
            super().close()
            self.shared.give_up(self)


class _LaneStream:
    """Implements :class:`Stream` for a lane. It takes whole messages, and never has to wait for that."""

    __slots__ = ("_number", "_received", "_shared", "_waiter", "_write", "is_closed")

    def __init__(self, shared: MultiplexedConnection, number: int) -> None:
        self.is_closed = False
        self._shared, self._number = shared, number
        self._received: list[bytes] = []
        self._waiter: asyncio.Future[bool] | None = None
        self._write = -1  # the write that carries the latest request

    def begin(self, data: bytes) -> bool:
        shared = self._shared
        shared.runtime.loop()  # refuse another loop before anything is sent
        if self.is_closed or shared.error is not None:
            raise NotSent
        self._write = shared.writes
        shared.request_on(self, self._number, data)
        return True

    async def send(self, data: bytes, deadline: float) -> None:
        if data:
            self.begin(data)

    def send_nowait(self, data: bytes) -> None:
        if self.is_closed:
            raise NotSent
        self._shared.post(data)

    async def receive(self, deadline: float) -> bytes:
        shared, received = self._shared, self._received
        while not received:
            if self.is_closed or shared.error is not None:
                raise self._failure()
            waiters = shared.waiters
            waiter = self._waiter = waiters.add(shared.loop, deadline)
            try:
                if not await waiter and not received:
                    raise TimeoutError("timed out")
            finally:
                del waiters[waiter]
        data = b"".join(received)
        received.clear()
        return data

    def _failure(self) -> BaseException:
        shared = self._shared
        if shared.error is None:
            return ConnectionResetError("the connection was closed")
        return NotSent() if self._write == shared.writes else copy.copy(shared.error)

    def deliver(self, data: bytes) -> None:
        if not self.is_closed:
            self._received.append(data)
            self.wake()

    def wake(self) -> None:
        waiter = self._waiter
        if waiter is not None and not waiter.done():
            waiter.set_result(True)

    def is_quiet(self) -> bool:
        return not (self.is_closed or self._received or self._shared.is_closed)

    def linger_on_close(self) -> None:
        """The only one-way request on a lane closes an iterator, and a hang-up has the same effect."""

    def close(self) -> None:
        self.is_closed = True
        self.wake()
