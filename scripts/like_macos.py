"""Runs a command on Linux under the conditions of a Mac: python scripts/like_macos.py make demo

The command runs in a temporary copy of the checkout, which has the Go files that macOS compiles, and whose code
finds no /proc. Its only IPv4 address is 127.0.0.1, and it starts with a limit of 256 open files.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

# Nothing can exist below /dev/null. The comparisons are those with which tests leave themselves out.
REPLACEMENTS = {
    '"/proc/': '"/dev/null/proc/',
    '"/dev/full"': '"/dev/null/full"',
    'runtime.GOOS != "linux"': 'runtime.GOOS != "none"',
    'sys.platform != "linux"': 'sys.platform != "none"',
}

SET_UP = """
ip link set lo up
ip address del 127.0.0.1/8 dev lo
ip address add 127.0.0.1/32 dev lo
ulimit -Sn 256
exec "$@"
"""


def copy_checkout(copy: Path) -> None:
    def generated(directory: str, names: list[str]) -> list[str]:
        return [".git", ".venv", ".cache", ".mypy_cache", "bin"] if Path(directory) == ROOT else ["__pycache__"]

    shutil.copytree(ROOT, copy, symlinks=True, ignore=generated)
    (copy / ".venv").symlink_to(ROOT / ".venv")


def go_files(copy: Path, system: str) -> set[Path]:
    """Return the files that Go compiles for a system. This also downloads the modules that they import."""
    template = "".join(
        "{{range ." + kind + "}}{{$.Dir}}/{{.}}\n{{end}}" for kind in ("GoFiles", "TestGoFiles", "XTestGoFiles")
    )
    command = ["go", "list", "-e", "-test", "-f", template, "./..."]
    listed = subprocess.check_output(command, cwd=copy, env=os.environ | {"GOOS": system}, text=True)
    return {Path(line) for line in listed.splitlines() if line.endswith(".go")}


def use_portable_go(copy: Path) -> None:
    of_linux, of_macos = go_files(copy, "linux"), go_files(copy, "darwin")
    # A package that calls Darwin's own kernel keeps its code for Linux.
    native = {file.parent for file in of_macos if file.stem.endswith("_darwin")}
    for file in of_linux ^ of_macos:
        if file.parent in native:
            continue
        code = re.sub(r"(?m)^//go:build .*\n\n", "", file.read_text("utf-8"), count=1)
        constraint = "//go:build ignore\n\n" if file in of_linux else ""
        file.write_text(constraint + code, "utf-8")


def hide_linux(copy: Path) -> None:
    for file in [*copy.rglob("*.go"), *(copy / "python").rglob("*.py")]:
        code = file.read_bytes()
        for old, new in REPLACEMENTS.items():
            code = code.replace(old.encode(), new.encode())
        file.write_bytes(code)


def main(command: list[str]) -> int:
    if not command:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        copy = Path(temporary).resolve() / "checkout"
        copy_checkout(copy)
        use_portable_go(copy)
        hide_linux(copy)
        isolated = ["unshare", "--map-root-user", "--net", "sh", "-ec", SET_UP, "sh", *command]
        return subprocess.call(isolated, cwd=copy, env=os.environ | {"PYTHONPATH": str(copy / "python")})


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
