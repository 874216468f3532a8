"""A program with pc.work, for test_work.py: python work_program.py plain|async TOPIC DIRECTORY OPTIONS

The data of a job says what it does. One that waits ends when the directory has a file with the name of its id.
"""

import asyncio
import dataclasses
import json
import logging
import signal
import sys
import time
from pathlib import Path

import pyro_cluster as pc

kind, topic, directory, options = sys.argv[1], sys.argv[2], Path(sys.argv[3]), json.loads(sys.argv[4])


@dataclasses.dataclass
class Order:
    action: str


def begin(job):
    """Do all that needs no waiting."""
    sys.stdout.write(f"began {job.id} {job.attempt}\n")
    if job.data.action == "fail":
        raise LookupError("there is no such customer")
    if job.data.action == "exit" and job.attempt == 1:
        sys.exit(3)


def must_wait(job):
    return job.data.action == "wait" and not (directory / job.id).exists()


def plain(job):
    begin(job)
    while must_wait(job):
        time.sleep(0.02)
    sys.stdout.write(f"ended {job.id}\n")


async def asynchronous(job):
    begin(job)
    while must_wait(job):
        await asyncio.sleep(0.02)
    sys.stdout.write(f"ended {job.id}\n")


signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell ignores it for what runs in the background
logging.basicConfig(level=logging.INFO, stream=sys.stdout, format="%(message)s")
function = {"plain": plain, "async": asynchronous, "lambda": lambda job: asynchronous(job)}[kind]
pc.work(topic, function, durable="workers", type=Order, **options)
print("returned")
