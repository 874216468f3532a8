"""The README and the tutorial under the conditions of a Mac.

These tests need the network of scripts/like_macos.py. So pytest collects this file only if it is named, as
"make test-macos" does.
"""

import os
import resource
import runpy
import socket
import sys
from pathlib import Path

import pytest
import readme_load
from test_tutorial import ROOT, follow_tutorial

STOCK_LOOKUPS = """
import Pyro5.api
from pyro_cluster import load

@load.task
def idle(rng):
    pass

@load.around
def a_node_is_found():
    yield
    with Pyro5.api.locate_ns() as ns:
        ns.ping()
"""


@pytest.fixture(autouse=True)
def programs(tmp_path_factory, monkeypatch):
    """Check the conditions, and put a directory on the PATH that stands for that of a venv."""
    assert resource.getrlimit(resource.RLIMIT_NOFILE)[0] == 256
    with pytest.raises(OSError):
        socket.create_server(("127.0.0.2", 0))

    directory = tmp_path_factory.mktemp("bin")
    (directory / "pyro-cluster").symlink_to(os.environ["PCLUSTER_PROGRAM"])
    # Behind a link, Python would not find its venv.
    (directory / "python").write_text(f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    (directory / "python").chmod(0o700)
    monkeypatch.setenv("PATH", f"{directory}:{Path(sys.executable).parent}", prepend=":")
    return directory


def test_the_quick_start(programs, tmp_path):
    quick_start = runpy.run_path(str(ROOT / "scripts/quick_start.py"))
    quick_start["write_examples"](tmp_path)
    quick_start["run_examples"](programs, tmp_path, 9090)


def test_the_load_test(tmp_path):
    readme_load.run(["pyro-cluster", *readme_load.arguments()], tmp_path)


def test_network_faults(tmp_path):
    command = "pyro-cluster loadtest run --spawn nodes=3,replicas=2,python=1 --contract idempotent --duration 12s"
    faults = "--fault partition:leader@1s+2s --fault half-open:node2@5s+1s --fault reset:replica@8s"
    readme_load.run(command.split() + faults.split(), tmp_path)


def test_stock_pyro_finds_a_node_while_the_first_is_down(tmp_path):
    (tmp_path / "lookups.py").write_text(STOCK_LOOKUPS)
    command = "pyro-cluster loadtest run lookups.py --spawn nodes=3 --duration 8s --fault kill:node1@1s"
    readme_load.run(command.split(), tmp_path)


def test_the_tutorial(local_cluster, tmp_path):
    follow_tutorial(tmp_path, os.environ["PATH"])
