"""Serves a connection that carries many calls at once.

One thread at a time, the *reader*, reads the requests and answers them through the dispatcher. Before a method that
may be slow, it offers its role to another thread. If a call stalls unexpectedly, the watchdog makes that offer.
Whoever claims the call at the watchdog first is the reader from then on.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import contextvars
import functools
import logging
import math
import queue
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from Pyro5 import errors, protocol, serializers
from Pyro5.callcontext import current_context

from .._codec._wire import HEADER_SIZE, MAX_MULTIPLEXED_REQUEST, Message, encode, read_frame
from ._capacity import Overloaded
from ._connection import Connection
from ._dispatch import Dispatcher, MovedToLoop
from ._failures import lost_reply
from ._fast_path import FastPath
from ._lane import Lane
from ._on_loop import LoopCall, OnLoop
from ._shared_socket import SharedSocket
from ._waking import pace
from ._workers import WATCHDOG, Paces, Workers

log = logging.getLogger("pyro_cluster.serve")

_KIND = 6  # the offset of a message's kind
_BATCH = 32  # replies in one write; the client begins with these while the server makes the next ones
# Seconds for which slow calls may hold up the requests of one read. The remaining ones then each get a thread. A single
# call counts with half of that at most, since it may only have been preempted.
_MAX_DELAY = 0.005
_LAST_QUIET = 1.0  # After these seconds without a request, a closing connection assumes that none is in flight.


@dataclass(frozen=True)
class Host:
    """What the multiplexed connections of a server share, and what the daemon does for a lane as for a connection."""

    dispatcher: Dispatcher
    on_loop: OnLoop
    answer: Callable[[Connection], bool]
    refuse: Callable[[Connection, Message, Exception], None]
    release_iterators: Callable[[Connection], None]
    admit: Callable[[Lane], Exception | None]
    """Counts a lane towards ``max_connections``, or returns why it is refused."""
    dismiss: Callable[[Lane], None]
    paces: Paces = field(default_factory=Paces)


class Multiplexer:
    """Takes the place of a connection after its handshake."""

    credentials = None

    def __init__(self, connection: Connection, host: Host, fast_path: FastPath | None) -> None:
        self.sock = connection.sock
        self._connection, self._host, self._fast_path = connection, host, fast_path
        self._dispatcher = host.dispatcher
        self._socket = SharedSocket(connection, self._start_writer)
        self._workers = Workers(threading.current_thread().name)
        self._lanes: dict[int, Lane] = {}  # by sequence number, for as long as the client may refer to them
        self._running: set[Lane] = set()
        self._used_at = time.monotonic()
        self._for_loop = collections.deque[LoopCall]()
        self._is_flush_due = False
        self._is_closing = False
        self._error: Exception | None = None  # why the connection has ended
        self._finished = threading.Event()
        # Only the reader uses these.
        self._unparsed = b""
        self._to_skip = 0  # the missing bytes of a request that is too large
        self._backlog = collections.deque[Lane]()
        self._delay = 0.0  # seconds for which slow calls have held up the backlog
        self._woken = 0  # threads that the latest read has woken

    @property
    def idle_since(self) -> float | None:
        return None if self._running or self._socket.has_unsent else self._used_at

    def send_drain_notice(self) -> None:
        self._socket.messages.append(self._connection.drain_notice)
        self._socket.flush()

    def hang_up(self) -> None:
        self._socket.close()

    def serve(self) -> None:
        """Wait until the connection and all its calls have ended, and raise why the connection has."""
        try:
            self._read_and_answer()
            self._finished.wait()
        finally:
            self._socket.close()
            self._workers.close()
        assert self._error is not None
        raise self._error

    def _read_and_answer(self) -> None:
        """Be the reader, until another thread takes over or the connection ends."""
        self._flush()
        while self._backlog or self._fill_backlog():
            if not self._answer_as_reader(self._backlog.popleft()):
                return

    def _fill_backlog(self) -> bool:
        """Wait for requests, and report whether the connection is still open."""
        self._flush()
        self._delay = 0.0
        try:
            while not self._backlog:
                self._parse(self._receive())
        except Exception as error:  # noqa: BLE001 - serve raises it
            self._end(error)
            return False
        return True

    def _receive(self) -> bytes:
        while not (data := self._socket.receive(_LAST_QUIET if self._is_closing else None)):
            if self.idle_since is not None:
                raise errors.ConnectionClosedError("the server has closed the connection after a refusal")
        self._used_at = time.monotonic()
        self._woken = 0
        return data

    def _parse(self, data: bytes) -> None:
        data = self._unparsed + data
        at, size = self._to_skip, len(data)
        while size - at >= HEADER_SIZE:
            kind, flags, number, length = read_frame(data, at)
            is_too_large = length > MAX_MULTIPLEXED_REQUEST
            if is_too_large:
                self._refuse_large(Lane(self._connection, number, flags, b"", self._make_way), data[at:])
            elif at + length <= size:
                self._route(kind, flags, number, data[at : at + length])
            else:
                break
            at += length
        self._unparsed = data[at:]
        self._to_skip = max(at - size, 0)

    def _refuse_large(self, lane: Lane, start: bytes) -> None:
        request = _header_of(start)
        reason = f"the message has {request.size} bytes, and a multiplexed connection takes {MAX_MULTIPLEXED_REQUEST}"
        self._host.refuse(lane, request, errors.MessageTooLargeError(reason))
        self._queue_reply(lane)
        self._socket.flush()

    def _route(self, kind: int, flags: int, number: int, message: bytes) -> None:
        lane, is_oneway = self._lanes.get(number), flags & protocol.FLAGS_ONEWAY
        if is_oneway and kind == protocol.MSG_PING:  # The client has given up the lane.
            if lane is not None:
                self._lanes.pop(number, None)
                lane.is_given_up = True
                lane.cancel()
                self._pace_ending(lane)
        elif lane is None:
            lane = Lane(self._connection, number, flags, message, self._make_way)
            if not is_oneway:
                self._lanes[number] = lane
            self._backlog.append(lane)
        elif lane.awaits_step and lane.steps is not None:
            lane.awaits_step = False
            if is_oneway:  # It closes the iterator, so the client may use the number again at once.
                self._lanes.pop(number, None)
            lane.steps.put(message)
            if is_oneway:
                lane.steps.put(None)
                self._pace_ending(lane)
        else:
            raise errors.ProtocolError(f"two requests in flight have the sequence number {number}")

    def _pace_ending(self, lane: Lane) -> None:
        """Call this after telling a lane to end. If it has an iterator, that has woken a thread."""
        if lane.steps is not None:
            self._woken += 1
            pace(self._woken, len(self._dispatcher.iterators))

    def _end(self, error: Exception) -> None:
        self._socket.close()
        for lane in self._lanes.copy().values():
            lane.cancel()
            self._pace_ending(lane)
        self._error = error
        if not self._running:
            self._finished.set()

    def _answer_as_reader(self, lane: Lane) -> bool:
        """Answer a request, and report whether this thread is still the reader."""
        WATCHDOG.watch(lane, functools.partial(self._note_stall, lane))
        loop_call = self._answer(lane, is_new=True)
        seconds = self._seconds_if_slow(lane)
        if lane.latest_iterator:
            with contextlib.suppress(RuntimeError):  # out of threads; the watchdog tries again
                self._offer_reading(lane)
            self._serve_iterator(lane)
            return False

        is_reader = WATCHDOG.claim(lane)
        if loop_call is None:
            self._finish(lane)
        else:
            self._for_loop.append(loop_call)
        if is_reader and seconds:
            self._delay += min(seconds, _MAX_DELAY / 2)
        if seconds or not is_reader or len(self._socket.messages) >= _BATCH:
            self._flush()
        return is_reader

    def _answer(self, lane: Lane, is_new: bool = False) -> LoopCall | None:
        """Leave the reply in the lane, or return the call if it goes on on the event loop."""
        request = lane.unread
        try:
            if is_new and not self._admit(lane):
                return None
            if is_new and self._fast_path is not None and self._fast_path.answer_on(lane):
                return None
            if not self._host.answer(lane):
                self._is_closing = True
                lane.cancel()
        except MovedToLoop as moved:
            return LoopCall(self._host.on_loop, lane, request, moved, self._finish_on_loop)
        except Exception as error:  # noqa: BLE001 - a plain connection would end here
            self._answer_failure(lane, _header_of(request), error, is_new)
        except BaseException:  # noqa: BLE001 - a greenlet was killed
            self.hang_up()
        return None

    def _answer_failure(self, lane: Lane, request: Message, error: Exception, is_new: bool) -> None:
        is_invalid_request = isinstance(error, errors.PyroError) and is_new and lane.method is None
        if is_invalid_request:
            self._host.refuse(lane, request, errors.ProtocolError(str(error)))
            return
        log.error("cannot answer a call from %s", lane.peer, exc_info=error)
        lane.cancel()
        if not request.flags & protocol.FLAGS_ONEWAY:
            lane.send_reply(lost_reply(request, error))

    def _admit(self, lane: Lane) -> bool:
        """Count a lane as running, or refuse it. The connection itself pays for one lane."""
        is_counted = bool(self._running) and lane.unread[_KIND] != protocol.MSG_PING
        self._running.add(lane)
        if is_counted and (reason := self._host.admit(lane)):
            self._host.refuse(lane, _header_of(lane.unread), reason)
            return False
        return True

    def _make_way(self, lane: Lane, method: str) -> bool:
        host = self._host
        if method in host.on_loop.methods and lane.may_leave_thread:
            return True
        may_queue = self._dispatcher.capacity_of(method).limit is not None
        may_be_slow = may_queue or self._delay >= _MAX_DELAY or host.paces.is_slow(method)
        if may_be_slow and WATCHDOG.is_watching(lane):
            try:
                self._offer_reading(lane)
            except RuntimeError as error:
                raise Overloaded(f"the server cannot start a thread: {error}") from None
        lane.method, lane.cpu_before, lane.began = method, time.thread_time(), time.perf_counter()
        return False

    def _seconds_if_slow(self, lane: Lane) -> float:
        if lane.method is None:
            return 0.0
        seconds = time.perf_counter() - lane.began
        return seconds if self._host.paces.observe(lane.method, seconds, lane.cpu_before) else 0.0

    def _note_stall(self, lane: Lane) -> None:
        if lane.method is not None:
            self._host.paces.note_stall(lane.method)
        self._offer_reading(lane, delay=math.inf)

    def _offer_reading(self, lane: Lane, delay: float = 0.0) -> None:
        """Let a worker become the reader, unless the call has ended by the time that it wakes."""

        def take_over() -> None:
            if WATCHDOG.claim(lane):
                self._delay += delay
                self._read_and_answer()

        self._workers.submit(take_over)

    def _serve_iterator(self, lane: Lane) -> None:
        """Run the steps and the cleanup of the iterator that a call has returned, all in this thread."""
        steps = lane.steps = queue.SimpleQueue()
        try:
            while self._dispatcher.iterators.is_read_by(lane) and not lane.is_lost():
                lane.awaits_step = True
                self._queue_reply(lane)
                self._socket.flush()
                if (step := steps.get()) is None:
                    break
                lane.unread = step
                self._answer(lane)
            self._host.release_iterators(lane)
        finally:
            self._finish(lane)
            self._socket.flush()

    def _finish_on_loop(self, lane: Lane) -> None:
        loop = asyncio._get_running_loop()
        if loop is None:  # The call has failed before it reached the loop.
            self._finish(lane)
            self._socket.flush()
        elif lane.latest_iterator:
            # The task still refers to the iterator. Its cleanup would run on the loop if a worker let go of it first.
            loop.call_soon(self._give_iterator_a_thread, lane, current_context.to_global())
        else:
            self._finish(lane)
            if not self._is_flush_due:
                self._is_flush_due = True
                loop.call_soon(self._flush_for_loop, context=contextvars.Context())

    def _give_iterator_a_thread(self, lane: Lane, pyro_values: dict[str, Any]) -> None:
        def serve_in_context() -> None:
            current_context.from_global(pyro_values)
            self._serve_iterator(lane)

        try:
            self._workers.submit(serve_in_context)
        except RuntimeError:  # Without a thread, the iterator ends before its first step.
            lane.cancel()
            self._serve_iterator(lane)

    def _flush_for_loop(self) -> None:
        self._is_flush_due = False
        # In the main thread, a signal handler may raise in the midst of a write. That would end the connection just
        # when the server begins to drain.
        if threading.current_thread() is threading.main_thread():
            with contextlib.suppress(RuntimeError):  # out of threads
                self._start_writer(self._socket.flush)
                return
        self._socket.flush()

    def _finish(self, lane: Lane) -> None:
        """End a lane, and queue its reply. Its number is forgotten first, since the reply lets the client reuse it."""
        if self._lanes.get(lane.number) is lane:
            self._lanes.pop(lane.number, None)
        self._host.dismiss(lane)
        self._used_at = time.monotonic()
        self._running.discard(lane)
        self._queue_reply(lane)
        if self._error is not None and not self._running:
            self._finished.set()

    def _queue_reply(self, lane: Lane) -> None:
        reply, lane.reply = lane.reply, None
        if reply is not None:
            self._socket.messages.append(_stub_of(reply) if lane.is_given_up else reply)

    def _flush(self) -> None:
        """Start the calls that wait for the event loop, all with one wake-up, and write the replies."""
        if self._for_loop:
            calls = []
            with contextlib.suppress(IndexError):
                while True:
                    calls.append(self._for_loop.popleft())
            self._host.on_loop.start(calls)
        self._socket.flush()

    def _start_writer(self, write: Callable[[], None]) -> None:
        activity = self._dispatcher.activity

        def write_as_activity() -> None:
            activity.begin()  # A drain must wait for the replies.
            try:
                write()
            finally:
                activity.end()

        self._workers.submit(write_as_activity)


def _stub_of(reply: bytes) -> bytes:
    """Return an empty reply in place of one that nobody reads. The client needs it to use the number again."""
    header = Message(reply, any_size=True)
    return encode(header.type, protocol.FLAGS_EXCEPTION, header.seq, header.serializer_id, b"")


def _header_of(request: bytes) -> Message:
    """Return a request's header, such that a refusal can be written for it."""
    header = Message(request, any_size=True)
    if header.serializer_id not in serializers.serializers_by_id:
        header.serializer_id = serializers.MarshalSerializer.serializer_id
    return header
