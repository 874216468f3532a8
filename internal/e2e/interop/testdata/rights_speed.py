"""A stock client that makes calls for as long as it is told: rights_speed.py URI.

For each line on standard input it calls deposit() for so many seconds, and prints how many calls it made.
"""
import sys
import time

import Pyro5.api

with Pyro5.api.Proxy(sys.argv[1]) as bank:
    bank.deposit(1)
    print("ready", flush=True)
    for line in sys.stdin:
        end, calls = time.monotonic() + float(line), 0
        while time.monotonic() < end:
            bank.deposit(calls)
            calls += 1
        print("calls", calls, flush=True)
