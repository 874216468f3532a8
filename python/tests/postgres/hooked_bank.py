"""The example's server, whose calls can be held at their commit. Usage: hooked_bank.py DIRECTORY

The call that finds the file ``before`` or ``after`` in the directory renames it to ``held-PID``, and waits at that side
of its commit until the file is removed. The file ``lose`` makes a call lose its connection with the commit's reply.
"""

import contextlib
import os
import sys
import time
from pathlib import Path

import bank
import psycopg
import pyro_cluster as pc

directory = Path(sys.argv[1])
held = directory / f"held-{os.getpid()}"
real_commit = psycopg.Connection.commit


def hold(point):
    with contextlib.suppress(FileNotFoundError):
        (directory / point).rename(held)
        while held.exists():
            time.sleep(0.005)


def commit(connection):
    try:
        pc.current_call()
    except RuntimeError:  # the schema, the health check or pruning
        return real_commit(connection)
    hold("before")
    real_commit(connection)
    hold("after")
    with contextlib.suppress(FileNotFoundError):
        (directory / "lose").unlink()
        connection.close()
        raise psycopg.OperationalError("the connection broke before the reply to COMMIT")


psycopg.Connection.commit = commit
bank.main()
