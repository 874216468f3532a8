"""Installs the package into a new venv, and runs the README's Python quick start while it kills two of the banks.

It uses only the standard library, and neither make nor a shell, since Windows has none of them.
"""

import argparse
import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
DEPOSITS = 20
TIMEOUT = 90  # seconds for each thing that the script waits for


class Terminal:
    """Runs a program in the directory of its log. Closing it kills the program, and prints the log."""

    def __init__(self, log: Path, *command: str | Path) -> None:
        self.log = log
        with log.open("wb") as file:
            self.process = subprocess.Popen(command, cwd=log.parent, stdout=file, stderr=subprocess.STDOUT)

    def output(self) -> str:
        return self.log.read_text("ascii", errors="backslashreplace")

    def wait_for(self, pattern: str) -> None:
        deadline = time.monotonic() + TIMEOUT
        while True:
            # This is asked first, because a program may print the text just before it ends.
            has_ended = self.process.poll() is not None
            if re.search(pattern, self.output()):
                return
            if has_ended or time.monotonic() > deadline:
                sys.exit(f"quick start: {self.log.stem} did not print {pattern!r}")
            time.sleep(0.05)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        print(f"== {self.log.stem}\n{self.output()}", flush=True)


def install(package: str, venv: Path) -> Path:
    """Install the package into a new venv, and return the directory of its programs."""
    subprocess.run([sys.executable, "-m", "venv", venv], check=True)
    scripts = venv / ("Scripts" if os.name == "nt" else "bin")
    subprocess.run([scripts / "pip", "install", "--quiet", "--disable-pip-version-check", package], check=True)
    return scripts


def write_examples(directory: Path) -> None:
    readme = (ROOT / "README.md").read_text("utf-8")
    for name, code in re.findall(r"<!-- examples/python/(\S+) -->\n```python\n(.*?)```", readme, re.DOTALL):
        (directory / name).write_text(code, "utf-8")


def run_examples(scripts: Path, directory: Path, port: int) -> None:
    with contextlib.ExitStack() as stack:

        def start(name: str, program: str, *args: str) -> Terminal:
            terminal = Terminal(directory / f"{name}.log", scripts / program, *args)
            stack.callback(terminal.close)
            return terminal

        # A killed program could not remove a temporary data directory of its own.
        dev = start("dev", "pyro-cluster", "dev", "--data-dir=data", f"--port={port}")
        dev.wait_for("ready after")
        # The banks start in turn, so that the first one, which is killed first, is the primary.
        banks = []
        for number in range(3):
            bank = start(f"bank{number}", "python", "bank.py")
            bank.wait_for(r"\bready\b")
            banks.append(bank)

        client = start("client", "python", "-u", "client.py", str(DEPOSITS))
        client.wait_for("balance: 10\n")
        banks[0].process.kill()
        client.wait_for("balance: 50\n")
        banks[1].process.kill()
        if client.process.wait(TIMEOUT) != 0:
            sys.exit("quick start: the client failed")
        balances = re.findall(r"(?m)^balance: (.*)$", client.output())
        if balances != [str(10 * count) for count in range(1, DEPOSITS + 1)]:
            sys.exit("quick start: a deposit was lost, or counted twice")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", nargs="?", default=str(ROOT), help="what pip installs (default: this checkout)")
    parser.add_argument("--directory", help="an empty directory to work in, which is kept (default: a temporary one)")
    parser.add_argument("--port", type=int, default=9090, help="of the first node (default: 9090, as in the README)")
    args = parser.parse_args()

    # The caller's settings could lead to another cluster, or to another copy of the package.
    for name in list(os.environ):
        if name.startswith(("PCLUSTER_", "PYRO_", "PYTHONPATH")):
            del os.environ[name]
    os.environ["PCLUSTER_NS"] = f"localhost:{args.port}"

    # Windows may keep the files of a killed process open for a moment.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary:
        directory = Path(args.directory or temporary).resolve()
        scripts = install(args.package, directory / "venv")
        write_examples(directory)
        run_examples(scripts, directory, args.port)
    print(f"The quick start works: each of {DEPOSITS} deposits counted once.")


if __name__ == "__main__":
    main()
