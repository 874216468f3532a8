"""Takes a job from videos.bulk only when videos.urgent has none.

An urgent job does not interrupt a running one, and bulk jobs wait for as long as urgent ones keep coming. To avoid
that, give each topic its own workers.
"""

import logging
import signal
import time

import pyro_cluster as pc

log = logging.getLogger("worker")
signals: list[int] = []
signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))

with pc.connect() as cluster:
    cluster.create_topic("videos.urgent", retention=7 * 86400)
    cluster.create_topic("videos.bulk", retention=7 * 86400)
    with (
        cluster.subscribe("videos.urgent", durable="encoders", max_attempts=10) as urgent,
        cluster.subscribe("videos.bulk", durable="encoders", max_attempts=10) as bulk,
    ):
        while not signals:
            try:
                job = urgent.get(timeout=0)
            except TimeoutError:
                try:
                    job = bulk.get(timeout=1)
                except TimeoutError:
                    continue
            try:
                with job:
                    print("encoding", job.data["name"], flush=True)
                    time.sleep(job.data["seconds"])  # stands for the real work
            except Exception:
                log.exception("attempt %d has failed", job.attempt)
