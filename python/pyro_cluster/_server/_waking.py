"""Keeps thousands of threads from waking at once, as when a client closes all its iterators.

A thread that waits for the GIL wakes up every 5 ms, so a crowd of them takes quadratic time.
"""

from __future__ import annotations

import time

CROWD = 256
"""The number of open iterators from which their threads could be such a crowd."""
_AT_ONCE = 16


def pace(woken: int) -> None:
    """Let the other threads run, if this one has just woken so many in a row that they pile up."""
    if woken > _AT_ONCE:
        time.sleep(0)
