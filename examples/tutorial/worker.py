"""Ships the shop's orders. Start as many workers as you like: each order goes to one of them."""

import time

import pyro_cluster as pc


def ship(job: pc.Event) -> None:
    order = job.data
    print(f"packing order {order['number']}, attempt {job.attempt}", flush=True)
    if order["customer"] == "dan" and job.attempt == 1:  # a failure, so that you can watch a retry
        raise OSError("the label printer is jammed")
    time.sleep(3)
    print(f"shipped order {order['number']} to {order['customer']}", flush=True)


if __name__ == "__main__":
    pc.work("orders", ship, durable="shipping", max_attempts=5)
    print("worker stopped")
