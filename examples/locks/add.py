"""Adds to a number in a file, one program at a time:  python examples/locks/add.py number.txt 100"""

import sys
from pathlib import Path

import pyro_cluster as pc


def add(file: Path, fence: int) -> None:
    """Replace the number by the next one, unless a later holder of the lock has written there."""
    number, highest = map(int, file.read_text().split()) if file.exists() else (0, 0)
    if fence < highest:
        raise RuntimeError(f"fence {fence} has been replaced by {highest}")
    file.write_text(f"{number + 1} {fence}\n")


with pc.connect() as cluster:
    for _ in range(int(sys.argv[2])):
        with cluster.lock("number") as lock:
            add(Path(sys.argv[1]), lock.fence)
