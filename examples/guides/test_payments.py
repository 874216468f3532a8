"""Kills a server between its commit and its reply: pytest test_payments.py"""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pyro_cluster as pc
from payments import Payments
from pyro_cluster.testing import LocalCluster


def test_a_payment_counts_once_if_its_server_dies(local_cluster: LocalCluster, tmp_path: Path) -> None:
    with server_process(tmp_path), server_process(tmp_path), pc.connect() as cluster:
        payments = cluster.proxy("payments", Payments)
        assert payments.pay("ann", 30)
        assert (tmp_path / "died").exists()
        assert payments.balance("ann") == 70


@contextlib.contextmanager
def server_process(directory: Path) -> Iterator[None]:
    """Run this file as a server. The server stops when the block ends and closes its input."""
    command = [sys.executable, __file__]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
        yield


@contextlib.contextmanager
def die_once(call: pc.Invocation) -> Iterator[None]:
    """Crash the first server that runs a payment."""
    yield  # the method runs here
    if call.method == "pay" and not Path("died").exists():
        Path("died").touch()
        os._exit(1)


if __name__ == "__main__":
    with pc.Server("payments", Payments("payments.db"), interceptors=[die_once]) as server:
        server.ready.wait()
        print("ready", flush=True)
        sys.stdin.read()
