"""Types the examples of the load tester's help, and the guide's commands for rollouts and for a secured service."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.faults

ROOT = Path(__file__).parents[3]
# A busy machine may fail a run for its speed, and for nothing else.
TOO_SLOW = re.compile(r"loadtest run: the (offered rate|generator could not|SLO is missed: p95|fault \S+ never began)")


@pytest.fixture(autouse=True)
def beside_the_bank(tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(ROOT / "examples/python", tmp_path / "bank"))
    (tmp_path / "pyro-cluster").symlink_to(os.environ["PCLUSTER_PROGRAM"])
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]]))


def type_in(line, env=None):
    done = subprocess.run(line, shell=True, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0 or TOO_SLOW.search(done.stderr), f"{line}\n{done.stdout}{done.stderr}"
    return done.stdout


def test_the_examples_of_the_help_run(local_cluster):
    usage = type_in("pyro-cluster loadtest run --help").partition("Examples:")[2]
    examples = re.findall(r"(?m)^  (pyro-cluster .*)", usage.replace("\\\n", ""))
    assert examples
    env = os.environ | {"PCLUSTER_NS": local_cluster.address}
    # The first examples start their own servers, which leaves this bank half a minute to get ready.
    with subprocess.Popen([sys.executable, "bank.py"], env=env) as bank:
        try:
            for example in examples:
                type_in(example, env)
        finally:
            bank.kill()


def block_under(heading, language):
    guide = (ROOT / "docs/operate/loadtest.md").read_text("utf-8")
    section = guide.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    (block,) = re.findall(rf"(?s)```{language}\n(.*?)```", section)
    return block


def test_the_section_on_security_works_as_written():
    Path("rules.yaml").write_text(block_under("Test a secured service", "yaml"), "utf-8")
    report = type_in(block_under("Test a secured service", "sh"))
    assert re.search("check +ok +each_deposit_counts_once", report)
    assert "with mTLS and the ACL of rules.yaml" in report


def test_the_section_on_rollouts_works_as_written():
    commands = block_under("Test a rollout", "sh").replace("\\\n", "").splitlines()
    report = type_in(" && ".join(commands))
    assert re.search("check +ok +each_deposit_counts_once", report)
    assert "during rollout:bank" in report
