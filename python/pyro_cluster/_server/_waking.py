"""Keeps thousands of threads from waking at once, as when a client closes all its iterators.

A thread that waits for the GIL wakes up every 5 ms, so a crowd of them takes quadratic time.
"""

from __future__ import annotations

import time

CROWD = 256
"""The number of open iterators from which their threads could be such a crowd."""
_AT_ONCE = 16


def pace(woken: int, waiting: int) -> None:
    """Let the other threads run, if this one has just woken many in a row, and a crowd may follow.

    Beside a thread that computes, that takes 5 ms. So small numbers are not paced.
    """
    if woken > _AT_ONCE and waiting > CROWD:
        time.sleep(0)
