"""The iterators that methods have returned, and that clients read item by item.

An unfinished iterator of a stock proxy connects to its server when it is garbage-collected. If that happens in the
server's own process, in the thread that accepts connections, it blocks all servers there. Closing the iterator, as with
``contextlib.closing``, prevents that.
"""

from __future__ import annotations

import contextlib
import contextvars
import math
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from Pyro5 import config, errors
from Pyro5.callcontext import current_context

from ._connection import Connection
from ._containment import contain
from ._context import CURRENT, CallInfo
from ._guard import Guard
from ._reactor import REACTOR
from ._resumption import AnsweredCall, Resumed
from ._runner import ReaderGone

_EXPIRY_INTERVAL = 1.0


@dataclass
class Stream:
    """What is counted of an iterator when it ends."""

    call: CallInfo
    opening_seconds: float
    timeout: float
    """The seconds that the caller has allowed for the opening."""
    is_abandoned: bool
    """Whether the caller had hung up when the method returned, so that nobody knows the iterator's id."""
    has_failed: bool = False


@dataclass
class _Open:
    items: Iterator[Any]
    stream: Stream
    # All steps run in the call's context, so that a generator can reset the variables that it has set.
    context: contextvars.Context
    answered: AnsweredCall
    reader: Connection | None
    expires: float
    lingers_until: float = math.inf
    has_ended: bool = False


class Iterators:
    """The open iterators of a server. They obey Pyro5's ``ITER_STREAM_LIFETIME`` and ``ITER_STREAM_LINGER``.

    ``on_end`` is called once for each iterator, after its last step and its cleanup.
    """

    def __init__(
        self, on_error: Callable[[str, Exception], None], on_end: Callable[[Stream], None], guard: Guard | None = None
    ) -> None:
        self._on_error, self._on_end, self._guard = on_error, on_end, guard
        self._open: dict[str, _Open] = {}
        self.delivered = 0
        """The number of items so far. Threads share it without a lock, and may lose a count."""

    def __len__(self) -> int:
        return len(self._open)

    def add(self, items: Iterator[Any], reader: Connection, context: contextvars.Context) -> str:
        key, lifetime = str(uuid.uuid4()), config.ITER_STREAM_LIFETIME
        call, now = context[CURRENT], time.monotonic()
        expires = now + lifetime if lifetime > 0 else math.inf
        stream = Stream(call, now - call._began, call._deadline - call._began, is_abandoned=reader.is_lost())
        self._open[key] = _Open(items, stream, context, AnsweredCall(call), reader, expires)
        call._is_stream = True
        reader.latest_iterator = key
        reader.iterators.add(key)
        REACTOR.call_later(_EXPIRY_INTERVAL, self._expire)
        return key

    def next(self, streamId: str) -> Any:  # the argument has Pyro5's name
        if (entry := self._open.get(streamId)) is None:
            raise errors.PyroError("item stream terminated")
        step, call = CURRENT.get(), entry.context[CURRENT]
        # The caller of a connection gets a name if the cluster is closed while it reads.
        was_identified_late = call._identity.unchecked and entry.reader is current_context.client
        if step.caller != call.caller and not was_identified_late and self._guard and self._guard.identifies:
            raise PermissionError("the iterator belongs to another caller")
        reader = current_context.client
        if entry.reader is not reader:
            _forget_reader(streamId, entry)
            entry.reader, entry.lingers_until = reader, math.inf
            reader.iterators.add(streamId)
        reader.latest_iterator = streamId
        call._deadline, call._encoder = step._deadline, step._encoder
        try:
            if self._guard:
                self._guard.check(step._identity, str(call._member))
            with Resumed(entry.answered, by_request=True):
                item = entry.context.run(contain, next, entry.items)
            self.delivered += 1
            return item
        except Exception as error:
            if not isinstance(error, StopIteration | ReaderGone):
                entry.stream.has_failed = True
                self._on_error(str(call._member), error)
            self._open.pop(streamId, None)
            raise
        finally:
            if streamId not in self._open:  # It has just ended, or another thread has closed it during this step.
                _forget_reader(streamId, entry)
                self._end(entry, by_request=True)

    def note_unsent_item(self, reader: Connection) -> None:
        """Count an iterator as failed, because its latest item could not be encoded."""
        if entry := self._open.get(reader.latest_iterator):
            entry.stream.has_failed = True

    def close(self, streamId: str, by_request: bool = False) -> None:
        """Drop the iterator. That runs the cleanup code of a generator, which may block."""
        if entry := self._open.pop(streamId, None):
            _forget_reader(streamId, entry)
            self._end(entry, by_request)

    def _end(self, entry: _Open, by_request: bool) -> None:
        # Only one thread at a time can enter a context. So this raises during a step, whose thread then repeats it.
        with Resumed(entry.answered, by_request), contextlib.suppress(RuntimeError):
            entry.context.run(self._drop, entry)

    def _drop(self, entry: _Open) -> None:
        if not entry.has_ended:
            entry.has_ended = True
            entry.items = iter(())
            self._on_end(entry.stream)

    def close_all(self) -> None:
        REACTOR.cancel(self._expire)
        for key in self._open.copy():
            self.close(key)

    def close_those_of(self, reader: Connection) -> None:
        for key in reader.iterators.copy():
            self.close(key)

    def is_read_by(self, reader: Connection) -> bool:
        """Report whether the latest iterator of a connection is still open."""
        return reader.latest_iterator in reader.iterators

    def readers(self) -> set[Connection]:
        return {reader for entry in self._open.copy().values() if (reader := entry.reader)}

    def calls(self) -> list[CallInfo]:
        """Return the calls whose iterators are open."""
        return [entry.stream.call for entry in self._open.copy().values()]

    def detach(self, reader: Connection) -> None:
        """Keep the iterators of a closed connection for a while: the client may reconnect."""
        for key in reader.iterators.copy():
            entry = self._open.get(key)
            if entry is None or entry.reader is not reader:
                continue
            if entry.stream.is_abandoned or config.ITER_STREAM_LINGER <= 0:
                self.close(key)
            else:
                entry.reader, entry.lingers_until = None, time.monotonic() + config.ITER_STREAM_LINGER

    def _expire(self) -> None:
        now = time.monotonic()
        for key in [key for key, entry in self._open.copy().items() if min(entry.expires, entry.lingers_until) <= now]:
            self.close(key)
        if self._open:
            REACTOR.call_later(_EXPIRY_INTERVAL, self._expire)


def _forget_reader(key: str, entry: _Open) -> None:
    if reader := entry.reader:
        reader.iterators.discard(key)
