"""Writes a report, on one machine at a time. Start it twice: python nightly_report.py"""

import time

import pyro_cluster as pc

with pc.connect() as cluster:
    print("waiting for the lock", flush=True)
    with cluster.lock("nightly-report", ttl=5) as lock:
        print("got the lock with fencing token", lock.fence, flush=True)
        for page in 1, 2, 3:
            time.sleep(1)  # stands for the real work
            if not lock.held:
                break  # the end of the block raises pc.LockLost
            print("wrote page", page, flush=True)
