"""The counter of a load test on stock Pyro5, as a member for "pyro-cluster replicate".

It prints "serving URI" when calls can come. The ledger is the same as in counter.go.
"""

import argparse
import os
import signal
from typing import Any

import Pyro5.api


@Pyro5.api.expose
class Counter:
    def __init__(self, padding: int) -> None:
        self.total = 0
        self.ranges: dict[str, list[int]] = {}
        self.padding = "x" * padding

    def increment(self, caller: str, call: int) -> int:
        ranges = self.ranges.setdefault(caller, [])
        if ranges and ranges[-1] == call:
            ranges[-1] += 1
        else:
            ranges += [call, call + 1]
        self.total += 1
        return self.total

    def read(self) -> int:
        return self.total

    def ledger(self) -> dict[str, list[int]]:
        return {caller: list(ranges) for caller, ranges in self.ranges.items()}

    def forget(self, prefix: str) -> None:
        self.ranges = {caller: ranges for caller, ranges in self.ranges.items() if not caller.startswith(prefix)}


@Pyro5.api.expose
class StockCounter(Counter):
    def get_state(self) -> list[Any]:
        return [self.total, self.ranges, self.padding]

    def set_state(self, state: list[Any]) -> None:
        self.total, self.ranges, self.padding = state


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--port", type=int, default=0, help="on 127.0.0.1")
    parser.add_argument("--advertise", default="", metavar="HOST:PORT", help="address for the nodes, if not that")
    parser.add_argument("--padding", type=int, default=0, metavar="BYTES", help="added to the state")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # a stock server does not drain
    host, _, port = options.advertise.rpartition(":")
    daemon = Pyro5.api.Daemon("127.0.0.1", options.port, nathost=host or None, natport=int(port) if port else None)
    print("serving", daemon.register(StockCounter(options.padding), "loadtest"), flush=True)
    daemon.requestLoop()


if __name__ == "__main__":
    main()
