"""Makes a commit a release, so that the tests hold all later versions to what it stored.

    make pin-release RELEASE=0.7 COMMIT=HEAD

It adds the release to releases.txt, records what it stores, empties the lists of intended breaks, dates it in the
changelog, and begins the next version.
If a step fails, mend the cause and run it again.
"""

import itertools
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
RELEASES = ROOT / "releases.txt"
CHANGELOG = ROOT / "CHANGELOG.md"
BREAKS = [ROOT / "internal/e2e/api/breaks", ROOT / "python/tests/releases/breaks"]
REPORTS = ROOT / "internal/loadtest/report/testdata/releases"
# TestOneVersion in internal/repocheck checks that these agree.
FILES_WITH_VERSION = ["internal/base/protocol/versions/product.go", "python/pyro_cluster/__init__.py", "Containerfile"]
# The reports of all releases are compared with each other, so they need the same load.
LOAD_TEST = "loadtest run --spawn nodes=1,replicas=1 --rate 250 --duration 2s --warmup 500ms --interval 250ms --seed 1"


@dataclass(frozen=True)
class Release:
    version: str
    commit: str
    date: str
    log_format: str


def output(*command: str) -> str:
    return subprocess.check_output(command, cwd=ROOT, text=True).strip()


def run(*command: str, cwd: Path = ROOT) -> None:
    print("pin-release:", *command, flush=True)
    subprocess.run(command, cwd=cwd, check=True)


def replace(file: Path, old: str, new: str) -> None:
    text = file.read_text(encoding="utf-8")
    file.write_text(text.replace(old, new, 1), encoding="utf-8")


def unreleased_heading(version: str) -> str:
    return f"## {version} (unreleased)\n"


def development_version(version: str) -> str:
    return f"{version}.0.dev0"


def go_constant(commit: str, package: str, name: str) -> str:
    declaration = output("git", "grep", "-h", f"^const {name} = ", commit, "--", package)
    return declaration.split()[3].strip('"')


def describe(version: str, revision: str) -> Release:
    """Look the release up in git. Exit unless it is the version that is under development."""
    heading = unreleased_heading(version)
    if heading not in CHANGELOG.read_text(encoding="utf-8"):
        sys.exit(f'pin-release: {version} is not the next release: CHANGELOG.md lacks "{heading.strip()}"')
    commit = output("git", "rev-parse", "--verify", "--short=8", f"{revision}^{{commit}}")
    if output("git", "rev-list", "-1", commit, "--not", "HEAD"):
        sys.exit(f"pin-release: {commit} is not in the history of this branch, so a clone would lack it")
    reported = go_constant(commit, "internal/base/protocol/versions", "Product")
    if reported != development_version(version):
        sys.exit(f"pin-release: {commit} has the version {reported}, want {development_version(version)}")
    date = output("git", "log", "-1", "--format=%cs", commit)
    return Release(version, commit, date, go_constant(commit, "fsm", "Format"))


def add_to_list(release: Release) -> None:
    line = f"{release.version:<10} {release.commit:<9} {release.date}  {release.log_format}\n"
    text = RELEASES.read_text()
    if line in text:  # An earlier run has failed at a later step.
        return
    if f"\n{release.version} " in text:
        sys.exit(f"pin-release: releases.txt has another commit for {release.version}: remove its line and its records")
    RELEASES.write_text(text + line)


def record_data(release: Release) -> None:
    # The load test comes first, because it fails on a busy machine.
    built = output("scripts/release.sh", release.version)
    run(f"{built}/pyro-cluster", *LOAD_TEST.split(), "--json", f"{release.commit}.json", cwd=REPORTS)
    run(sys.executable, "internal/e2e/releases/testdata/make.py", release.commit)
    run(sys.executable, "python/tests/releases/record.py", release.version)


def empty_lists_of_breaks() -> None:
    """Keep only the heading of each list, since the checks now start from the new release."""
    for folder in BREAKS:
        for file in folder.glob("*.txt"):
            heading = itertools.takewhile(lambda line: line.startswith("#"), file.read_text().splitlines(keepends=True))
            file.write_text("".join(heading))


def begin_next_version(release: Release) -> None:
    major, minor = release.version.split(".")
    following = f"{major}.{int(minor) + 1}"
    for name in FILES_WITH_VERSION:
        replace(ROOT / name, development_version(release.version), development_version(following))
    headings = f"{unreleased_heading(following)}\n## {release.version} ({release.date})\n"
    replace(CHANGELOG, unreleased_heading(release.version), headings)


def main(version: str, revision: str) -> None:
    release = describe(version, revision)
    add_to_list(release)
    record_data(release)
    empty_lists_of_breaks()
    # This comes last, because a release that has its date in the changelog is never recorded again.
    begin_next_version(release)
    print(f"pin-release: {release.commit} is release {version}. Run .ci/run, and commit the changed and the new files.")


if __name__ == "__main__":
    if len(sys.argv) != 3 or not re.fullmatch(r"\d+\.\d+", sys.argv[1]):
        sys.exit("usage: make pin-release RELEASE=MAJOR.MINOR COMMIT=REVISION")
    try:
        main(sys.argv[1], sys.argv[2])
    except subprocess.CalledProcessError as error:
        sys.exit(f"pin-release: failed: {' '.join(error.cmd)}")
