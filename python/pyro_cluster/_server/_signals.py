"""Turns signals into one request to stop."""

from __future__ import annotations

import contextlib
import math
import signal
import threading
import time
from collections.abc import Callable
from typing import Any, Self

from .._io._forks import guard_forks, unguard_forks
from .._io._process import reset_after_fork

REPEAT_WINDOW = 1.0
"""Seconds in which a repeated request to stop counts as the first one.

A launcher such as ``uv run`` forwards SIGTERM, and systemd also sends it to the whole group of processes.
"""


def run_until_signal(run: Callable[[], None], close: Callable[[], None]) -> None:
    """Call ``run`` until it ends or SIGTERM or SIGINT arrives, then ``close``. A second signal aborts ``close``."""
    with Sigterm() as sigterm:
        try:
            with contextlib.suppress(KeyboardInterrupt):
                try:
                    run()
                finally:
                    sigterm.note_stop()
        finally:
            close()


class Sigterm:
    """Within ``with``, the first SIGTERM raises KeyboardInterrupt, as SIGINT does.

    Those within the next second are ignored, and a later one goes to the previous handler, which by default ends the
    process. Only the main thread gets signals, so in another thread this does nothing.
    """

    def __init__(self) -> None:
        self._previous: Any = None
        self._is_stopping = False
        self._ignored_until = -math.inf

    def __enter__(self) -> Self:
        if threading.current_thread() is threading.main_thread():
            guard_forks(self, keep_handler=True)
            self._previous = signal.signal(signal.SIGTERM, self._handle) or signal.SIG_DFL
            reset_after_fork(self)
        return self

    def __exit__(self, *exc_info: object) -> None:
        try:
            # Wait out REPEAT_WINDOW. After a quick drain, a repeated SIGTERM would kill whatever the program does next.
            time.sleep(max(self._ignored_until - time.monotonic(), 0))
        finally:
            self._restore()
            unguard_forks(self)

    def note_stop(self) -> None:
        """Record that the program stops, perhaps for another reason, so that no SIGTERM counts as the first."""
        self._is_stopping = True

    def after_fork(self) -> None:
        self._restore()  # multiprocessing ends its workers with SIGTERM

    def _handle(self, *_: object) -> None:
        if not self._is_stopping:
            self._ignored_until = time.monotonic() + REPEAT_WINDOW
            self._is_stopping = True
            raise KeyboardInterrupt
        if time.monotonic() >= self._ignored_until:
            self._restore()
            signal.raise_signal(signal.SIGTERM)

    def _restore(self) -> None:
        previous, self._previous = self._previous, None
        if previous is not None:
            signal.signal(signal.SIGTERM, previous)
