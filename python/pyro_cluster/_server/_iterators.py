"""The iterators that methods have returned, and that clients read item by item."""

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
from ._context import CURRENT
from ._guard import Guard
from ._reactor import REACTOR
from ._resumption import AnsweredCall, Resumed
from ._runner import ReaderGone

_EXPIRY_INTERVAL = 1.0


@dataclass
class _Open:
    items: Iterator[Any]
    # All steps run in the call's context, so that a generator can reset the variables that it has set.
    context: contextvars.Context
    answered: AnsweredCall
    reader: Connection | None
    expires: float
    lingers_until: float = math.inf


class Iterators:
    """The open iterators of a server. They obey Pyro5's ``ITER_STREAM_LIFETIME`` and ``ITER_STREAM_LINGER``."""

    def __init__(self, on_error: Callable[[str, Exception], None], guard: Guard | None = None) -> None:
        self._on_error, self._guard = on_error, guard
        self._open: dict[str, _Open] = {}

    def add(self, items: Iterator[Any], reader: Connection, context: contextvars.Context) -> str:
        key, lifetime = str(uuid.uuid4()), config.ITER_STREAM_LIFETIME
        expires = time.monotonic() + lifetime if lifetime > 0 else math.inf
        self._open[key] = _Open(items, context, AnsweredCall(context[CURRENT]), reader, expires)
        reader.latest_iterator = key
        REACTOR.call_later(_EXPIRY_INTERVAL, self._expire)
        return key

    def next(self, streamId: str) -> Any:  # the argument has Pyro5's name
        if (entry := self._open.get(streamId)) is None:
            raise errors.PyroError("item stream terminated")
        step, call = CURRENT.get(), entry.context[CURRENT]
        if self._guard and step.caller != call.caller:
            raise PermissionError("the iterator belongs to another caller")
        entry.reader, entry.lingers_until = current_context.client, math.inf
        current_context.client.latest_iterator = streamId
        call._deadline, call._encoder = step._deadline, step._encoder
        try:
            if self._guard:
                self._guard.check(step._identity, str(call._member))
            with Resumed(entry.answered, by_request=True):
                return entry.context.run(contain, next, entry.items)
        except Exception as error:
            if not isinstance(error, StopIteration | ReaderGone):
                step._member, step._permitted = call._member, True  # counts as an exception of the method
                self._on_error(str(call._member), error)
            self.close(streamId, by_request=True)
            raise

    def close(self, streamId: str, by_request: bool = False) -> None:
        """Drop the iterator. That runs the cleanup code of a generator, which may block."""
        if entry := self._open.pop(streamId, None):
            with Resumed(entry.answered, by_request), contextlib.suppress(RuntimeError):  # a step is in progress
                entry.context.run(setattr, entry, "items", iter(()))

    def close_all(self) -> None:
        REACTOR.cancel(self._expire)
        for key in self._open.copy():
            self.close(key)

    def close_those_of(self, reader: Connection) -> None:
        for key, entry in self._open.copy().items():
            if entry.reader is reader:
                self.close(key)

    def is_read_by(self, reader: Connection) -> bool:
        """Report whether the latest iterator of a connection is still open."""
        entry = self._open.get(reader.latest_iterator)
        return entry is not None and entry.reader is reader

    def readers(self) -> set[Connection]:
        return {reader for entry in self._open.copy().values() if (reader := entry.reader)}

    def detach(self, reader: Connection) -> None:
        """Keep the iterators of a closed connection for a while: the client may reconnect."""
        for entry in self._open.copy().values():
            if entry.reader is reader:
                entry.reader, entry.lingers_until = None, time.monotonic() + config.ITER_STREAM_LINGER
        if config.ITER_STREAM_LINGER <= 0:
            self._expire()

    def _expire(self) -> None:
        now = time.monotonic()
        for key in [key for key, entry in self._open.copy().items() if min(entry.expires, entry.lingers_until) <= now]:
            self.close(key)
        if self._open:
            REACTOR.call_later(_EXPIRY_INTERVAL, self._expire)
