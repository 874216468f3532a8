"""Calls per second from a Python client to a Python server in another process. `make bench-peers` runs it.

The systems take turns, and each figure is the median of its rounds.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import multiprocessing
import os
import platform
import statistics
import sys
import time
import uuid
from collections.abc import Awaitable, Callable

from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from systems import GROUPS, MEBIBYTE, RECORDS, SYSTEMS

TASKS = 64
WORKLOADS = "add", "echo of 100 records", "echo of 1 MiB", f"add, {TASKS} asyncio tasks", "add, three servers"
GROUP_SIZE = 3
LEAST_SHARE = 0.1  # of the calls, which each server of a group must get for the figure to count

calls_served = 0  # by this process, as a server of a group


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


def counted_add(a: int, b: int) -> int:
    global calls_served
    calls_served += 1
    return a + b


def count_served() -> int:
    return calls_served


def serve_member(system: str, name: str) -> str:
    return GROUPS[system].serve_member(name, counted_add)


def measure_group(system: str, name: str, addresses: list[str], seconds: float) -> float:
    add = GROUPS[system].connect_group(name, addresses)
    assert all(add(i, 1) == i + 1 for i in range(30))  # makes the connections
    return rate(lambda: add(1, 2), seconds)


def run_with_group(system: str, seconds: float) -> float:
    processes = multiprocessing.get_context("spawn")
    name = f"bench{uuid.uuid4().hex}"  # the servers of earlier rounds stay in their groups until their leases end
    with contextlib.ExitStack() as stack:
        client, *servers = (stack.enter_context(processes.Pool(1)) for _ in range(1 + GROUP_SIZE))
        addresses = [server.apply_async(serve_member, [system, name]).get(60) for server in servers]
        figure = client.apply_async(measure_group, [system, name, addresses, seconds]).get(60 + seconds)
        counts = [server.apply_async(count_served).get(60) for server in servers]
    print(f"{system}: the servers got {counts} calls", file=sys.stderr)
    if min(counts) < LEAST_SHARE * sum(counts):
        sys.exit(f"{system} has not spread its calls over all servers")
    return figure


def run_with_one_server(system: str, seconds: float) -> list[float]:
    processes = multiprocessing.get_context("spawn")
    with processes.Pool(1) as server, processes.Pool(1) as client:
        address = server.apply_async(serve, [system]).get(60)
        return client.apply_async(measure, [system, address, seconds]).get(60 + len(WORKLOADS) * seconds)


def run_round(system: str, seconds: float) -> list[float]:
    """Return a figure for each of the workloads, which is 0 if the system lacks it."""
    figures = run_with_one_server(system, seconds)
    return [*figures, run_with_group(system, seconds) if system in GROUPS else 0]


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
