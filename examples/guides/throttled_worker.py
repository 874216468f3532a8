"""Begins at most two jobs a second, however many workers run.

This suits a few jobs per second, because taking the lock adds to each pause. If a worker crashes while it holds the
lock or waits for it, the others pause for up to the TTL. Leave a margin below a strict quota, since a worker that
stalls after its turn begins its job closer to the next one.
"""

import contextlib
import time

import pyro_cluster as pc

JOBS_PER_SECOND = 2

cluster = pc.connect(lazy=True)


def send(job: pc.Event) -> None:
    with contextlib.suppress(pc.LockLost), cluster.lock("mails-rate", ttl=5):  # a loss need not cost an attempt
        time.sleep(1 / JOBS_PER_SECOND)
    print(f"sending to {job.data}", flush=True)  # stands for the real work


if __name__ == "__main__":
    pc.work("mails", send, durable="senders", concurrency=4)
