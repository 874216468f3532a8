"""Runs the last release's own Python tests, and the programs of its guides, with today's package and nodes.

The arguments are those of pytest, with paths as in the release. Two kinds of test are left out: those that use private
names, by the rule in public_tests.py, and those that the release's corrected.txt lists.
"""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from public_tests import private_names, remove_private
from released import COMMITS, ROOT, records

PACKAGE = "python/pyro_cluster"


def corrected_tests(release):
    """Return the ids of the tests that expect a wrong result."""
    path = records(release) / "corrected.txt"
    lines = path.read_text().splitlines() if path.exists() else []
    return [line for line in lines if line and not line.startswith("#")]


def extract(release, tree):
    archive = subprocess.check_output(["git", "archive", COMMITS[release]], cwd=ROOT)
    subprocess.run(["tar", "-x", "-C", tree], input=archive, check=True)


def install_todays_product(tree):
    shutil.rmtree(tree / PACKAGE)
    shutil.copytree(ROOT / PACKAGE, tree / PACKAGE)
    (tree / "bin").symlink_to(ROOT / "bin")


def main():
    release = list(COMMITS)[-1]
    corrected = corrected_tests(release)
    with tempfile.TemporaryDirectory() as directory:
        tree = Path(directory)
        extract(release, tree)
        private = remove_private(tree / "python/tests", private_names(tree / PACKAGE))
        install_todays_product(tree)

        print(f"Left out of the tests of {release}: {len(private)} use private names,", end=" ")
        print(f"and {len(corrected)} expect a wrong result.", flush=True)
        deselected = [f"--deselect={test}" for test in corrected]
        # Releases up to 0.9 set faulthandler_timeout, which can crash a busy test.
        options = ["-q", "-rfEs", "-o", "faulthandler_timeout=0"]
        return subprocess.call([sys.executable, "-m", "pytest", *options, *deselected, *sys.argv[1:]], cwd=tree)


if __name__ == "__main__":
    sys.exit(main())
