"""Starts Windows programs from a test on Linux. scripts/wine.sh sets the variables that this reads."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
TIMEOUT = 900  # seconds


def path(linux_path: str | Path) -> str:
    """Return an absolute path as Windows programs know it."""
    return f"Z:{linux_path}".replace("/", "\\")


def python(*args: str) -> list[str]:
    """Return the command that runs Python for Windows."""
    return _command("WINDOWS_PYTHON_EXE", *args)


def program(*args: str) -> list[str]:
    """Return the command that runs pyro-cluster.exe."""
    return _command("WINDOWS_PROGRAM", *args)


def _command(variable: str, *args: str) -> list[str]:
    if variable not in os.environ:
        pytest.fail("this test needs Wine: run it with make test-windows")
    return [
        "env",
        "--unset=PCLUSTER_PYTHON",
        f"PCLUSTER_PROGRAM={path(os.environ['WINDOWS_PROGRAM'])}",
        f"PYTHONPATH={path(ROOT / 'python/tests/helpers')};{path(ROOT / 'scripts')}",
        # Compiled tests have the names of their files, which differ between the systems.
        f"PYTHONPYCACHEPREFIX={path(ROOT / '.cache/windows/pycache')}",
        os.environ["WINE"],
        os.environ[variable],
        *args,
    ]


def run(command: list[str], cwd: Path = ROOT) -> str:
    """Return the output of a command, which must succeed. Under Wine, Python needs pipes as all three streams."""
    done = subprocess.run(command, cwd=cwd, input=b"", capture_output=True, timeout=TIMEOUT, check=False)
    output = (done.stdout + done.stderr).decode(errors="replace").replace("\r\n", "\n")
    print(output)
    assert done.returncode == 0
    return output
