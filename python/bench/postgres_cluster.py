"""A PostgreSQL primary with two standbys, which syncs each commit on two of the three disks, as a cluster of ours does."""

import contextlib
import os
import pwd
import secrets
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg

_START_TIMEOUT = 60.0


@contextlib.contextmanager
def replicated_postgres(programs: Path) -> Iterator[str]:
    """Run the servers on loopback, with the programs of that directory, and yield the primary's URL."""
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="postgres-")))
        options = _unprivileged(directory)

        def run(program: str, *args: str) -> None:
            subprocess.run([programs / program, *args], check=True, stdout=subprocess.DEVNULL, **options)

        password = secrets.token_hex()
        (directory / "password").write_text(password)
        run("initdb", "--username=postgres", "--auth=password", "--pwfile=password", "-N", "--no-locale", "primary")
        address = stack.enter_context(_server(programs, "primary", options))
        url = f"postgresql://postgres:{password}@{address}"
        for standby in "standby1", "standby2":
            run("pg_basebackup", "--dbname", url, "-N", "--write-recovery-conf", "--checkpoint=fast", "-D", standby)
            stack.enter_context(_server(programs, standby, options))
        os.sync()  # With -N, the programs have left their files unsynced.
        yield url


def _unprivileged(directory: Path) -> dict[str, Any]:
    """Return the options of a process that works in the directory. PostgreSQL refuses to run as root."""
    if os.geteuid() != 0:
        return {"cwd": directory}
    nobody = pwd.getpwnam("nobody")
    os.chown(directory, nobody.pw_uid, nobody.pw_gid)
    return {"cwd": directory, "user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


@contextlib.contextmanager
def _server(programs: Path, data: str, options: dict[str, Any]) -> Iterator[str]:
    """Run one server, and yield its address."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        host, port = free.getsockname()
    flags = ["-D", data, "-h", host, "-p", str(port), "-k", "", "-c", "synchronous_standby_names=ANY 1 (*)"]
    log_path = options["cwd"] / f"{data}.log"
    with log_path.open("w") as log, subprocess.Popen([programs / "postgres", *flags], stderr=log, **options) as server:
        try:
            deadline = time.monotonic() + _START_TIMEOUT
            while psycopg.pq.PGconn.ping(f"host={host} port={port}".encode()) != psycopg.pq.Ping.OK:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"PostgreSQL has not started:\n{log_path.read_text()}")
                time.sleep(0.05)
            yield f"{host}:{port}"
        finally:
            server.send_signal(signal.SIGQUIT)
