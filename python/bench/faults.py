"""The Python servers and clients of `make bench-peers PEERS=faults`.

loadtest/bench/faults starts this program. Its protocol.go describes the roles, their output and the configuration.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import sys
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pyro_cluster as pc

# Makes one call, and returns the index of the server that answered.
type Caller = Callable[[], Awaitable[int]]

HOST = "127.0.0.1"
GROUP = "worker"

# An unanswered keepalive closes the connection after `ping_timeout_ms`, whatever `keepalive_timeout_ms` is.
# A retry policy's `perAttemptRecvTimeout` needs `enable_hedging`. Despite that name, grpcio ignores a hedging policy.
TUNED_CHANNEL = [
    ("grpc.keepalive_time_ms", 100),
    ("grpc.keepalive_timeout_ms", 500),
    ("grpc.http2.ping_timeout_ms", 500),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.experimental.enable_hedging", 1),
]


@dataclass
class Config:
    system: str
    work: float
    slowdown: float
    deadline: float
    hedge_after: float
    silence_timeout: float
    read_only: bool
    index: int
    nodes: list[str]
    servers: list[str]
    service_config: str
    calls_file: str

    @property
    def is_pyro(self) -> bool:
        return self.system.startswith("pyro-cluster")


class Worker:
    """The object that both systems serve. Its methods sleep, and return the server's index."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._fault = ""
        self._runs: list[None] = []  # an item for each call since the fault; threads cannot lose an append

    @pc.read_only
    def read(self) -> int:
        return self.write()

    def write(self) -> int:
        self._runs.append(None)
        if self._fault == "unavailable":
            raise pc.Unavailable("the database is gone")
        if self._fault == "raising":
            raise RuntimeError("the database is gone")
        if self._fault == "slow":
            time.sleep(self._config.slowdown)
        time.sleep(self._config.work)
        return self._config.index


def serve_pyro(worker: Worker, config: Config) -> tuple[object, str]:
    server = pc.Server(GROUP, worker, cluster=",".join(config.nodes), host=HOST)
    server.start()
    server.ready.wait()
    return server, server.uri


async def connect_pyro(config: Config) -> Caller:
    cluster = await pc.aio.connect(config.nodes, timeout=config.deadline)
    if config.system == "pyro-cluster-tuned":
        proxy = cluster.proxy(
            GROUP, retry_on=RuntimeError, hedge_after=config.hedge_after, silence_timeout=config.silence_timeout
        )
    else:
        proxy = cluster.proxy(GROUP)
    call: Caller = proxy.read if config.read_only else proxy.write
    return call


def serve_grpc(worker: Worker, config: Config) -> tuple[object, str]:
    import grpc

    def work(request: bytes, context: Any) -> bytes:
        try:
            return bytes([worker.write()])
        except pc.Unavailable as error:
            context.abort(grpc.StatusCode.ABORTED, str(error))
            raise

    method = grpc.unary_unary_rpc_method_handler(work)
    service = grpc.method_handlers_generic_handler(GROUP, {"work": method})
    # No call should wait for a thread, since none does in pyro-cluster. The pool starts threads only as needed.
    threads = ThreadPoolExecutor(1000)
    # By default a server disconnects a client that pings often.
    server = grpc.server(threads, [service], options=[("grpc.http2.max_ping_strikes", 0)])
    port = server.add_insecure_port(f"{HOST}:0")
    server.start()
    return server, f"{HOST}:{port}"


async def connect_grpc(config: Config) -> Caller:
    import grpc

    options = [("grpc.service_config", config.service_config), ("grpc.enable_http_proxy", 0)]
    if config.system == "grpc-tuned":
        options += TUNED_CHANNEL
    channel = grpc.aio.insecure_channel("ipv4:" + ",".join(config.servers), options)
    work = channel.unary_unary(f"/{GROUP}/work")

    async def call() -> int:
        reply: bytes = await work(b"", timeout=config.deadline)
        return reply[0]

    return call


def serve(config: Config) -> None:
    worker = Worker(config)
    serve_system = serve_pyro if config.is_pyro else serve_grpc
    # A server of grpcio stops when nothing refers to it.
    _server, address = serve_system(worker, config)
    print("serving at", address, flush=True)
    for line in sys.stdin:
        if line.strip() == "count":
            print("runs", len(worker._runs), flush=True)
        else:
            worker._runs.clear()
            worker._fault = line.strip()
    os._exit(0)


async def connect(config: Config) -> Caller:
    """Return a caller that has made its first call."""
    connect_system = connect_pyro if config.is_pyro else connect_grpc
    work = await connect_system(config)
    await work()
    return work


async def open_loop(config: Config) -> None:
    async def make(call: dict[str, Any]) -> None:
        try:
            call["server"] = await work()
        except Exception:  # noqa: BLE001 - any error is a failed call
            call["server"] = None
        call["ended"] = time.monotonic() - began

    calls_file = Path(config.calls_file)
    calls = json.loads(calls_file.read_text())
    work = await connect(config)

    began = time.monotonic()
    print("started", flush=True)
    running = []
    for call in calls:
        # Each sleep takes a turn of the event loop, so a client that slept before overdue calls would not be an open loop.
        wait = began + call["due"] - time.monotonic()
        if wait > 0:
            await asyncio.sleep(wait)
        running.append(asyncio.create_task(make(call)))
    for task in running:
        await task

    calls_file.write_text(json.dumps(calls))
    print("finished", flush=True)


async def closed_loop(config: Config) -> None:
    async def call_until(end: float) -> int:
        calls = 0
        while time.monotonic() < end:
            await work()
            calls += 1
        return calls

    async def rate(seconds: float) -> float:
        # With a method of 5 ms, 64 callers could make 12,800 calls per second, so the CPU is the limit.
        began = time.monotonic()
        calls = await asyncio.gather(*(call_until(began + seconds) for _ in range(64)))
        return sum(calls) / (time.monotonic() - began)

    work = await connect(config)
    await rate(1)  # opens the connections and starts the servers' threads
    print("capacity", await rate(3), flush=True)


def main(role: str, encoded: str) -> None:
    # A traceback for each exception would load the machine, and the systems log different amounts.
    logging.disable()
    config = Config(**json.loads(encoded))
    if role == "serve":
        serve(config)
    elif role == "load":
        asyncio.run(open_loop(config))
    else:
        asyncio.run(closed_loop(config))


if __name__ == "__main__":
    main(*sys.argv[1:])
