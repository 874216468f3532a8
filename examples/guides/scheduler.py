"""Publishes one job in each period. Start it twice: python scheduler.py SECONDS

A period is skipped if no scheduler reaches the cluster during all of it. The cluster remembers only the latest ids, so
on a busy cluster a restarted scheduler can publish a job twice. Key the job's effect by job.data["start"].
"""

import logging
import sys
import time

import pyro_cluster as pc

log = logging.getLogger("scheduler")
period = int(sys.argv[1])

with pc.connect() as cluster:
    cluster.create_topic("cleanups", retention=7 * 86400)
    while True:
        start = int(time.time()) // period * period
        try:
            cluster.publish("cleanups", {"start": start}, id=f"cleanup-{start}")
        except pc.CommunicationError as error:
            log.warning("trying again: %s", error)
            time.sleep(1)
        else:
            time.sleep(max(start + period - time.time(), 0))
