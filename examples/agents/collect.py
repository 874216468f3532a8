"""Sends agents with stock Pyro5, and looks at what they bring back:

    python collect.py collector.signed.wasm 20 site.a site.b site.c
"""
import collections
import contextlib
import sys
import time

import Pyro5.api
import Pyro5.errors

module, count, sites = sys.argv[1], int(sys.argv[2]), sys.argv[3:]
ROUNDS = 4
PATIENCE = 120  # seconds
Pyro5.config.COMMTIMEOUT = PATIENCE
Pyro5.config.NS_LOOKUP_DELAY = 10  # a host that has stalled is without its name for a moment


def send(number):
    """Starts an agent with a trip that visits each host ROUNDS times, and returns its id."""
    first = number % len(sites)
    trip = (sites[first:] + sites[:first]) * ROUNDS
    with open(module, "rb") as f, Pyro5.api.Proxy("PYRONAME:" + trip[0]) as host:
        return host.send(f.read(), {"Left": trip[1:]})


def ask(agent, method, *args):
    """Calls the host of an agent, wherever that is by now.  Raises NamingError if there is no such agent."""
    deadline = time.monotonic() + PATIENCE
    while True:
        with Pyro5.api.locate_ns() as names:
            uri = names.lookup("agent." + agent)  # the name of an agent leads to its host
        try:
            with Pyro5.api.Proxy(uri) as host:
                return getattr(host, method)(agent, *args)
        except (Pyro5.errors.NamingError, Pyro5.errors.CommunicationError) as e:
            if time.monotonic() > deadline:
                raise TimeoutError(f"no host answers for the agent {agent}") from e
            time.sleep(0.2)  # it is on its way, or its host has died


agents = [send(number) for number in range(count)]
print("sent", len(agents), "agents", flush=True)
things = collections.Counter()
for agent in agents:
    things.update(ask(agent, "call", "things"))  # waits until the agent has come to rest
    with contextlib.suppress(Pyro5.errors.NamingError):  # a host has ended it, and died before it could say so
        ask(agent, "end")

taken = 0
for site in sites:
    with Pyro5.api.Proxy("PYRONAME:stock." + site) as stock:
        taken += stock.taken()
wanted = count * len(sites) * ROUNDS
twice = sum(n - 1 for n in things.values())
print(f"things:  wanted {wanted}, brought back {len(things)}, missing in the stocks {taken}, brought back twice {twice}")
sys.exit(0 if wanted == len(things) == taken and not twice else 1)
