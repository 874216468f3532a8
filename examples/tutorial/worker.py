"""Ships the shop's orders. Start as many workers as you like: each order goes to one of them."""

import logging
import signal
import time

import pyro_cluster as pc

log = logging.getLogger("worker")


def ship(job: pc.Event) -> None:
    order = job.data
    print(f"packing order {order['number']}, attempt {job.attempt}", flush=True)
    if order["customer"] == "dan" and job.attempt == 1:  # a failure, so that you can watch a retry
        raise OSError("the label printer is jammed")
    time.sleep(3)
    print(f"shipped order {order['number']} to {order['customer']}", flush=True)


if __name__ == "__main__":
    with pc.connect() as cluster, cluster.subscribe("orders", durable="shipping", max_attempts=5) as jobs:
        signal.signal(signal.SIGTERM, lambda *_: jobs.close())
        for job in jobs:
            try:
                with job:
                    ship(job)
            except Exception:
                log.exception("the job has failed")
    print("worker stopped")
