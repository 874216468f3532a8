"""The iterators that methods have returned, and that clients read item by item."""

from __future__ import annotations

import contextvars
import math
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from Pyro5 import config, errors
from Pyro5.callcontext import current_context

from ._context import CURRENT
from ._expose import contain
from ._server_connection import Connection


@dataclass
class _Open:
    items: Iterator[Any]
    context: contextvars.Context  # one for all steps, so that a generator can reset what it has set
    reader: Connection | None
    expires: float
    lingers_until: float = math.inf


class Iterators:
    """Heeds Pyro5's ``ITER_STREAM_LIFETIME`` and ``ITER_STREAM_LINGER``."""

    def __init__(self) -> None:
        self._open: dict[str, _Open] = {}

    def add(self, items: Iterator[Any], reader: Connection) -> str:
        key, lifetime = str(uuid.uuid4()), config.ITER_STREAM_LIFETIME
        expires = time.monotonic() + lifetime if lifetime > 0 else math.inf
        self._open[key] = _Open(items, contextvars.copy_context(), reader, expires)
        return key

    def next(self, key: str) -> Any:
        if (entry := self._open.get(key)) is None:
            raise errors.PyroError("item stream terminated")
        entry.reader, entry.lingers_until = current_context.client, math.inf
        try:
            entry.context.run(CURRENT.set, CURRENT.get())
            return entry.context.run(contain, next, entry.items)
        except Exception:
            self.close(key)
            raise

    def close(self, key: str) -> None:
        self._open.pop(key, None)

    def close_all(self) -> None:
        self._open.clear()

    def readers(self) -> set[Connection]:
        return {reader for entry in self._open.copy().values() if (reader := entry.reader)}

    def detach(self, reader: Connection) -> None:
        """Keep the iterators of a closed connection for a while: the client may reconnect."""
        for entry in self._open.copy().values():
            if entry.reader is reader:
                entry.reader, entry.lingers_until = None, time.monotonic() + config.ITER_STREAM_LINGER
        if config.ITER_STREAM_LINGER <= 0:
            self.expire()

    def expire(self) -> None:
        """Drop the expired iterators. That runs the cleanup code of generators, which may block."""
        now = time.monotonic()
        for key in [key for key, entry in self._open.copy().items() if min(entry.expires, entry.lingers_until) <= now]:
            self.close(key)
