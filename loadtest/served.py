"""The servers of a load test on pyro_cluster.serve: a replicated counter, or a stateless servant.

It needs counter.py and servant.py beside it, and prints "serving" when calls can come.
"""

import argparse
import signal
import sys
import time

import counter
import pyro_cluster as pc
import servant
from Pyro5.api import current_context, expose, oneway


@expose  # like its base class, so only what is marked is served
class Counter(counter.Counter):
    @pc.read_only
    def read(self) -> int:
        return super().read()

    @pc.read_only
    def ledger(self) -> dict[str, list[int]]:
        return super().ledger()


def stateless(ledger: servant.Ledger, contract: str) -> object:
    """Returns an object with the works of servant.py."""
    declared = {"read-only": pc.read_only, "idempotent": pc.idempotent}.get(contract, lambda method: method)

    def record() -> None:
        ledger.append(current_context.correlation_id.bytes)

    class Servant:
        @declared
        def add(self, a: int, b: int) -> int:
            record()
            return a + b

        @declared
        def echo(self, value: str) -> str:
            record()
            return value

        @oneway
        def oneway(self, value: object) -> None:
            record()

    return Servant()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--ns", required=True, metavar="HOST:PORT,...")
    parser.add_argument("--port", type=int, default=0, help="on 127.0.0.1")
    parser.add_argument("--advertise", metavar="HOST:PORT", help="address for clients and nodes, if not that")
    parser.add_argument("--padding", type=int, default=0, metavar="BYTES", help="added to the counter's state")
    parser.add_argument("--ledger", metavar="FILE", help="serve the stateless servant, with this ledger")
    parser.add_argument("--contract", default="plain", help="of the stateless servant's methods")
    options = parser.parse_args()
    served = stateless(servant.Ledger(options.ledger), options.contract) if options.ledger else Counter(options.padding)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # leaves the with block, which drains
    with pc.Server(  # as pc.serve, which does not tell when it is ready
        "loadtest",
        served,
        replicated=not options.ledger,
        cluster=options.ns,
        host="127.0.0.1",
        port=options.port,
        advertise=options.advertise,
    ) as server:
        server.ready.wait()
        print("serving", server.uri, flush=True)
        while True:
            time.sleep(1)


if __name__ == "__main__":
    main()
