"""The counter: a replica in the cluster whose nodes are the argument, or else a stock Pyro5 server."""

import sys
import threading

import Pyro5.api
import pyro_cluster as pc


class Counter:
    def __init__(self) -> None:
        self.value = 0

    def add(self, n: int) -> int:
        self.value += n
        return self.value

    def get_state(self) -> int:
        return self.value

    def set_state(self, value: int) -> None:
        self.value = value


if len(sys.argv) > 1:
    with pc.Server("counter", Counter(), replicated=True, cluster=sys.argv[1], host="127.0.0.1") as server:
        server.ready.wait()
        print("ready", server.uri, flush=True)
        threading.Event().wait()
else:
    daemon = Pyro5.api.Daemon("127.0.0.1")
    print("ready", daemon.register(Pyro5.api.expose(Counter)()), flush=True)
    daemon.requestLoop()
