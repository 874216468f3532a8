"""Builds reports. At SIGTERM or Ctrl-C, it finishes the running job and exits."""

import logging
import signal
import time

import pyro_cluster as pc

logging.basicConfig(level=logging.INFO, format="%(message)s")
log = logging.getLogger("worker")


def build_report(customer: str, seconds: int) -> None:
    if customer == "nobody":
        raise LookupError("there is no such customer")
    time.sleep(seconds)  # stands for the real work


if __name__ == "__main__":
    with pc.connect() as cluster:
        cluster.create_topic("reports", retention=7 * 86400)
        with cluster.subscribe("reports", durable="builders", max_attempts=3) as jobs:
            signal.signal(signal.SIGTERM, lambda *_: jobs.close())
            signal.signal(signal.SIGINT, lambda *_: jobs.close())
            log.info("waiting for jobs")
            for job in jobs:
                try:
                    with job:  # holds the job, and then acknowledges or retries it
                        log.info("%s: attempt %d begins", job.id, job.attempt)
                        build_report(job.data["customer"], job.data["seconds"])
                    log.info("%s: done", job.id)
                except Exception:
                    log.exception("%s: attempt %d has failed", job.id, job.attempt)
    log.info("stopped")
