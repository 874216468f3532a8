"""Runs the jobs of exports.py, and drops those that are cancelled or done.

Cancelling a job does not interrupt the step that is running, and does not undo earlier steps.
"""

import time

import pyro_cluster as pc
from exports import Exports

cluster = pc.connect(lazy=True)
exports = cluster.proxy("exports", Exports)


def export(job: pc.Event) -> None:
    name = job.data["name"]
    for page in range(job.data["pages"]):
        if exports.get(name).status != "pending":
            print(f"{name}: dropped", flush=True)
            return
        print(f"{name}: page {page + 1}", flush=True)
        time.sleep(1)  # stands for the real work
    exports.finish(name, f"{name}.pdf")


if __name__ == "__main__":
    pc.work("exports", export, durable="exporters")
