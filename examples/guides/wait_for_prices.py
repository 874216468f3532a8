"""Waits until a server of prices.py answers: python wait_for_prices.py"""

import time
from collections.abc import Callable

import pyro_cluster as pc


def wait_until_reachable(check: Callable[[], object], timeout: float = 60) -> None:
    """Repeat a read-only call until it succeeds. After `timeout` seconds, raise its last error.

    The last call can exceed `timeout` by the proxy's own timeout, so keep that short.
    """
    deadline = time.monotonic() + timeout
    while True:
        try:
            check()
            return
        except pc.NamingError, pc.NotExecuted, pc.OutcomeUnknown:
            if time.monotonic() >= deadline:
                raise
        time.sleep(0.5)


if __name__ == "__main__":
    with pc.connect() as cluster:
        prices = cluster.proxy("prices", timeout=2)
        wait_until_reachable(lambda: prices.total("tea"))
        print("the prices are reachable")
