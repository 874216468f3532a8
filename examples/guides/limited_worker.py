"""Builds each report in a child process, which is killed if it takes more than 5 seconds.

The timeout kills only the child itself, so do not start it through a shell.
"""

import logging
import subprocess

import pyro_cluster as pc


def build(job: pc.Event) -> None:
    command = ["sleep", str(job.data["seconds"])]  # stands for the real work
    subprocess.run(command, check=True, timeout=5, start_new_session=True)  # Ctrl-C spares the child


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.work("reports", build, durable="builders", max_attempts=3)
