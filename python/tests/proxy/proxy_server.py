"""The Python servers of "make test-proxy": python proxy_server.py group|replicated|stock MEMBER ADDRESS ADVERTISE"""

import logging
import sys
import time

import Pyro5.api
import pyro_cluster as pc


def run(call: str, delays: dict[str, int]) -> str:
    """Record the call in the shared journal, take the seconds that `delays` has for this member, and return its name."""
    member = sys.argv[2]
    with open("journal", "a") as journal:
        journal.write(f"{call} {member}\n")
    time.sleep(delays.get(member, 0))
    return member


class Shop:
    def write(self, call, delays):
        return run(call, delays)

    @pc.read_only
    def read(self, call, delays):
        return run(call, delays)


class ReplicatedShop(Shop):
    def __init__(self):
        self.calls = []

    def write(self, call, delays):
        self.calls.append(call)
        return run(call, delays)

    @pc.read_only
    def committed(self):
        return self.calls


@Pyro5.api.expose
class StockShop:
    def write(self, call, delays):
        return run(call, delays)

    def read(self, call, delays):
        return run(call, delays)


def serve(kind: str, address: str, advertise: str) -> None:
    host, port = address.split(":")
    if kind == "stock":
        daemon = Pyro5.api.Daemon(host, int(port))
        daemon.register(StockShop, "shop")
        print("shop: ready", flush=True)
        daemon.requestLoop()
        return

    replicated = kind == "replicated"
    shop = ReplicatedShop() if replicated else Shop()
    # The lease outlasts the test, because its expiry would hide that a failure was not detected.
    pc.serve("shop", shop, replicated=replicated, host=host, port=int(port), advertise=advertise, ttl=300)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    serve(sys.argv[1], sys.argv[3], sys.argv[4])
