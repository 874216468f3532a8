"""The releases that the Python package is tested with."""

import functools
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[3]
TODAY = "today"
PACKAGES = ["b8caa184"]  # the releases that have the package


@functools.cache
def _built(commit):
    return Path(subprocess.check_output([ROOT / "scripts/release.sh", commit], text=True).strip())


def program(version):
    return (ROOT / "bin" if version == TODAY else _built(version)) / "pyro-cluster"


def python_path(version):
    return (ROOT if version == TODAY else _built(version)) / "python"
