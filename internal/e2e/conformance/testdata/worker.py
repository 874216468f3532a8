"""The Python workers of the conformance suite.

Each notes in the journal which jobs it starts. A job whose name begins with "long" lasts until the gate exists.
SIGTERM closes the subscription in the handler, SIGHUP does so from another thread, and SIGINT cancels the loop. The
worker then prints "stopping".
"""

import argparse
import asyncio
import contextlib
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyro_cluster as pc

parser = argparse.ArgumentParser()
for option in "kind", "topic", "name", "dir", "ack-wait":
    parser.add_argument(f"--{option}", required=True)
args = parser.parse_args()
TIMEOUT = 40


def say(line):
    os.write(1, f"{line}\n".encode())  # unbuffered, since signal handlers call it


def start(job):
    with Path(args.dir, "journal").open("a") as journal:
        print(job.data, args.name, file=journal)


def is_running(job):
    return job.data.startswith("long") and not Path(args.dir, "gate").exists()


def subscribe(cluster):
    return cluster.subscribe(args.topic, durable="workers", ack_wait=int(args.ack_wait))


def on_sighup(action):
    signal.signal(signal.SIGHUP, lambda *_: threading.Thread(target=action).start())


def run(job):
    start(job)
    while is_running(job):
        time.sleep(0.05)


def hold(job):
    with job:
        run(job)


def blocking():
    def close(*_):
        jobs.close()
        say("stopping")

    with pc.connect(timeout=TIMEOUT) as cluster, ThreadPoolExecutor(4) as pool:
        running = []
        with contextlib.suppress(KeyboardInterrupt), subscribe(cluster) as jobs:
            signal.signal(signal.SIGTERM, close)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            on_sighup(close)
            say("ready")
            for job in jobs:
                if args.kind == "threads":
                    running.append(pool.submit(hold, job))
                elif args.kind == "blocking":
                    hold(job)
                else:
                    run(job)
                    job.ack()
        say("stopping")
        for future in running:
            future.result()


async def hold_async(job):
    async with job:
        start(job)
        while is_running(job):
            await asyncio.sleep(0.05)


async def asynchronous():
    running = []

    async def close():
        await jobs.close()
        say("stopping")

    async def iterate():
        async with jobs:
            say("ready")
            async for job in jobs:
                if args.kind == "tasks":
                    running.append(asyncio.create_task(hold_async(job)))
                else:
                    await hold_async(job)

    loop = asyncio.get_running_loop()
    async with await pc.aio.connect(timeout=TIMEOUT) as cluster:
        jobs = subscribe(cluster)
        iterating = asyncio.create_task(iterate())
        loop.add_signal_handler(signal.SIGTERM, lambda: asyncio.create_task(close()))
        loop.add_signal_handler(signal.SIGINT, iterating.cancel)
        on_sighup(lambda: asyncio.run_coroutine_threadsafe(close(), loop))
        with contextlib.suppress(asyncio.CancelledError):
            await iterating
        say("stopping")
        await asyncio.gather(*running)


if args.kind in ("asyncio", "tasks"):
    asyncio.run(asynchronous())
else:
    blocking()
