"""Stops a server once, however often and from wherever that is asked for."""

from __future__ import annotations

import os
import queue
import threading
import time
from collections.abc import Callable

_POLL_INTERVAL = 0.01


class Shutdown:
    """Runs ``stop`` in a thread of its own, so that a signal handler which waits for it cannot have interrupted it.

    A handler may interrupt any line here, so no lock is used. The thread starts now, since none can start at exit.
    """

    def __init__(self, name: str, stop: Callable[[], object]) -> None:
        self._pid = os.getpid()
        self._requests = queue.SimpleQueue[None]()  # its put is reentrant
        self._has_ended = False
        self._error: BaseException | None = None
        threading.Thread(target=self._run, args=[stop], name=f"pyro-cluster shutdown of {name}", daemon=True).start()

    def request(self, *, wait: bool) -> None:
        """Begin to stop. One of the callers that wait gets the exception of ``stop``. A forked child does nothing."""
        if self._pid != os.getpid():
            return
        self._requests.put(None)
        if not wait:
            return
        while not self._has_ended:
            time.sleep(_POLL_INTERVAL)
        error, self._error = self._error, None
        if error is not None:
            raise error

    def _run(self, stop: Callable[[], object]) -> None:
        self._requests.get()
        try:
            stop()
        except BaseException as error:  # noqa: BLE001 (request raises it)
            self._error = error
        finally:
            self._has_ended = True
