"""The Python server of the overload curves in loadtest/bench/README.md, which run.sh measures.

It runs one call at a time, which sleeps for 20 ms.
"""

import sys
import time

import pyro_cluster as pc


class Worker:
    def __init__(self) -> None:
        self.calls = 0

    def work(self) -> None:
        time.sleep(0.02)
        self.calls += 1


if __name__ == "__main__":
    if sys.argv[1] == "replicated":
        pc.serve("worker", Worker(), host="127.0.0.1", replicated=True)
    else:
        pc.serve("worker", Worker(), host="127.0.0.1", max_concurrency=1)
