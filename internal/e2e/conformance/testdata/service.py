"""The test service of the conformance suite. ../service is the same in Go."""

import argparse
import asyncio
import contextlib
import ctypes
import logging
import os
import resource
import signal
import sys
import time
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path

import Pyro5.api
import pyro_cluster as pc
import stock_tls

stock_tls.configure()
parser = argparse.ArgumentParser()
parser.add_argument("--kind")
parser.add_argument("--name")
parser.add_argument("--host", default="127.0.0.1")
parser.add_argument("--port", type=int)
parser.add_argument("--member", type=int)
parser.add_argument("--version", type=int)
parser.add_argument("--dir", type=Path)
flags = parser.parse_args()

STOP_SIGNALS = {signal.SIGTERM, signal.SIGHUP}  # SIGHUP ends only the server, and the process lives on


def record(event, id):
    with open(flags.dir / "journal", "a") as journal:
        journal.write(f"{event} {id} {flags.member}\n")


def act(id, action, arg):
    """Do one of the actions that calls_test.go describes."""
    if not flags.kind.startswith("stock"):
        record("id", f"{id}={pc.current_call().id}")
    if action == "gate":
        record("peer", f"{id}={Pyro5.api.current_context.client_sock_addr}".replace(" ", ""))
    record("start", id)
    try:
        match action:
            case "" | "unsavable":
                pass
            case "sleep":
                time.sleep(arg / 1000)
            case "hold":
                ctypes.PyDLL(None).usleep(arg * 1000)  # PyDLL keeps the GIL
            case "gate":
                while not (flags.dir / arg).exists():
                    time.sleep(0.02)
            case "raise":
                raise ValueError(id)
            case "raise on":
                if arg == flags.member:
                    raise ValueError(id)
                time.sleep(0.02)
            case "panic":
                raise RuntimeError(id)
            case "exit":
                sys.exit(2)
            case "call":
                with Pyro5.api.Proxy(f"PYRONAME:{arg}@{os.environ['PCLUSTER_NS'].split(',')[0]}") as other:
                    other.write(id + ".1", "", None)
                    other.write(id + ".2", "", None)
            case _:
                raise LookupError(f"unknown action {action!r}")
    finally:
        record("end", id)
    return id


@dataclass
class Order:
    price: Decimal
    due: datetime
    grace: timedelta
    label: bytes


class Unpaid(ValueError):
    pass


@Pyro5.api.expose
class Service:
    def __init__(self):
        self.ids = []

    def write(self, id, action, arg):
        act(id, action, arg)
        self.ids.append((lambda: id) if action == "unsavable" else id)
        return id

    async def write_async(self, id, action, arg):
        await asyncio.sleep(0)
        return self.write(id, action, arg)

    async def traceparent(self):
        await asyncio.sleep(0.05)
        return str(Pyro5.api.current_context.annotations.get("PCTP", b""), "ascii")

    @Pyro5.api.oneway
    def notify(self, id, action, arg):
        self.write(id, action, arg)

    @pc.read_only
    def read(self, id, action, arg):
        return act(id, action, arg)

    @pc.read_only
    def echo(self, value):
        return value

    @pc.read_only
    def kept(self):
        return list(self.ids)

    def steps(self, id, action, arg):
        yield "begun"
        yield act(id, action, arg)

    def double(self, orders: list[Order]) -> list[Order]:
        if not all(each.price for each in orders):
            raise Unpaid("no price")
        return [Order(each.price * 2, each.due + each.grace, each.grace * 2, each.label * 2) for each in orders]

    def describe(self, orders: list[Order]) -> list[str]:
        return [f"{each.price} {each.due.timestamp()} {each.label.hex()}" for each in self.double(orders)]

    if flags.version == 1:

        def removed(self, id, action, arg):
            return self.write(id, action, arg)

        @pc.read_only
        def changed(self, id, action, arg):
            return self.read(id, action, arg)

    else:

        def added(self, id, action, arg):
            return self.write(id, action, arg)

        def changed(self, id, action, arg):
            return self.write(id, action, arg)


@Pyro5.api.expose
class StockService(Service):
    def sign_in(self, user):
        """Return the first user of this connection, as a session instance would."""
        return vars(Pyro5.api.current_context.client).setdefault("user", user)

    def connections(self):
        return len(self._pyroDaemon.transportServer.pool.busy)

    def get_state(self):
        return self.ids

    def set_state(self, state):
        self.ids = state


class StockDaemon(Pyro5.api.Daemon):
    def annotations(self):
        return {"PCCT": b"read=2\necho=2\nkept=2\n" + (b"changed=2\n" if flags.version == 1 else b"")}


def serve_stock():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    daemon = StockDaemon(flags.host, flags.port)
    daemon.register(StockService(), flags.name)
    print("ready", flush=True)
    daemon.requestLoop()


def health():
    """Do what health_test.go has written to the member's file."""
    file = flags.dir / f"health-{flags.member}"
    while (how := file.read_text() if file.exists() else "pass") == "hang":
        time.sleep(0.02)
    if how == "panic":
        raise RuntimeError("no database")
    return how != "fail"


def serve():
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    options = {"replicated": True} if flags.kind == "python-replicated" else {"new_contract": True, "health": health}
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))  # a common limit
    if (flags.dir / "serial").exists():
        options["max_concurrency"] = 1
    if (flags.dir / "typed").exists():
        pc.typed(Service)
    options.update(host=flags.host, port=flags.port)
    if (flags.dir / "pc.serve").exists():
        logging.getLogger("pyro_cluster.serve").addFilter(print_if_ready)
        pc.serve(flags.name, Service(), **options)
        return

    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    if (flags.dir / "asyncio").exists():
        received = asyncio.run(serve_until_cancelled(options))
    else:
        received = serve_until_closed(options)
    print("stopped", flush=True)
    if received != signal.SIGTERM:
        signal.sigwait({signal.SIGTERM})


def print_if_ready(entry):
    if entry.getMessage() == f"{flags.name}: ready":
        print("ready", flush=True)
    return True


def serve_until_closed(options):
    with pc.Server(flags.name, Service(), **options) as server:
        server.ready.wait()
        print("ready", flush=True)
        return signal.sigwait(STOP_SIGNALS)


async def serve_until_cancelled(options):
    async def run():
        async with pc.aio.Server(flags.name, Service(), **options) as server:
            await asyncio.to_thread(server.ready.wait)
            print("ready", flush=True)
            await asyncio.Future()

    task = asyncio.create_task(run())
    received = await asyncio.to_thread(signal.sigwait, STOP_SIGNALS)
    task.cancel()
    asyncio.get_running_loop().call_later(0.05, task.cancel)  # as after a repeated SIGTERM
    with contextlib.suppress(asyncio.CancelledError):
        await task
    return received


if flags.kind.startswith("stock"):
    serve_stock()
else:
    serve()
