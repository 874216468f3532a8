"""The releases that the Python package is tested with, each named by its version."""

import functools
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from pyro_cluster.testing import LocalCluster

ROOT = Path(__file__).parents[3]
HELPERS = ROOT / "python" / "tests" / "helpers"
BOUND = 120
TODAY = "today"


def _read_commits():
    lines = (ROOT / "releases.txt").read_text().splitlines()
    rows = [line.split() for line in lines if line.strip() and not line.startswith("#")]
    return {version: commit for version, commit, *_ in rows}


def _since(first):
    versions = list(COMMITS)
    return versions[versions.index(first) :]


COMMITS = _read_commits()
PACKAGES = _since("0.3")  # the releases that have the package
RECORDED = _since("0.4")  # those whose typed calls and states record.py has recorded
LAST = PACKAGES[-1]


def case(release, *more):
    """Return the parameters of a test of old data. Those of the last release also run in the gate."""
    return pytest.param(release, *more, marks=[pytest.mark.releases] if release == LAST else [])


def wrong_breaks(name, found):
    """Return a message for each difference between the breaks that a check has found and those in its list."""
    path = Path(__file__).with_name("breaks") / name
    intended = {line for line in path.read_text().splitlines() if line and not line.startswith("#")}
    where = path.relative_to(ROOT)
    advice = f"if this break is intended, add it to {where}, and its upgrade step to the changelog"
    unlisted = [f"{advice}:\n{line}" for line in sorted(set(found) - intended)]
    stale = [f"this is no longer a break, so remove it from {where}:\n{line}" for line in sorted(intended - set(found))]
    return unlisted + stale


@functools.cache
def _built(release):
    return Path(subprocess.check_output([ROOT / "scripts/release.sh", release], text=True).strip())


def program(version):
    return (ROOT / "bin" if version == TODAY else _built(version)) / "pyro-cluster"


def python_path(version):
    return (ROOT if version == TODAY else _built(version)) / "python"


def records(release):
    return Path(__file__).with_name(COMMITS[release])


def recorded_calls(release, encoding):
    """Return the typed calls of a release in one encoding, by their case."""
    calls = map(json.loads, (records(release) / "typed_calls.jsonl").read_text().splitlines())
    # This dict has an unknown field and lacks a known one, which is refused as a rename since 0.11.
    calls = (call for call in calls if call["case"] != "dict_as_dataclass")
    return {call["case"]: call for call in calls if call["encoding"] == encoding}


def cluster_of(version):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PCLUSTER_PROGRAM", str(program(version)))
        return LocalCluster(1)


def with_package(version):
    """Return the environment of a program that imports the package of a version, and today's helpers."""
    return os.environ | {"PYTHONPATH": os.pathsep.join([str(python_path(version)), str(HELPERS)])}


def environment(cluster, version):
    return with_package(version) | {"PCLUSTER_NS": cluster.address}


def run_in(version, nodes, source):
    """Run statements as a client with the package of a version. They find its connection in ``cluster``."""
    connect = f"import pyro_cluster\ncluster = pyro_cluster.connect(timeout={BOUND})\n"
    subprocess.run([sys.executable, "-c", connect + source], env=environment(nodes, version), check=True)
