"""The desktop of a trader, who trades all the time:  python examples/tradingfloor/desktop.py NAME"""
import json
import random
import signal
import sys
import threading
import time

import Pyro5.api
import Pyro5.errors


@Pyro5.api.expose
class Screen:
    """Shows the prices."""

    def __init__(self):
        self._fence, self._spreads, self._changed = 0, {}, 0

    def event(self, event):
        quote = event["msg"]
        if quote["fence"] >= self._fence:  # a lower one is of a market that was replaced
            self._fence, self._spreads, self._changed = quote["fence"], quote["spreads"], time.monotonic()

    def spreads(self):
        """Returns the prices.  Nobody trades at old ones: if the market is silent, this waits."""
        while time.monotonic() > self._changed + 1:
            time.sleep(0.01)
        return self._spreads


def ask(proxy, method, *args):
    """Calls a method until it answers.  That may run it twice, which does no harm here."""
    while True:
        try:
            return getattr(proxy, method)(*args)  # the first getattr connects
        except (Pyro5.errors.CommunicationError, Pyro5.errors.NamingError) as error:  # a node has died
            print("failed", error, flush=True)
            time.sleep(0.1)


name = sys.argv[1]
screen = Screen()
daemon = Pyro5.api.Daemon()
daemon.register(screen)
threading.Thread(target=daemon.requestLoop, daemon=True).start()
service = Pyro5.api.Proxy("PYRONAME:Pyro.EventService")
ask(service, "subscribe", "prices", screen)

calculator = Pyro5.api.Proxy("PYRONAME:calculator")
calculator._pyroTimeout = 2  # then it hangs, and another calculator is asked
book = Pyro5.api.Proxy("PYRONAME:book")
mine = ask(book, "desk", name)  # what this desktop had when it was switched off


def go_home(*_):
    global working
    working = False


working = True
signal.signal(signal.SIGTERM, go_home)
while working:
    time.sleep(random.uniform(0.1, 0.5))
    began = time.monotonic()
    company, spread = random.choice(list(screen.spreads().items()))
    amount = random.randint(-10, 10) * 1_000_000
    premium = round(ask(calculator, "premium", amount, 5, spread))

    mine["ticket"] += 1
    mine["amounts"][company] = mine["amounts"].get(company, 0) + amount
    mine["paid"] += premium
    booked = ask(book, "trade", name, mine["ticket"], company, amount, premium)
    if booked != mine:
        print("wrong", f"it has traded {mine}, and the book says {booked}", flush=True)
        break
    print("waited", time.monotonic() - began, flush=True)
print("traded", json.dumps(mine), flush=True)
