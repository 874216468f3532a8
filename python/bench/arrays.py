"""An echo of 16 MiB of numpy data between two Python processes. `make bench-peers` runs it, on Linux or macOS.

The systems take turns, and each figure is the median of its rounds. In all rows, a ratio below 1 is the better one.
grpcio carries the array's bytes without protobuf, and without its dtype and shape. Its arrays arrive read-only.
"""

from __future__ import annotations

import argparse
import asyncio
import multiprocessing
import os
import platform
import resource
import sys
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Protocol

import numpy as np
import pyro_cluster as pc
from figures import print_table
from numpy.typing import NDArray
from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster
from systems import NO_HTTP_PROXY

type Array = NDArray[np.float32]
type Figures = dict[str, float]

SIZE = 16 << 20  # bytes
WARM_UP = 3  # calls
TICK = 0.001  # seconds between two checks of the event loop

CPU = "CPU time of both ends for a call, ms"
CLIENT_MEMORY = "peak memory of the client, MiB"
SERVER_MEMORY = "peak memory of the server, MiB"
STALL = "longest stall of the client's loop, ms"
WITH_ASYNCIO = "asyncio, "
ROWS = CPU, CLIENT_MEMORY, SERVER_MEMORY, *(WITH_ASYNCIO + row for row in (CPU, CLIENT_MEMORY, SERVER_MEMORY, STALL))


class System(Protocol):
    def serve(self) -> str:
        """Serve in the background, and return the address."""

    def connect(self, address: str) -> Callable[[Array], Array]: ...

    async def connect_async(self, address: str) -> Callable[[Array], Awaitable[Array]]: ...


@pc.typed
class Service:
    def echo(self, array: Array) -> Array:
        return array


class Package:
    def serve(self) -> str:
        self.server = pc.Server(f"bench{os.getpid()}", Service())
        self.server.start()
        return self.server.name

    def connect(self, address: str) -> Callable[[Array], Array]:
        return pc.connect().proxy(address, Service).echo

    async def connect_async(self, address: str) -> Any:
        return (await pc.aio.connect()).proxy(address, Service).echo


class Grpc:
    _OPTIONS = NO_HTTP_PROXY, ("grpc.max_receive_message_length", 2 * SIZE)

    def serve(self) -> str:
        import grpc

        echo = grpc.unary_unary_rpc_method_handler(lambda array, _: array, from_bytes, to_bytes)
        handler = grpc.method_handlers_generic_handler("Service", {"Echo": echo})
        self.server = grpc.server(ThreadPoolExecutor(10), [handler], options=self._OPTIONS)
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.server.start()
        return f"127.0.0.1:{port}"

    def connect(self, address: str) -> Any:
        import grpc

        self.channel = grpc.insecure_channel(address, self._OPTIONS)
        return self.channel.unary_unary("/Service/Echo", to_bytes, from_bytes)

    async def connect_async(self, address: str) -> Any:
        import grpc

        self.channel = grpc.aio.insecure_channel(address, self._OPTIONS)
        return self.channel.unary_unary("/Service/Echo", to_bytes, from_bytes)


SYSTEMS: dict[str, System] = {"pyro_cluster": Package(), "grpcio": Grpc()}
clients: dict[str, Any] = {}  # what a client process keeps between its warm-up and its measurement


def to_bytes(array: Array) -> bytes:
    return array.tobytes()


def from_bytes(data: bytes) -> Array:
    return np.frombuffer(data, np.float32)


def new_array() -> Array:
    return np.arange(SIZE // 4, dtype=np.float32)


def peak_memory() -> float:
    """Return the largest resident size that this process has had, in MiB."""
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / (1 << 20)


def serve(system: str) -> str:
    return SYSTEMS[system].serve()


def warm_up(system: str, address: str, uses_asyncio: bool) -> None:
    array = new_array()
    if uses_asyncio:
        loop = clients["loop"] = asyncio.new_event_loop()
        asyncio.set_event_loop(loop)
        echo = clients["echo"] = loop.run_until_complete(SYSTEMS[system].connect_async(address))
        assert all(np.array_equal(loop.run_until_complete(echo(array)), array) for _ in range(WARM_UP))
    else:
        clients["echo"] = SYSTEMS[system].connect(address)
        assert all(np.array_equal(clients["echo"](array), array) for _ in range(WARM_UP))


def count_calls(seconds: float) -> tuple[int, float]:
    """Return the number of calls that were made in a time, and the longest stall of the event loop in seconds."""
    if "loop" in clients:
        result: tuple[int, float] = clients["loop"].run_until_complete(count_async_calls(seconds))
        return result
    calls, array, until = 0, new_array(), time.perf_counter() + seconds
    while time.perf_counter() < until:
        clients["echo"](array)
        calls += 1
    return calls, 0.0


async def count_async_calls(seconds: float) -> tuple[int, float]:
    async def longest_stall() -> float:
        longest = 0.0
        while (began := time.perf_counter()) < until:
            await asyncio.sleep(TICK)
            longest = max(longest, time.perf_counter() - began - TICK)
        return longest

    calls, array, until = 0, new_array(), time.perf_counter() + seconds
    stall = asyncio.create_task(longest_stall())
    while time.perf_counter() < until:
        await clients["echo"](array)
        await asyncio.sleep(TICK)  # Otherwise the end of a call and the start of the next would add up to one stall.
        calls += 1
    return calls, await stall


def measure(system: str, uses_asyncio: bool, seconds: float) -> Figures:
    def cpu_seconds() -> float:
        return client.apply(time.process_time) + server.apply(time.process_time)

    processes = multiprocessing.get_context("spawn")
    with processes.Pool(1) as server, processes.Pool(1) as client:
        address = server.apply_async(serve, [system]).get(60)
        client.apply_async(warm_up, [system, address, uses_asyncio]).get(60)
        before = cpu_seconds()
        calls, stall = client.apply_async(count_calls, [seconds]).get(60 + seconds)
        figures = {
            CPU: 1000 * (cpu_seconds() - before) / calls,
            CLIENT_MEMORY: client.apply(peak_memory),
            SERVER_MEMORY: server.apply(peak_memory),
            STALL: 1000 * stall,
        }
    prefix = WITH_ASYNCIO if uses_asyncio else ""
    return {prefix + row: figure for row, figure in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", type=parse_duration, default="3s", help="of one measurement")
    options = parser.parse_args()
    if options.rounds < 1 or (options.duration or 0) <= 0:
        parser.error("want at least one round, and a duration such as 3s")

    with LocalCluster(nodes=1) as nodes:
        os.environ["PCLUSTER_NS"] = nodes.address
        rounds = [
            {
                system: measure(system, False, options.duration) | measure(system, True, options.duration)
                for system in options.systems
            }
            for _ in range(options.rounds)
        ]
    title = f"echo of {SIZE >> 20} MiB of numpy data, Python {platform.python_version()}"
    print_table(title, ROWS, [("pyro_cluster", "grpcio")], rounds)


if __name__ == "__main__":
    main()
