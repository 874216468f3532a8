"""Types the manual's commands for spikes and ramps, and those in the docstrings of the load scripts."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import pytest

pytestmark = [pytest.mark.faults, pytest.mark.unix]

ROOT = Path(__file__).parents[3]


@pytest.fixture(autouse=True)
def in_the_examples(tmp_path, monkeypatch):
    monkeypatch.chdir(ROOT / "examples/guides")
    (tmp_path / "pyro-cluster").symlink_to(os.environ["PCLUSTER_PROGRAM"])
    monkeypatch.setenv("PATH", os.pathsep.join([str(tmp_path), str(Path(sys.executable).parent), os.environ["PATH"]]))


def commands_in(text):
    return re.findall(r"(?m)^ *(pyro-cluster .*)", text.replace("\\\n", ""))


def commands_under(page, heading):
    text = (ROOT / "docs" / page).read_text("utf-8")
    return commands_in(text.partition(f"# {heading}\n")[2].partition("\n##")[0])


def commands_of(script):
    return commands_in(Path(script).read_text("utf-8"))


@contextlib.contextmanager
def running(command):
    with subprocess.Popen(f"exec {command} -o json", shell=True, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.terminate()


def report_of(process):
    return json.loads(process.communicate()[0])


def run(command):
    with running(command) as process:
        return report_of(process)


def test_only_the_shop_with_a_limit_sheds_the_spike():
    (without_limit,) = commands_under("operate/loadtest.md", "Test a traffic spike")
    with_limit = without_limit.replace("python slow_shop.py", "python slow_shop.py 1")
    with running(without_limit) as first, running(with_limit) as second:
        queues, sheds = report_of(first), report_of(second)
    for report in queues, sheds:
        assert [phase["name"] for phase in report["phases"]] == ["before", "during spike", "after spike"]
    assert set(queues["failed_by"]) - {"spike"} == {"slo"}  # on a busy machine its queue outlasts the load
    assert not any(condition["ok"] for condition in queues["slo"])
    assert sheds["phases"][1]["errors"]["not executed: overloaded"] > 0
    # A busy machine may miss the limit of the recovery time, but the service must recover.
    assert sheds["faults"][0]["recovery_ms"] > 0
    assert sum(sheds["phases"][2]["errors"].values()) < sum(queues["phases"][2]["errors"].values())


def test_a_ramp_has_a_phase_for_each_step():
    (command,) = commands_under("reference/loadtest.md", "Ramp the rate up")
    report = run(command)
    assert [phase["name"] for phase in report["phases"]] == [f"{step}: {100 * step}/s" for step in range(1, 6)]


def test_the_first_item_has_a_latency_of_its_own():
    command, _ = commands_of("first_item_load.py")
    report = run(command)
    p50 = {task["name"]: task["latency"]["p50_us"] for task in report["works"]}
    assert 0 < p50["first_item"] < p50["whole_stream"]
    assert report["total"]["errors"] == {}
    assert not any("stream" in warning for warning in report.get("warnings", []))


def stories_at(port):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10) as response:
            found = re.search(r'load_task_seconds_count{task="story"} (\S+)', response.read().decode())
    except OSError:
        return 0
    return float(found[1]) if found else 0


def test_metrics_can_be_scraped_during_the_run(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    monkeypatch.setenv("METRICS_PORT", str(port))
    (command,) = commands_of("live_metrics_load.py")
    with running(command) as process:
        while stories_at(port) < 60:  # more than the preflight and the warm-up have
            assert process.poll() is None, "the run has ended without metrics"
            time.sleep(0.2)
        process.send_signal(signal.SIGINT)
        assert report_of(process)["cut_short"]


def test_an_open_loop_makes_an_exact_number_of_calls():
    _, command = commands_of("first_item_load.py")
    report = run(command)
    assert report["total"]["good"] == 30
    assert sum(task["ok"] for task in report["script"]["tasks"]) == 32  # the preflight tries both tasks
