"""Runs the README's load test on a machine of any speed."""

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[3]
TIMEOUT = 900  # seconds

# These flags replace the README's, so that no condition is about speed.
PATIENT = ["--rate", "20", "--timeout", "60s", "--slo", "errors=0", "--json", "report.json"]
TOO_SLOW = re.compile("loadtest run: the (offered rate was not sustained|generator could not offer)")


def arguments() -> list[str]:
    """Return the arguments that the README gives to the program, without its SLO."""
    readme = (ROOT / "README.md").read_text("utf-8").replace("\\\n", "")
    command = re.findall(r"(?m)^ +pyro-cluster (loadtest run .*)", readme)[0]
    return shlex.split(re.sub(r"--slo '.*?'", "", command))


def run(command: list[str], directory: Path) -> dict[str, Any]:
    """Run a load test beside the README's programs, and return its report. It may fail only for being slow."""
    shutil.copytree(ROOT / "examples/python", directory, dirs_exist_ok=True)
    done = subprocess.run(
        command + PATIENT, cwd=directory, input=b"", capture_output=True, timeout=TIMEOUT, check=False
    )
    output = (done.stdout + done.stderr).decode(errors="replace")
    print(output)
    assert done.returncode == 0 or TOO_SLOW.search(output)

    report: dict[str, Any] = json.loads((directory / "report.json").read_text("utf-8"))
    checks = report["slo"] + report.get("script", {}).get("checks", [])
    assert all(check["ok"] for check in checks), checks
    assert len(report["faults"]) == command.count("--fault"), report["faults"]
    assert all(len(fault["targets"]) == 1 for fault in report["faults"]), report["faults"]
    return report
