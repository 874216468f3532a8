"""Keeps the status and the result of each export. Start it three times.

A job that keeps failing, or becomes a dead letter, stays "pending", so a client that polls needs a deadline. The table
grows with each job. Delete a record only when its job can no longer run, because the worker reads it.
"""

import logging
from dataclasses import dataclass

import pyro_cluster as pc


@dataclass
class Export:
    status: str = "pending"  # later "done" or "cancelled"
    result: str | None = None


@pc.typed
class Exports:
    def __init__(self) -> None:
        self.exports: pc.Table[str, Export] = pc.Table()

    def submit(self, name: str, pages: int) -> None:
        if name not in self.exports:  # so that submitting twice makes one job
            self.exports[name] = Export()
            pc.current_call().publish("exports", {"name": name, "pages": pages})

    def finish(self, name: str, result: str) -> None:
        if self.exports[name].status == "pending":
            self.exports[name] = Export("done", result)

    def cancel(self, name: str) -> bool:
        if self.exports[name].status == "pending":
            self.exports[name] = Export("cancelled")
        return self.exports[name].status == "cancelled"

    @pc.read_only
    def get(self, name: str) -> Export:
        return self.exports[name]


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with pc.connect() as cluster:
        cluster.create_topic("exports", retention=7 * 86400)
    pc.serve("exports", Exports(), replicated=True)
