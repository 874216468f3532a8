"""The Python programs that run during the procedures. The first argument is the kind.

A client reads lines with an object's name and a text, and prints what the object echoes.
"""

import asyncio
import functools
import os
import sys
from collections.abc import Callable
from pathlib import Path

import Pyro5.api
import pyro_cluster as pc


class Service:
    def echo(self, text: str) -> str:
        return text


def serve(kind: str, name: str, address: str) -> None:
    host, port = address.split(":")
    if kind == "stock":
        daemon = Pyro5.api.Daemon(host, int(port))
        daemon.register(Pyro5.api.expose(Service), name)
        daemon.requestLoop()
    else:
        pc.serve(name, Service(), host=host, port=int(port), replicated=kind == "replicated")


def answer(call: Callable[[str, str], str]) -> None:
    call = functools.cache(call)  # The test repeats a line until it sees the answer, which must not cause a backlog.
    for line in sys.stdin:
        try:
            print(call(*line.split()))
        except Exception as error:  # noqa: BLE001 - the test reports it
            print(repr(error))


def call_through_node(name: str, text: str) -> str:
    node = os.environ["PCLUSTER_NS"].split(",")[0]
    with Pyro5.api.Proxy(f"PYRO:{name}@{node}") as proxy:
        proxy._pyroTimeout = 10  # By default it would wait for ever on a connection that has lost its other end.
        if file := os.environ.get("PCLUSTER_SECRET_FILE"):
            proxy._pyroHandshake = Path(file).read_text().strip()
        return proxy.echo(text)


async def answer_with_asyncio() -> None:
    loop = asyncio.get_running_loop()
    async with await pc.aio.connect() as cluster:
        proxy = functools.cache(cluster.proxy)

        async def call(name: str, text: str) -> str:
            return await proxy(name).echo(text)

        await asyncio.to_thread(answer, lambda *args: asyncio.run_coroutine_threadsafe(call(*args), loop).result())


if __name__ == "__main__":
    match sys.argv[1]:
        case "worker":
            pc.work("jobs", lambda job: print(job.data), durable="workers")
        case "blocking-client":
            proxy = functools.cache(pc.connect().proxy)
            answer(lambda name, text: proxy(name).echo(text))
        case "asyncio-client":
            asyncio.run(answer_with_asyncio())
        case "stock-client":
            answer(call_through_node)
        case _:
            serve(*sys.argv[1:])
