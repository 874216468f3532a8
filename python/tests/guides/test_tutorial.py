"""Types the tutorial's commands into a shell, and compares what they print with what its page shows."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

pytestmark = pytest.mark.faults

ROOT = Path(__file__).parents[3]
TIMEOUT = 180  # for what takes up to half a minute on an idle machine
SHELL_NOISE = re.compile(r"command \d+ has ended with \d+\n|bash: line \d+: +\d+ Killed.*\n")

# A reader types this command seconds after the nodes have started, so the test repeats it until they have caught up.
STATUS = "pyro-cluster cluster status"

# The load test exits with 1 if the machine stalls, since the shop then does not keep up with the rate.  That is the right
# verdict, and no fault of the page as long as the lines that it shows are there: no error, and a check that holds.
TOO_SLOW = re.compile(
    r"^pyro-cluster: loadtest run: the (offered rate was not sustained|generator could not offer)", re.MULTILINE
)


def steps(page):
    """Yield each command of a page's console blocks, with the lines that the page shows for it."""
    for block in re.findall(r"^```console\n(.*?)^```", page, re.DOTALL | re.MULTILINE):
        for step in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
            command, *shown = step.replace("\\\n", "").splitlines()
            yield command, shown


def matches(shown, line):
    """Report whether a line is the one shown, except for ports, widths of columns, and what "…" leaves out."""
    pattern = re.escape(" ".join(shown.split()))
    pattern = re.sub(r":\d{5}", r":\\d+", pattern).replace("…", ".*")
    return re.fullmatch(pattern, " ".join(line.split())) is not None


def shows(shown, output):
    """Report whether the output has the lines shown.  It may have others only where the page leaves something out."""
    lines = [line for line in output.splitlines() if line.strip()]
    for wanted in shown:
        found = [line for line in lines if matches(wanted, line)]
        if wanted != "…" and not found:
            return False
        if wanted != "…":
            lines.remove(found[0])  # the order is free, since members are listed by their random ports
    return not lines or any("…" in wanted for wanted in shown)


class Terminal:
    def __init__(self, directory, env):
        self._log = directory / "terminal.log"
        self._read = 0
        self._commands = 0
        with self._log.open("wb") as log:
            self._shell = subprocess.Popen(
                ["bash"], cwd=directory, env=env, stdin=subprocess.PIPE, stdout=log, stderr=log, start_new_session=True
            )

    def type(self, command, shown):
        """Run a command, and wait until it and the programs in the background have printed what is shown."""
        self._send(command)
        deadline = time.monotonic() + TIMEOUT
        while True:
            printed = self._log.read_bytes()[self._read :]
            output = printed.decode(errors="replace")
            finished = re.search(rf"command {self._commands} has ended with (\d+)\n", output)
            output = SHELL_NOISE.sub("", output)
            if finished and (not shown or shows(shown, output)):
                break
            has_failed = finished and finished[1] != "0" and command != STATUS
            if has_failed or time.monotonic() > deadline:
                end = f"it has ended with {finished[1]}" if finished else "it is still running"
                pytest.fail("\n".join([f"$ {command}", end, "the page shows:", *shown, "it has printed:", output]))
            time.sleep(0.05)
            if finished and command == STATUS:
                self._read += len(printed)
                time.sleep(0.5)
                self._send(command)
        assert finished[1] == "0" or TOO_SLOW.search(output), f"$ {command}\n{output}"
        # If a step shows nothing, what it has printed is compared with the next step.
        if shown:
            self._read += len(printed)

    def _send(self, command):
        self._commands += 1
        self._shell.stdin.write(f"{command}\necho command {self._commands} has ended with $?\n".encode())
        self._shell.stdin.flush()

    def close(self):
        os.killpg(self._shell.pid, signal.SIGKILL)
        self._shell.communicate()


def follow_tutorial(tmp_path, path):
    """Type all commands in a copy of the tutorial's programs, with the given PATH."""
    directory = shutil.copytree(ROOT / "examples/tutorial", tmp_path / "shop")
    env = os.environ | {
        "PATH": path,
        "PYTEST_PLUGINS": "pyro_cluster._pytest_plugin",  # the package is not installed
        "PYTHONUNBUFFERED": "1",
    }
    tutorial = list(steps((ROOT / "docs/tutorial.md").read_text(encoding="utf-8")))
    assert "loadtest run" in tutorial[-1][0]
    with contextlib.closing(Terminal(directory, env)) as terminal:
        for command, shown in tutorial:
            terminal.type(command, shown)


def test_tutorial(local_cluster, tmp_path):
    programs = [Path(os.environ["PCLUSTER_PROGRAM"]).parent, Path(sys.executable).parent, os.environ["PATH"]]
    follow_tutorial(tmp_path, os.pathsep.join(map(str, programs)))
