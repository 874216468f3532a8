"""Calls per second of pyro_cluster's proxies and of stock Pyro5's, against one stock server.

    PYTHONPATH=python python python/bench/calls.py [--seconds 2] [--rounds 5]

The clients take turns, and each row is the median of its rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from multiprocessing.connection import Connection
from typing import Any

import Pyro5.api
import pyro_cluster as pc
from pyro_cluster.testing import LocalCluster

NAME = "bench"
CALLERS = 64


@Pyro5.api.expose
class Echo:
    def echo(self, text: str) -> str:
        return text


def serve(parent: Connection) -> None:
    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        parent.send(str(daemon.register(Echo())))
        daemon.requestLoop()


def rate(proxy: Any, seconds: float) -> float:
    proxy.echo("connect")
    calls, start = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - start) < seconds:
        proxy.echo("hello")
        calls += 1
    return calls / elapsed


def stock(uri: str, threads: int, seconds: float) -> float:
    def caller(_: int) -> int:
        calls = 0
        with Pyro5.api.Proxy(uri) as proxy:
            while time.perf_counter() - start < seconds:
                proxy.echo("hello")
                calls += 1
        return calls

    start = time.perf_counter()
    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(caller, range(threads))) / (time.perf_counter() - start)


def blocking(address: str, serializer: str, seconds: float) -> float:
    with pc.connect(address) as cluster:
        return rate(cluster.proxy(NAME, serializer=serializer), seconds)


def concurrent(address: str, serializer: str, seconds: float) -> float:
    async def caller(proxy: Any, end: float) -> int:
        calls = 0
        while time.perf_counter() < end:
            await proxy.echo("hello")
            calls += 1
        return calls

    async def callers() -> float:
        async with await pc.aio.connect(address) as cluster:
            proxy, start = cluster.proxy(NAME, serializer=serializer), time.perf_counter()
            calls = await asyncio.gather(*(caller(proxy, start + seconds) for _ in range(CALLERS)))
            return sum(calls) / (time.perf_counter() - start)

    return asyncio.run(callers())


def compare(title: str, clients: dict[str, Callable[[float], float]], seconds: float, rounds: int) -> None:
    results = [[client(seconds) for client in clients.values()] for _ in range(rounds)]
    medians = [statistics.median(rates) for rates in zip(*results)]
    print(title)
    for name, median in zip(clients, medians):
        print(f"  {name:36}{median:8.0f} calls/s {median / medians[0]:6.2f} x")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=2, help="length of one measurement")
    parser.add_argument("--rounds", type=int, default=5, help="measurements of each client")
    options = parser.parse_args()

    receiver, sender = multiprocessing.Pipe(duplex=False)
    multiprocessing.Process(target=serve, args=(sender,), daemon=True).start()
    uri = receiver.recv()
    with LocalCluster(nodes=1) as nodes:
        with Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{nodes.address}") as names:
            names.register(NAME, uri)
        for title, threads, ours in (("1 caller", 1, blocking), (f"{CALLERS} callers", CALLERS, concurrent)):
            clients: dict[str, Callable[[float], float]] = {"stock Pyro5, a thread each": partial(stock, uri, threads)}
            for serializer in ("serpent", "msgpack"):
                kind = "pyro_cluster" if ours is blocking else "pyro_cluster.aio"
                clients[f"{kind}, {serializer}"] = partial(ours, nodes.address, serializer)
            compare(title, clients, options.seconds, options.rounds)


if __name__ == "__main__":
    main()
