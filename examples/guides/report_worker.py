"""Builds reports. At SIGTERM or Ctrl-C, it finishes the running job and exits."""

import logging
import time

import pyro_cluster as pc

log = logging.getLogger("worker")


def build(job: pc.Event) -> None:
    log.info("%s: attempt %d begins", job.id, job.attempt)
    if job.data["customer"] == "nobody":
        raise LookupError("there is no such customer")
    time.sleep(job.data["seconds"])  # stands for the real work
    log.info("%s: done", job.id)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.work("reports", build, durable="builders", max_attempts=3)
    log.info("stopped")
