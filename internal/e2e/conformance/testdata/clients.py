"""The Python clients of the conformance suite.

Each line of standard input is a call in JSON. Calls run concurrently, and each prints a line with its outcome.
"""

import asyncio
import contextlib
import json
import os
import sys
import threading
import time

import event_clients
import operations
import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
import stock_tls

stock_tls.configure()
NAME = sys.argv[1]
MULTIPLEX = "--multiplex" in sys.argv[2:]
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
printing = threading.Lock()
idle_stock_proxies = []


def on_loop(function):
    async def run():
        return await function()

    return asyncio.run_coroutine_threadsafe(run(), loop).result()


cluster, aio_cluster = pc.connect(), on_loop(lambda: pc.aio.connect(multiplex=MULTIPLEX))


def call_blocking(call):
    if call["method"] == "operation":
        return operations.run(NAME, *call["args"])
    if call["method"] == "sign_in":
        with cluster.proxy(NAME, timeout=call["timeout"]) as proxy:
            return proxy.sign_in(*call["args"])
    return getattr(cluster.proxy(NAME, timeout=call["timeout"]), call["method"])(*call["args"])


def call_asyncio(call):
    async def sign_in():
        async with aio_cluster.proxy(NAME, timeout=call["timeout"]) as proxy:
            return await proxy.sign_in(*call["args"])

    if call["method"] == "operation":
        return on_loop(lambda: operations.run_async(NAME, *call["args"]))
    if call["method"] == "sign_in":
        return on_loop(sign_in)
    return on_loop(lambda: getattr(aio_cluster.proxy(NAME, timeout=call["timeout"]), call["method"])(*call["args"]))


def call_stock(call):
    try:
        proxy = idle_stock_proxies.pop()
    except IndexError:
        proxy = Pyro5.api.Proxy(f"PYRO:{NAME}@{call['node']}")
    proxy._pyroClaimOwnership()
    proxy._pyroTimeout = call["timeout"]
    try:
        return getattr(proxy, call["method"])(*call["args"])
    finally:
        if proxy._pyroConnection:
            idle_stock_proxies.append(proxy)


def call_as_new_client(call):
    """Look a name up, and call its object. The arguments are the name, the method, and those of the method."""
    name, method, *args = call["args"]

    async def call_with_asyncio():
        async with await pc.aio.connect(timeout=call["timeout"], multiplex=MULTIPLEX) as new:
            return await getattr(new.proxy(name), method)(*args)

    if call["client"] == "asyncio":
        return on_loop(call_with_asyncio)
    if call["client"] == "blocking":
        with pc.connect(timeout=call["timeout"]) as new:
            return getattr(new.proxy(name), method)(*args)
    uri = look_up_at_first_node(name)
    time.sleep(0.1)  # A node must allow for the time that a client needs to connect.
    with Pyro5.api.Proxy(uri) as proxy:
        proxy._pyroTimeout = call["timeout"]
        return getattr(proxy, method)(*args)


def look_up_at_first_node(name):
    for node in os.environ["PCLUSTER_NS"].split(","):
        with (
            contextlib.suppress(Pyro5.errors.CommunicationError),
            Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{node}") as ns,
        ):
            return ns.lookup(name)
    raise LookupError("no node answers")


def call_events(call):
    return event_clients.run(on_loop, call["client"], *call["args"])


def outcome_of(error):
    if isinstance(error, pc.NotExecuted):
        return "not executed"
    if isinstance(error, Pyro5.errors.CommunicationError) and not isinstance(error, Pyro5.errors.ProtocolError):
        return "unknown"
    return "executed"


def answer(call):
    try:
        client = {"blocking": call_blocking, "asyncio": call_asyncio, "stock": call_stock}[call["client"]]
        if call["method"] == "events":
            client = call_events
        if call["method"] == "as new client":
            client = call_as_new_client
        reply = {"outcome": "ok", "value": client(call)}
    except BaseException as error:  # noqa: BLE001 - every failure is an outcome
        reply = {"outcome": outcome_of(error), "error": f"{type(error).__name__}: {error}"}
    with printing:
        print(json.dumps({"serial": call["serial"], **reply}, default=repr), file=replies, flush=True)


replies = os.fdopen(3, "w")
print("ready", flush=True)
for line in sys.stdin:
    threading.Thread(target=answer, args=(json.loads(line),), daemon=True).start()
