"""The failed calls of one group, which the next request for its members reports to the nodes."""

from __future__ import annotations

import json
import math
import time

from .._errors import Closed, NotExecuted, OutcomeUnknown
from .._tally import Tally, class_name
from ._call import Call
from ._outcome import is_denied_call

_INTERVAL = 1.0  # seconds between two reports, at least
_LATE_AFTER = 0.5  # seconds after which a cancelled call counts as late, as it does at a server
_MAX_AGE = 30.0  # older failures would be mistaken for new ones


class Failures:
    """Counts failed calls, except those whose method has raised, which the servers count."""

    def __init__(self) -> None:
        self._classes = Tally()
        self._unreadable = 0  # the number of unreadable results, which the servers have counted as successes
        self._failed = self._reported = -math.inf

    def count(self, call: Call, error: BaseException) -> None:
        if isinstance(error, Closed) or (call.has_raised and not is_denied_call(error)):
            return
        if isinstance(error, Exception):
            name = class_name(error)
        elif call.errors:  # a cancellation after a failed attempt is probably the caller's own timeout
            name = OutcomeUnknown.__name__ if call.maybe_ran else NotExecuted.__name__
        elif time.monotonic() - call.started >= _LATE_AFTER:
            # A late cancellation is probably the caller's timeout too, and perhaps no server has seen the call.
            name = TimeoutError.__name__
        else:
            return
        self._drop_stale()
        self._failed = time.monotonic()
        self._classes.add(name)
        self._unreadable += call.has_returned

    def take_report(self) -> bytes:
        """Return the annotation for a request, which is empty if there is nothing to say yet."""
        self._drop_stale()
        if time.monotonic() - self._reported < _INTERVAL:
            return b""
        failed = self._classes.take()
        unreadable, self._unreadable = self._unreadable, 0
        if not failed:
            return b""
        self._reported = time.monotonic()
        return json.dumps({"failed": failed, "unreadable": min(unreadable, sum(failed.values()))}).encode()

    def _drop_stale(self) -> None:
        if time.monotonic() - self._failed > _MAX_AGE:
            self._classes, self._unreadable = Tally(), 0
