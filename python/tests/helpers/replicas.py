"""Serves replicated objects, and does to their cluster what an operator would."""

import contextlib
import json
import subprocess
import time

import Pyro5.api
import pyro_cluster as pc
from pyro_cluster._settings import _config

BOUND = 60


def serve(cluster, name, obj, **options):
    server = pc.Server(name, obj, replicated=True, cluster=cluster, drain_timeout=0, **options)
    server.start()
    assert server.ready.wait(BOUND)
    return contextlib.closing(server)


def status(nodes, name):
    return json.loads(nodes.run("replicate", "status", name, "--output", "json"))


def restore(nodes, backup):
    """Replace a cluster of one node by its backup."""
    directory = nodes._dir / "0"
    nodes.kill(0)
    directory.rename(nodes._dir / f"lost-{time.monotonic_ns()}")
    program = _config.find_program()
    subprocess.run([program, "restore", backup, "--data-dir", directory], check=True, capture_output=True)
    nodes.start(0)


def save_without_states(nodes, path):
    """Save a backup as "backup save --no-events" did before release 0.6."""
    with Pyro5.api.Proxy(f"PYRO:Pyro.Cluster@{nodes.address}") as admin:
        admin._pyroSerializer = "marshal"
        path.write_bytes(b"".join(admin.backup(False)))
