"""Calls per second from a Python client to a Python server in another process. `make bench-peers` runs it.

The systems take turns, and each figure is the median of its rounds. groups.py describes the rows for production.
There, "intercepted" is this package with an interceptor that does nothing. The peers have none.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import multiprocessing
import os
import platform
import sys
import time
import uuid
from collections.abc import Awaitable, Callable

from figures import print_table
from groups import GROUPS, Site, production_site
from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from systems import MEBIBYTE, RECORDS, SYSTEMS

TASKS = 64
WITH_ONE_SERVER = "add", "echo of 100 records", "echo of 1 MiB", f"add, {TASKS} asyncio tasks"
WITH_GROUP = "add, three servers"
IN_PRODUCTION = "production: add"
TASKS_IN_PRODUCTION = f"production: add, {TASKS} asyncio tasks"
WORKLOADS = *WITH_ONE_SERVER, WITH_GROUP, IN_PRODUCTION, TASKS_IN_PRODUCTION
COLUMNS = "pyro_cluster", "typed", "intercepted", "Pyro5", "grpcio", "Ice"
RATIOS = ("pyro_cluster", "grpcio"), ("pyro_cluster", "Ice"), ("typed", "Ice"), ("intercepted", "Ice")
ONLY_IN_PRODUCTION = "intercepted", "grpcio"  # among the groups
GROUP_SIZE = 3
LEAST_SHARE = 0.1  # A figure counts only if each server of the group gets this share of the calls.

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


def take_count() -> int:
    global calls_served
    count, calls_served = calls_served, 0
    return count


def serve_member(system: str, site: Site, name: str) -> str:
    return GROUPS[system].serve(site, name, counted_add)


def measure_group(system: str, site: Site, name: str, addresses: list[str], workload: str, seconds: float) -> float:
    if workload == TASKS_IN_PRODUCTION:
        return asyncio.run(concurrent_rate(GROUPS[system].connect_async(site, name, addresses), seconds))
    add = GROUPS[system].connect(site, name, addresses)
    assert all(add(i, 1) == i + 1 for i in range(30))  # makes the connections
    return rate(lambda: add(1, 2), seconds)


def run_with_group(system: str, site: Site, workloads: list[str], seconds: float) -> dict[str, float]:
    processes = multiprocessing.get_context("spawn")
    name = f"bench{uuid.uuid4().hex}"  # the servers of earlier rounds stay in their groups until their leases end
    figures = {}
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(processes.Pool(1)) for _ in range(GROUP_SIZE)]
        addresses = [server.apply_async(serve_member, [system, site, name]).get(60) for server in servers]
        for workload in workloads:
            with processes.Pool(1) as client:
                measurement = client.apply_async(measure_group, [system, site, name, addresses, workload, seconds])
                figures[workload] = measurement.get(60 + seconds)
            counts = [server.apply_async(take_count).get(60) for server in servers]
            print(f"{system}, {workload}: the servers got {counts} calls", file=sys.stderr)
            if min(counts) < LEAST_SHARE * sum(counts):
                sys.exit(f"{system} has not spread its calls over all servers")
    return figures


def run_with_one_server(system: str, seconds: float) -> list[float]:
    processes = multiprocessing.get_context("spawn")
    with processes.Pool(1) as server, processes.Pool(1) as client:
        address = server.apply_async(serve, [system]).get(60)
        return client.apply_async(measure, [system, address, seconds]).get(60 + len(WITH_ONE_SERVER) * seconds)


def run_round(system: str, plain: Site, production: Site, seconds: float) -> dict[str, float]:
    """Return a figure for each of the workloads, which is 0 if the system lacks it."""
    figures = dict.fromkeys(WORKLOADS, 0.0)
    if system in SYSTEMS:
        figures.update(zip(WITH_ONE_SERVER, run_with_one_server(system, seconds), strict=True))
    if system in GROUPS:
        if system not in ONLY_IN_PRODUCTION:
            figures.update(run_with_group(system, plain, [WITH_GROUP], seconds))
        figures.update(run_with_group(system, production, [IN_PRODUCTION, TASKS_IN_PRODUCTION], seconds))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-systems", nargs="+", choices=COLUMNS, default=COLUMNS)
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", type=parse_duration, default="3s", help="of one measurement")
    options = parser.parse_args()
    if options.rounds < 1 or (options.duration or 0) <= 0:
        parser.error("want at least one round, and a duration such as 3s")

    with LocalCluster(nodes=1) as nodes, production_site() as production:
        os.environ["PCLUSTER_NS"] = nodes.address
        rounds = [
            {system: run_round(system, Site(nodes.address), production, options.duration) for system in options.systems}
            for _ in range(options.rounds)
        ]
    print_table(f"calls per second, Python {platform.python_version()}", WORKLOADS, RATIOS, rounds)


if __name__ == "__main__":
    main()
