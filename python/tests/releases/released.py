"""The releases that the Python package is tested with."""

import functools
import json
import os
import subprocess
from pathlib import Path

import pytest
from pyro_cluster.testing import LocalCluster

ROOT = Path(__file__).parents[3]
TODAY = "today"
PACKAGES = ["b8caa184", "6e1f8536", "aae3759f"]  # the releases that have the package
RECORDED = ["6e1f8536", "aae3759f"]  # those whose typed calls and states record.py has recorded


@functools.cache
def _built(commit):
    return Path(subprocess.check_output([ROOT / "scripts/release.sh", commit], text=True).strip())


def program(version):
    return (ROOT / "bin" if version == TODAY else _built(version)) / "pyro-cluster"


def python_path(version):
    return (ROOT if version == TODAY else _built(version)) / "python"


def records(release):
    return Path(__file__).with_name(release)


def recorded_calls(release, encoding):
    """Return the typed calls of a release in one encoding, by their case."""
    calls = map(json.loads, (records(release) / "typed_calls.jsonl").read_text().splitlines())
    return {call["case"]: call for call in calls if call["encoding"] == encoding}


def cluster_of(version):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PCLUSTER_PROGRAM", str(program(version)))
        return LocalCluster(1)


def environment(cluster, version):
    return os.environ | {"PCLUSTER_NS": cluster.address, "PYTHONPATH": str(python_path(version))}
