"""A client with the package pyro_cluster: it knows all members of the group, and fails over between them.

It prints the same reports as client.py, four per second.
"""

import collections
import json
import signal
import sys
import threading
import time
from typing import Protocol

import pyro_cluster as pc


class JokeGen(Protocol):
    @pc.read_only  # the stock Python replica cannot say so
    def joke(self, name: str) -> str: ...


def main() -> None:
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    errors: collections.Counter[str] = collections.Counter()
    calls, gap = 0, 0.0
    with pc.connect(sys.argv[1]) as cluster:
        jokegen = cluster.proxy("jokegen", JokeGen)
        last_good = last_report = time.monotonic()
        while not stop.is_set():
            calls += 1
            try:
                jokegen.joke("Irmen")
            except (pc.NotExecuted, pc.OutcomeUnknown) as error:
                errors[type(error).__name__] += 1
            else:
                gap, last_good = max(gap, time.monotonic() - last_good), time.monotonic()
            now = time.monotonic()
            if now - last_report >= 0.25:
                last_report = now
                report = {"calls": calls, "failed": errors.total(), "gap": max(gap, now - last_good), "errors": errors}
                print("package", json.dumps(report), flush=True)


if __name__ == "__main__":
    main()
