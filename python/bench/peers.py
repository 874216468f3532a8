"""Calls per second from a Python client to a Python server in another process. `make bench-peers` runs it.

The systems take turns, and each figure is the median of its rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import os
import platform
import statistics
import time
from collections.abc import Awaitable, Callable

from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from systems import MEBIBYTE, RECORDS, SYSTEMS

TASKS = 64
WORKLOADS = "add", "echo of 100 records", "echo of 1 MiB", f"add, {TASKS} asyncio tasks"


def rate(call: Callable[[], object], seconds: float) -> float:
    calls, began = 0, time.perf_counter()
    while (elapsed := time.perf_counter() - began) < seconds:
        call()
        calls += 1
    return calls / elapsed


async def concurrent_rate(connect: Awaitable[Callable[[int, int], Awaitable[int]]], seconds: float) -> float:
    async def caller(until: float) -> int:
        calls = 0
        while time.perf_counter() < until:
            assert await add(calls, 1) == calls + 1
            calls += 1
        return calls

    add = await connect
    await asyncio.gather(*(add(1, 2) for _ in range(TASKS)))  # makes the connections
    began = time.perf_counter()
    return sum(await asyncio.gather(*(caller(began + seconds) for _ in range(TASKS)))) / (time.perf_counter() - began)


def serve(system: str) -> str:
    return SYSTEMS[system].serve()


def measure(system: str, address: str, seconds: float) -> list[float]:
    client = SYSTEMS[system].connect(address)
    assert (client.add(1, 2), len(client.echo_records()), client.echo_bytes(MEBIBYTE)) == (3, len(RECORDS), MEBIBYTE)
    return [
        rate(lambda: client.add(1, 2), seconds),
        rate(client.echo_records, seconds),
        rate(lambda: client.echo_bytes(MEBIBYTE), seconds),
        asyncio.run(concurrent_rate(client.connect_async(), seconds)) if client.connect_async else 0,
    ]


def run_round(system: str, seconds: float) -> list[float]:
    processes = multiprocessing.get_context("spawn")
    with processes.Pool(1) as server, processes.Pool(1) as client:
        address = server.apply_async(serve, [system]).get(60)
        return client.apply_async(measure, [system, address, seconds]).get(60 + len(WORKLOADS) * seconds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-systems", nargs="+", choices=SYSTEMS, default=list(SYSTEMS))
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", type=parse_duration, default="3s", help="of one measurement")
    options = parser.parse_args()
    if options.rounds < 1 or (options.duration or 0) <= 0:
        parser.error("want at least one round, and a duration such as 3s")

    with LocalCluster(nodes=1) as nodes:
        os.environ["PCLUSTER_NS"] = nodes.address
        rounds = [{each: run_round(each, options.duration) for each in options.systems} for _ in range(options.rounds)]
    print(f"| calls per second, Python {platform.python_version()} |", " | ".join(options.systems), "|")
    print("|---|" + "--:|" * len(options.systems))
    for i, workload in enumerate(WORKLOADS):
        medians = (statistics.median(each[system][i] for each in rounds) for system in options.systems)
        print(f"| {workload} |", " | ".join(f"{median:,.0f}" if median else "" for median in medians), "|")


if __name__ == "__main__":
    main()
