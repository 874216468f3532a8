"""Runs a function that holds the GIL in other processes: python pooled.py

Each process needs its own copy of a model, so this does not suit a GPU. If a process dies, all calls in the pool raise.
So under systemd, set KillMode=mixed, which sends SIGTERM only to the server.
"""

import logging
import math
import multiprocessing
import os
import signal
import threading
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool

import pyro_cluster as pc

PROCESSES = 2


def bits_of_factorial(number: int) -> int:
    return math.factorial(number).bit_length()  # holds the GIL until it has finished


def exit_with_server() -> None:
    """Let a process of the pool finish its work after Ctrl-C, but not outlive a server that was killed."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)

    def wait_and_exit() -> None:
        if server := multiprocessing.parent_process():
            server.join()
            os._exit(1)

    threading.Thread(target=wait_and_exit, daemon=True).start()


def new_pool() -> ProcessPoolExecutor:
    return ProcessPoolExecutor(PROCESSES, multiprocessing.get_context("spawn"), exit_with_server)


class Solver:
    def __init__(self) -> None:
        self._pool, self._lock = new_pool(), threading.Lock()

    @pc.read_only
    def solve(self, number: int) -> int:
        pool = self._pool
        try:
            return pool.submit(bits_of_factorial, number).result()
        except BrokenProcessPool:  # A process has died, and the pool would refuse all further work.
            with self._lock:
                if self._pool is pool:
                    self._pool = new_pool()
            raise


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("solver", Solver(), max_concurrency_of={"solve": PROCESSES})
