"""Waits for a condition, so that no test depends on the speed of its machine."""

import time

PATIENCE = 120  # seconds


def wait_until(condition):
    """Return the first true result of a function."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"the condition did not come true in {PATIENCE} seconds"
        time.sleep(0.02)
    return result
