"""Talks to the process that runs a script, in the place of the load tester."""

import json
import subprocess
import sys
import threading
from pathlib import Path

import pytest

RUNNER = Path(__file__).parents[3] / "loadtest/internal/script/runner.py"
TOGETHER = 8
SCRIPT = f"""
import threading
import pyro_cluster as pc
from pyro_cluster import load

everybody = threading.Barrier({TOGETHER})

@load.task
def block():
    threading.Event().wait()

@load.task
def meet():
    everybody.wait()

@load.task
def fail():
    raise OSError("caf" + chr(0xDCE9))

@load.task(expected=[TimeoutError])
def taken():
    raise TimeoutError

@load.task(expected=[TimeoutError])
def outage():
    raise type("Unanswered", (TimeoutError, pc.NotExecuted), {{}})("no node has answered")
"""


@pytest.fixture
def runner(tmp_path):
    script = tmp_path / "my_load.py"
    script.write_text(SCRIPT)
    command = [sys.executable, RUNNER, script, "60", "-1", "1"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        watchdog = threading.Timer(60, process.kill)
        watchdog.start()
        try:
            assert next_reply(process)["outcome"] == "ok"
            yield process
        finally:
            watchdog.cancel()


def ask(runner, task, ids):
    runner.stdin.writelines(json.dumps({"id": each, "task": task, "seed": 0}) + "\n" for each in ids)
    runner.stdin.flush()


def next_reply(runner):
    line = runner.stdout.readline()
    assert line, "the runner has ended, or was killed because it did not reply"
    return json.loads(line)


def test_no_task_and_no_reply_waits_for_another_task(runner):
    for first in range(1, 1000, 1 + TOGETHER):
        blocked, *meeting = range(first, first + 1 + TOGETHER)
        ask(runner, "block", [blocked])
        ask(runner, "meet", meeting)
        assert sorted(next_reply(runner)["id"] for _ in meeting) == meeting


def test_an_error_whose_text_is_not_unicode_is_reported(runner):
    ask(runner, "fail", [1])
    assert next_reply(runner)["text"] == "caf\udce9"


def test_an_outage_is_no_expected_timeout(runner):
    for task, outcome in ("taken", "expected"), ("outage", "not executed"):
        ask(runner, task, [1])
        assert next_reply(runner)["outcome"] == outcome
