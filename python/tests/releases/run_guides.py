"""Runs the tests of the last release's guides and tutorial with today's package and nodes.

breaks/guides.txt lists the tests that are meant to fail. Arguments go to pytest, as in ``-k jobs``. With arguments, the
list is ignored.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from released import COMMITS, LAST, ROOT, wrong_breaks

PACKAGE = "python/pyro_cluster"


class Failures:
    """A pytest plugin that collects the ids of failed tests, and of files that cannot be imported."""

    def __init__(self) -> None:
        self.ids: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.failed:
            self.ids.add(report.nodeid)

    pytest_collectreport = pytest_runtest_logreport


def extract_with_todays_product(tree: Path) -> None:
    archive = subprocess.check_output(["git", "archive", COMMITS[LAST]], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)
    shutil.rmtree(tree / PACKAGE)
    shutil.copytree(ROOT / PACKAGE, tree / PACKAGE)
    (tree / "bin").symlink_to(ROOT / "bin")


def main(args: list[str]) -> int:
    failures = Failures()
    with tempfile.TemporaryDirectory() as directory:
        extract_with_todays_product(Path(directory))
        os.chdir(directory)
        options = ["-q", "-n", "2", "--continue-on-collection-errors"]
        status = pytest.main([*options, "python/tests/guides", *args], plugins=[failures])
        os.chdir(ROOT)
    if args or status not in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED):
        return status
    messages = wrong_breaks("guides.txt", failures.ids)
    print("\n".join(messages) or f"The guides of {LAST} work, apart from {len(failures.ids)} intended breaks.")
    return 1 if messages else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
