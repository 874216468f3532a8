"""Waits for a condition, so that no test depends on the speed of its machine."""

import time

WAIT_TIMEOUT = 120  # seconds


def wait_until(condition, interval=0.02):
    """Return the first true result of a function."""
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not (result := condition()):
        assert time.monotonic() < deadline, f"the condition did not come true in {WAIT_TIMEOUT} seconds"
        time.sleep(interval)
    return result
