"""Counts the members that a request has probably ended, so that its retries do not end the whole group."""

from __future__ import annotations

import math

from .._io._runtime import is_eof
from ._attempt import Attempt

DEFAULT_MAX_CRASHES = 3

_RECENTLY = 1.0  # A member counts as alive at a request if it has answered at most these seconds before.


def check_max_crashes(limit: int | None) -> float:
    """Return the limit, which is infinite for None, or raise."""
    if limit is None:
        return math.inf
    if not isinstance(limit, int) or isinstance(limit, bool):
        raise TypeError(f"max_crashes must be an integer (None for no limit), got {limit!r}")
    if limit < 1:
        raise ValueError(f"max_crashes must be at least 1 (None for no limit), got {limit!r}")
    return limit


def has_crashed_member(attempt: Attempt) -> bool:
    """Report whether a server that was alive, and was not stopping, broke the connection after it got the request."""
    member, connection, error = attempt.member, attempt.connection, attempt.error
    if not isinstance(error, ConnectionError) or not connection.is_sent:
        return False
    is_node = member.is_node or connection.metadata.is_replicated
    was_stopping = member.is_leaving or connection.drain_notice_at > -math.inf
    # No request is sent unless its connection was just seen open. But so is one to a machine that has rebooted, which
    # then resets it. A connection ends cleanly only if the process has read the request.
    was_alive = is_eof(error) or member.answered_at >= attempt.sent - _RECENTLY
    return was_alive and not is_node and not was_stopping
