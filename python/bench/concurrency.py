"""Concurrent calls from one asyncio client process to three server processes. `make bench-peers` runs it.

The systems take turns, and each figure is the median of its rounds. "multiplexed" is this package with multiplex=True,
and "grpcio" is grpc.aio at both ends. Open files and threads are read from /proc, so those rows need Linux.
In them and in the rows of times, a ratio below 1 is the better one.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import itertools
import math
import multiprocessing
import os
import platform
import sys
import threading
import time
import uuid
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import groups
import peers
import pyro_cluster as pc
from figures import print_table
from groups import HOST, AsyncAdd, Site, production_site
from peers import GROUP_SIZE, LEAST_SHARE, TASKS, counted_add, take_count
from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from systems import ice_servant

type Figures = dict[str, float]

DEADLINE = 10  # seconds for a call in each system, which is the default of this package
SLEEP = 1  # seconds
SLOW_TASKS = 1000
LARGE = 16 << 20  # bytes
WARM_UP = 0.5  # seconds
SLOW_WARM_UP = 6 * SLEEP + WARM_UP  # A system may raise its limit of calls with each round trip.
RAMPED_UP = 900  # replies within one sleep

ONE_TASK = "calls per second: add, 1 task"
MANY_TASKS = f"calls per second: add, {TASKS} tasks"
SLOW_CALLS = f"calls per second: sleep of {SLEEP} s, {SLOW_TASKS:,} tasks"
RAMP = f"ms until those tasks get {RAMPED_UP} replies in {SLEEP} s"
FILES = "open files of that client"
THREADS = "threads of its three servers"
LATENCY = f"longest add beside replies of {LARGE >> 20} MiB, ms"
GROUP_ROWS = ONE_TASK, MANY_TASKS, SLOW_CALLS, RAMP, FILES, THREADS
WITH_TLS = "mTLS, "
ROWS = *GROUP_ROWS, LATENCY, *(WITH_TLS + row for row in GROUP_ROWS)
RATIOS = ("pyro_cluster", "grpcio"), ("pyro_cluster", "Ice"), ("multiplexed", "pyro_cluster"), ("multiplexed", "grpcio")


@dataclass
class Client:
    add: AsyncAdd
    slow_add: AsyncAdd
    fetch: Callable[[], Awaitable[bytes]] | None = None


@functools.cache
def large_reply() -> bytes:
    return b"x" * LARGE


async def slow_add(a: int, b: int) -> int:
    await asyncio.sleep(SLEEP)
    return a + b


def start_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


class Service:
    def add(self, a: int, b: int) -> int:
        return counted_add(a, b)

    async def slow_add(self, a: int, b: int) -> int:
        return await slow_add(a, b)

    def fetch(self) -> bytes:
        return large_reply()


@dataclass
class Package(groups.Package):
    multiplex: bool = False

    def start_server(self, site: Site, name: str) -> str:
        self._configure(site)
        self.server = pc.Server(name, Service())
        self.server.start()
        self.server.ready.wait()
        return self.server.uri

    async def open_client(self, site: Site, name: str, addresses: list[str]) -> Client:
        self._configure(site)
        options: dict[str, Any] = {"multiplex": True} if self.multiplex else {}
        cluster = await pc.aio.connect(timeout=DEADLINE, **options)
        proxy: Any = cluster.proxy(name, Service)
        return Client(proxy.add, proxy.slow_add, proxy.fetch)


class Grpc(groups.Grpc):
    """Its add is an `async def`, since grpc.aio would run a plain function in a thread pool, which is slower."""

    def start_server(self, site: Site, name: str) -> str:
        import grpc

        async def handle_add(terms: Any, _: object) -> Any:
            return messages.Sum(value=counted_add(terms.a, terms.b))

        async def handle_slow_add(terms: Any, _: object) -> Any:
            return messages.Sum(value=await slow_add(terms.a, terms.b))

        async def start() -> str:
            self.server = grpc.aio.server()
            services.add_ServiceServicer_to_server(servicer, self.server)
            port = self._listen(site, self.server)
            await self.server.start()
            return f"{HOST}:{port}"

        messages, services = grpc.protos_and_services("service.proto")
        servicer = services.ServiceServicer()
        servicer.Add = handle_add
        servicer.SlowAdd = handle_slow_add
        return asyncio.run_coroutine_threadsafe(start(), start_loop()).result()

    async def open_client(self, site: Site, name: str, addresses: list[str]) -> Client:
        async def call(method: Any, a: int, b: int) -> Any:
            return (await method(messages.Terms(a=a, b=b), timeout=DEADLINE)).value

        messages, stub = self._stub(site, addresses, is_async=True)
        return Client(functools.partial(call, stub.Add), functools.partial(call, stub.SlowAdd))


class ZerocIce(groups.ZerocIce):
    """Its slow method returns the future of a coroutine, so that a call holds no thread while it sleeps."""

    def start_server(self, site: Site, name: str) -> str:
        self._start(site)
        loop = start_loop()
        servant = ice_servant(
            self.module,
            add=lambda a, b, _: counted_add(a, b),
            slowAdd=lambda a, b, _: asyncio.run_coroutine_threadsafe(slow_add(a, b), loop),
        )
        return self._publish(site, name, servant)

    async def open_client(self, site: Site, name: str, addresses: list[str]) -> Client:
        proxy = self._proxy(site, name, addresses).ice_invocationTimeout(1000 * DEADLINE)
        wrap = self.ice.wrap_future
        return Client(lambda a, b: wrap(proxy.addAsync(a, b)), lambda a, b: wrap(proxy.slowAddAsync(a, b)))


SYSTEMS: dict[str, Package | Grpc | ZerocIce] = {
    "pyro_cluster": Package(),
    "multiplexed": Package(multiplex=True),
    "grpcio": Grpc(),
    "Ice": ZerocIce(),
}


@dataclass
class Group:
    """The running servers of one system."""

    system: str
    site: Site
    name: str
    addresses: list[str]
    pids: list[int]


def count_in_proc(pid: int, folder: str) -> int:
    """Return the number of entries in a folder of the process, or 0 if the platform lacks it."""
    path = Path("/proc", str(pid), folder)
    return len(os.listdir(path)) if path.is_dir() else 0


async def under_load(group: Group, add: AsyncAdd, tasks: int, warm_up: float, seconds: float) -> tuple[float, int, int]:
    """Return the calls per second after the warm-up, and the client's files and the servers' threads at the end."""

    async def caller(delay: float) -> None:
        nonlocal calls
        await asyncio.sleep(delay)
        for number in itertools.count():
            try:
                result = await add(number, 1)
            except Exception as error:  # noqa: BLE001 - each system has errors of its own
                failures[type(error).__name__] += 1
                await asyncio.sleep(0.1)  # a call that fails at once must not occupy the loop
            else:
                assert result == number + 1
                calls += 1
            if has_ended:  # a system may turn the cancellation of a call into an error
                return

    calls = 0
    has_ended = False
    failures: Counter[str] = Counter()
    # The tasks start one by one early in the warm-up, so that their calls do not come in waves.
    callers = [asyncio.create_task(caller(min(warm_up / 2, SLEEP) * i / tasks)) for i in range(tasks)]
    await asyncio.sleep(warm_up)

    calls = 0
    began = time.perf_counter()
    await asyncio.sleep(seconds)
    rate = calls / (time.perf_counter() - began)
    files = count_in_proc(os.getpid(), "fd")
    threads = sum(count_in_proc(pid, "task") for pid in group.pids)
    if failures:
        print(f"{group.system}, {tasks} tasks: failed calls: {dict(failures)}", file=sys.stderr)

    has_ended = True
    for task in callers:
        task.cancel()
    for task in callers:
        with contextlib.suppress(asyncio.CancelledError):
            await task  # raises if a result was wrong
    return rate, files, threads


async def slow_calls(group: Group, client: Client, seconds: float) -> Figures:
    async def timed_add(a: int, b: int) -> Any:
        result = await client.slow_add(a, b)
        replies.append(time.perf_counter() - began)
        return result

    replies: list[float] = []
    began = time.perf_counter()
    seconds = SLEEP * math.ceil(seconds / SLEEP)  # the replies come in a pattern that repeats with each sleep
    rate, files, threads = await under_load(group, timed_add, SLOW_TASKS, SLOW_WARM_UP, seconds)
    windows = zip(replies, replies[RAMPED_UP - 1 :], strict=False)
    ramp = next((last for first, last in windows if last - first <= SLEEP), 0.0)  # 0 if the rate is never reached
    return {SLOW_CALLS: rate, RAMP: 1000 * ramp, FILES: files, THREADS: threads}


async def fast_calls(group: Group, client: Client, seconds: float) -> Figures:
    figures = {}
    for row, tasks in (ONE_TASK, 1), (MANY_TASKS, TASKS):
        figures[row], _, _ = await under_load(group, client.add, tasks, WARM_UP, seconds)
    return figures


async def beside_large_replies(group: Group, client: Client, seconds: float) -> Figures:
    async def fetch_until(until: float) -> None:
        while time.perf_counter() < until:
            assert len(await fetch()) == LARGE  # a comparison of the bytes would delay the small calls

    assert client.fetch is not None
    fetch = client.fetch
    assert await asyncio.gather(fetch(), client.add(1, 2)) == [large_reply(), 3]  # makes the connections
    fetcher = asyncio.create_task(fetch_until(time.perf_counter() + seconds))
    longest = 0.0
    while not fetcher.done():
        began = time.perf_counter()
        assert await client.add(1, 2) == 3
        longest = max(longest, time.perf_counter() - began)
    await fetcher
    return {LATENCY: 1000 * longest}


type Workload = Callable[[Group, Client, float], Awaitable[Figures]]


def serve(system: str, site: Site, name: str) -> tuple[str, int]:
    return SYSTEMS[system].start_server(site, name), os.getpid()


def measure(group: Group, workload: Workload, seconds: float) -> Figures:
    async def run() -> Figures:
        client = await SYSTEMS[group.system].open_client(group.site, group.name, group.addresses)
        assert all([await client.add(i, 1) == i + 1 for i in range(30)])  # reaches the servers
        return await workload(group, client, seconds)

    return asyncio.run(run())


def run_group(system: str, site: Site, size: int, workloads: list[Workload], seconds: float) -> Figures:
    """Start new servers, and run each workload in a new client process."""
    processes = multiprocessing.get_context("spawn")
    name = f"bench{uuid.uuid4().hex}"  # the servers of earlier rounds stay in their groups until their leases end
    figures = {}
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(processes.Pool(1)) for _ in range(size)]
        starts = [server.apply_async(serve, [system, site, name]) for server in servers]
        addresses, pids = zip(*(start.get(60) for start in starts), strict=True)
        group = Group(system, site, name, list(addresses), list(pids))
        for workload in workloads:
            with processes.Pool(1) as client:
                figures.update(client.apply_async(measure, [group, workload, seconds]).get(60 + 2 * seconds))
        counts = [server.apply_async(take_count).get(60) for server in servers]
    print(f"{system}, concurrent calls: the servers got {counts} calls of add", file=sys.stderr)
    if min(counts) < LEAST_SHARE * sum(counts):
        sys.exit(f"{system} has not spread its calls over all servers")
    return figures


def run_round(system: str, plain: Site, production: Site, seconds: float) -> Figures:
    """Return a figure for each of the rows, which is 0 if the system lacks it."""
    figures = dict.fromkeys(ROWS, 0.0)
    for prefix, site in ("", plain), (WITH_TLS, production):
        # The slow calls come first, so that no threads of another workload are counted.
        measured = run_group(system, site, GROUP_SIZE, [slow_calls, fast_calls], seconds)
        figures.update({prefix + row: figure for row, figure in measured.items()})
    if isinstance(SYSTEMS[system], Package):
        figures.update(run_group(system, plain, 1, [beside_large_replies], seconds))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    names = list(dict.fromkeys([*SYSTEMS, *peers.COLUMNS]))
    parser.add_argument("-systems", nargs="+", choices=names, default=names, help="skips those that only peers.py has")
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", type=parse_duration, default="3s", help="a measurement takes half of this")
    options = parser.parse_args()
    if options.rounds < 1 or (options.duration or 0) <= 0:
        parser.error("want at least one round, and a duration such as 3s")
    systems = [system for system in SYSTEMS if system in options.systems]
    if not systems:
        return

    with LocalCluster(nodes=1) as nodes, production_site() as production:
        rounds = [
            {system: run_round(system, Site(nodes.address), production, options.duration / 2) for system in systems}
            for _ in range(options.rounds)
        ]
    print_table(f"one asyncio client, Python {platform.python_version()}", ROWS, RATIOS, rounds)


if __name__ == "__main__":
    main()
