"""Exits after some jobs, so that its process manager starts a fresh one: python retiring_worker.py JOBS

sys.exit in a job would only fail that attempt. The exit code is 0, so systemd needs Restart=always. If a deployment
also sends SIGTERM during the last job, that job runs again. This does not work on Windows.
"""

import itertools
import os
import signal
import sys
import time

import pyro_cluster as pc

limit = int(sys.argv[1])
begun = itertools.count(1)


def resize(job: pc.Event) -> None:
    if next(begun) == limit:
        os.kill(os.getpid(), signal.SIGTERM)  # this job still finishes
    time.sleep(1)  # stands for the real work
    print("resized", job.data, flush=True)


if __name__ == "__main__":
    pc.work("photos", resize, durable="resizers")
