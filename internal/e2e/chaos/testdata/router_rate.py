"""Calls the group "bank" directly and through the router, in turn, and prints the calls per second.

Arguments: the number of callers, the router's URI, the URIs of the members.
"""

import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import Pyro5.api

ROUNDS, SECONDS = 7, 0.4


def call_until(proxy, end):
    proxy._pyroClaimOwnership()
    calls = 0
    while time.monotonic() < end:
        assert proxy.deposit(1) == 1
        calls += 1
    return calls


def rate(pool, proxies):
    start = time.monotonic()
    calls = sum(pool.map(lambda proxy: call_until(proxy, start + SECONDS), proxies))
    return calls / (time.monotonic() - start)


callers, router, members = int(sys.argv[1]), sys.argv[2], sys.argv[3:]
direct = [Pyro5.api.Proxy(members[i % len(members)]) for i in range(callers)]
routed = [Pyro5.api.Proxy(router) for _ in range(callers)]
for proxy in direct + routed:
    proxy._pyroBind()
with ThreadPoolExecutor(callers) as pool:
    rates = [(rate(pool, direct), rate(pool, routed)) for _ in range(ROUNDS)]
print("rates", statistics.median(r for _, r in rates), statistics.median(r / d for d, r in rates), flush=True)
