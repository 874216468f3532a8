"""Two agents of osBrain, each a process, that find each other by name.  osBrain speaks cloudpickle to its name server."""
import sys
import time

from osbrain import run_agent
from osbrain.proxy import NSProxy


def keep(agent, message):
    agent.seen = agent.seen + [message]


if __name__ == "__main__":
    address = sys.argv[1]
    alice, bob = run_agent("alice", nsaddr=address), run_agent("bob", nsaddr=address)
    bob.set_attr(seen=[])
    bob.connect(alice.bind("PUSH", alias="main"), handler=keep)
    for i in range(3):
        alice.send("main", i)
    end = time.monotonic() + 60
    while len(bob.get_attr("seen")) < 3 and time.monotonic() < end:
        time.sleep(0.05)
    names = NSProxy(address).list()
    print("result", bob.get_attr("seen"), "alice" in names and "bob" in names)
    alice.shutdown()
    bob.shutdown()
