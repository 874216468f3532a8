"""Bounds the memory that decoding serpent takes.

Serpent is decoded by Python's own parser, which needs about 500 bytes for each token, and twice that if the text is
malformed. A string is one token, however long it is. So the limit is on tokens, and not on bytes.
"""

from __future__ import annotations

import itertools
import queue
import re
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from Pyro5.errors import MessageTooLargeError

from .._io._process import PerProcess

MAX_TOKENS = 2_500_000
"""The limit for a request. It exceeds the bytes of the largest replicated call, so a logged call is never refused."""

SMALL = 4 << 10
"""The size in bytes up to which a request is decoded by the thread of its connection."""

_TOKEN = re.compile(
    rb"""
      (?P<unusual> b?'{3} | b?"{3} | [A-Zac-z]['"] | \#[^\r\n]*\r(?!\n) )
    | \#[^\r\n]*
    | b?'[^']*' | b?"[^"]*"
    | \d+ \.?\d* (?:[eE][-+]?\d+)?
    | True | False | None
    | [^ \r\n]
    """,
    re.VERBOSE,
)


class _Decoder:
    """Decodes the larger requests of all connections in one thread, so that their costs do not add up.

    A lock would not do, because glibc keeps freed memory for the thread that has used it. The GIL lets only one thread
    decode at a time anyway.
    """

    _queue = PerProcess(lambda _: queue.SimpleQueue[tuple[Future[Any], Callable[[], Any]]]())
    _starting = PerProcess(lambda _: threading.Lock())
    _thread: PerProcess[threading.Thread | None] = PerProcess(lambda _: None)

    def run(self, parse: Callable[[bytes], Any], payload: bytes) -> Any:
        with self._starting:
            if self._thread is None:
                thread = threading.Thread(target=self._work, name="pyro-cluster decoder", daemon=True)
                thread.start()
                self._thread = thread

        outcome = Future[Any]()
        self._queue.put((outcome, lambda: parse(payload)))
        try:
            return outcome.result()
        finally:
            del outcome  # Its exception refers to this frame, and the cycle would keep the payload.

    def _work(self) -> None:
        while True:
            _settle(*self._queue.get())


def _settle(outcome: Future[Any], parse: Callable[[], Any]) -> None:
    try:
        outcome.set_result(parse())
    except Exception as error:  # noqa: BLE001 - the thread that waits raises it
        outcome.set_exception(error.with_traceback(None))  # The frames hold the syntax tree.


DECODER = _Decoder()


def check_request(payload: bytes) -> None:
    """Raise MessageTooLargeError if a request in serpent has too many tokens."""
    if len(payload) > MAX_TOKENS and _has_more_tokens(bytes(payload), MAX_TOKENS):
        raise MessageTooLargeError(
            f"the request has too many values for serpent: the server takes {MAX_TOKENS:,} tokens, counting each value, "
            "sign, bracket, comma and colon. Send it in parts, or use the serializer msgpack, marshal or json"
        )


def _has_more_tokens(text: bytes, limit: int) -> bool:
    # Without these escapes, a string ends at its next quote. A pattern that skips escapes needs memory for each one.
    for escape in rb"\\", rb"\'", rb"\"":
        text = text.replace(escape, b"__")

    count = 0
    for token in itertools.islice(_TOKEN.finditer(text), limit + 1):
        if token.lastgroup == "unusual":
            # No serializer writes this, and Python may see tokens in what follows, as it does within an f-string.
            return count + len(text) - token.start() > limit
        count += 1
    return count > limit
