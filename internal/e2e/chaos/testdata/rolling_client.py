"""A stock client that calls the bank until SIGTERM: rolling_client.py [connect].

With "connect" it connects for each call.  At its end it prints how many calls it made, and the errors that it saw.
"""
import itertools
import json
import signal
import sys
import threading

import Pyro5.api

ended = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: ended.set())
bank, errors = Pyro5.api.Proxy("PYRONAME:bank"), []
for calls in itertools.count():
    if ended.wait(0.002):
        break
    if calls % 5 == 0:
        print("goes on", flush=True)
    try:
        if bank.deposit(calls) != calls:
            errors.append("a wrong answer")
    except Exception as x:
        errors.append("%s: %s" % (type(x).__name__, x))
    if sys.argv[1:] == ["connect"]:
        bank._pyroRelease()
print("result", json.dumps({"calls": calls, "errors": errors}), flush=True)
