"""Moves money with calls that have a number each, until its standard input ends.  Then it prints which were answered."""
import itertools
import json
import random
import sys
import threading
import time

import Pyro5.api
import Pyro5.errors

client, names = sys.argv[1], sys.argv[2:]
stop = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), stop.set()), daemon=True).start()
answered, unknown, bank = [], [], None
longest, last = 0, time.monotonic()
for i in itertools.count():
    if stop.is_set():
        break
    call = f"{client}-{i}"
    sent = False
    try:
        if bank is None:
            bank = Pyro5.api.Proxy("PYRONAME:bank")
            bank._pyroBind()
        sent = True
        try:
            bank.move(call, *random.sample(names, 2), random.randint(1, 20))
        except ValueError:
            pass  # not enough money, which is an answer
        answered.append(call)
        longest, last = max(longest, time.monotonic() - last), time.monotonic()
        if len(answered) % 50 == 0:
            print("moved", flush=True)
    except Pyro5.errors.PyroError as error:
        if sent:
            unknown.append(call)
        print("error", repr(error), flush=True)
        bank = None
        time.sleep(0.02)
print("result", json.dumps({"answered": answered, "unknown": unknown, "longest": longest}), flush=True)
