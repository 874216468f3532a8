"""Stops a server once, however often and from wherever that is asked for."""

from __future__ import annotations

import logging
import os
import threading
import time
from collections.abc import Callable

log = logging.getLogger("pyro_cluster.serve")

_POLL_INTERVAL = 0.01


class Shutdown:
    """Runs ``stop`` in its own thread. A signal handler that interrupted ``stop`` and then waited would deadlock.

    A handler may interrupt any line here, so no lock is used. Each request starts a thread, and the first to run stops.

    The handler may also have interrupted a call of logging, whose lock then blocks every other thread that logs.
    So the request logs the usual line itself, and waits no longer than ``stop_timeout`` seconds after the first one.
    """

    def __init__(self, name: str, stop: Callable[[], object], stop_timeout: float) -> None:
        self._name, self._stop, self._stop_timeout = name, stop, stop_timeout
        self._deadline: float | None = None  # set by the first request
        self._pid = os.getpid()
        self._stopper: dict[str, threading.Thread] = {}  # A dict, because setdefault picks one thread atomically.
        self._has_ended = False
        self._error: BaseException | None = None

    def request(self, *, wait: bool) -> None:
        """Begin to stop. One of the callers that wait gets the exception of ``stop``. A forked child does nothing."""
        if self._pid != os.getpid():
            return
        is_first = self._deadline is None
        if self._deadline is None:
            self._deadline = time.monotonic() + self._stop_timeout
        if not self._stopper:
            self._begin()
        if is_first:
            log.info("%s: draining", self._name)
        has_interrupted_the_stop = self._stopper.get("thread") is threading.current_thread() and not self._has_ended
        if not wait or has_interrupted_the_stop:
            return
        while not self._has_ended:
            if time.monotonic() >= self._deadline:
                log.warning(
                    "%s: has not stopped within %g s, and goes on in the background", self._name, self._stop_timeout
                )
                return
            time.sleep(_POLL_INTERVAL)
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _begin(self) -> None:
        try:
            threading.Thread(target=self._run, name=f"pyro-cluster shutdown of {self._name}", daemon=True).start()
        except RuntimeError:  # no thread can start while the interpreter exits
            self._run()

    def _run(self) -> None:
        this_thread = threading.current_thread()
        if self._stopper.setdefault("thread", this_thread) is not this_thread:
            return
        try:
            self._stop()
        except BaseException as error:  # noqa: BLE001 (request raises it)
            self._error = error
        finally:
            self._has_ended = True
