"""The programs of the guides to names, locks, events and jobs, and of the recipes, do what those pages say."""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from waiting import wait_until

pytestmark = pytest.mark.faults

GUIDES = Path(__file__).parents[3] / "examples" / "guides"
BOUND = 60


class Program:
    """A running program, whose output goes to a file."""

    def __init__(self, command, env, output, **options):
        self.output = output
        with output.open("wb") as file:
            self.process = subprocess.Popen(command, env=env, stdout=file, stderr=subprocess.STDOUT, **options)

    def lines(self):
        return self.output.read_text().splitlines()

    def wait_for(self, start):
        wait_until(lambda: any(line.startswith(start) for line in self.lines()))

    def finish(self):
        assert self.process.wait(BOUND) == 0, self.lines()
        return self.lines()


@pytest.fixture(scope="module")
def nodes():
    with LocalCluster() as cluster:
        yield cluster


@pytest.fixture
def start(nodes, tmp_path):
    programs = []

    def start(name, *args, **options):
        env = os.environ | {"PCLUSTER_NS": nodes.address, "PCLUSTER_TIMEOUT": f"{BOUND}s"}
        output = tmp_path / f"{len(programs)}.out"
        programs.append(Program([sys.executable, GUIDES / name, *args], env, output, **options))
        return programs[-1]

    yield start
    for program in programs:
        program.process.kill()
        program.process.wait()


@pytest.fixture
def client(nodes):
    with pc.connect(nodes.address, timeout=BOUND) as cluster:
        yield cluster


def lines_of(programs, start):
    return [line for program in programs for line in program.lines() if line.startswith(start)]


def as_in_a_terminal():
    """Give the process a group of its own, and undo the ignoring of SIGINT that a background job inherits."""
    os.setsid()
    signal.signal(signal.SIGINT, signal.SIG_DFL)


def test_a_group_answers_after_one_member_is_killed(nodes, start):
    def alive():
        try:
            members = json.loads(nodes.run("ns", "members", "prices", "--output", "json"))
        except RuntimeError:  # no member has joined yet
            return 0
        return sum(member["alive"] for member in members)

    first = start("group_member.py")
    start("group_member.py")
    wait_until(lambda: alive() == 2)
    assert nodes.run("call", "PYRONAME:prices", "price", "tea").strip() == "350"
    first.process.kill()
    wait_until(lambda: alive() == 1)
    assert nodes.run("call", "PYRONAME:prices", "price", "tea").strip() == "350"


def test_a_subscriber_gets_the_events_that_match(start):
    assert start("price_events.py").finish() == ["prices.tea.eur {'cents': 350}", "prices.coffee.eur {'cents': 420}"]


def test_a_deployment_repeats_no_job_and_a_failing_job_becomes_a_dead_letter(nodes, start):
    start("submit_report.py", "ann", "3").finish()
    old = start("report_worker.py")
    old.wait_for("report-ann: attempt 1 begins")
    new = start("report_worker.py")
    old.process.terminate()
    assert old.finish()[-2:] == ["report-ann: done", "stopped"]

    assert start("submit_report.py", "ann", "3").finish() == ["that report was submitted before"]
    start("submit_report.py", "nobody", "1").finish()
    new.wait_for("job report-nobody: attempt 3 has failed")
    letters = nodes.run("events", "replay", "dead.reports.builders")
    assert '{"customer":"nobody","seconds":1}' in letters
    assert "LookupError: there is no such customer" in letters
    new.process.terminate()
    assert [line for line in new.finish() if line.startswith("report-")] == [
        f"report-nobody: attempt {attempt} begins" for attempt in (1, 2, 3)
    ]


def test_a_job_that_exceeds_its_time_limit_fails(nodes, start):
    start("submit_report.py", "slow", "60").finish()
    worker = start("limited_worker.py")
    worker.wait_for("subprocess.TimeoutExpired")
    worker.process.terminate()
    assert "job report-slow: attempt 1 has failed" in worker.finish()
    nodes.run("events", "remove", "reports")  # Another test would get the job.


def test_ctrl_c_spares_the_child_of_a_job_with_a_time_limit(nodes, start, tmp_path, monkeypatch):
    child = tmp_path / "sleep"
    child.write_text('#!/bin/sh\necho child begins\n/bin/sleep "$1" && echo child ends\n')
    child.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    start("submit_report.py", "interrupted", "1").finish()
    worker = start("limited_worker.py", preexec_fn=as_in_a_terminal)
    worker.wait_for("child begins")
    os.killpg(worker.process.pid, signal.SIGINT)
    lines = worker.finish()
    nodes.run("events", "remove", "reports")
    assert "child ends" in lines
    assert not any("has failed" in line for line in lines)


def test_a_waiter_gets_the_lock_with_a_higher_token_when_the_holder_dies(start):
    holder = start("nightly_report.py")
    holder.wait_for("got the lock")
    waiter = start("nightly_report.py")
    holder.process.kill()
    waiting, got, *pages = waiter.finish()
    assert waiting == "waiting for the lock"
    assert int(got.split()[-1]) > int(holder.lines()[1].split()[-1])
    assert pages == ["wrote page 1", "wrote page 2", "wrote page 3"]


@pytest.fixture
def exports(start, client):
    start("exports.py").wait_for("INFO:pyro_cluster.serve:exports: ready")
    return client.proxy("exports")


def test_a_job_has_one_result_although_its_worker_crashes(start, exports):
    first = start("export_worker.py")
    exports.submit("march", 3)
    first.wait_for("march: page 1")
    first.process.kill()
    assert exports.get("march") == {"status": "pending", "result": None}

    second = start("export_worker.py")
    wait_until(lambda: exports.get("march")["status"] == "done")
    assert "march: page 3" in second.lines()
    exports.submit("march", 3)
    exports.finish("march", "the result of a repeated attempt")
    assert not exports.cancel("march")
    assert exports.get("march") == {"status": "done", "result": "march.pdf"}
    second.process.terminate()
    second.finish()


def test_a_cancelled_job_stops_or_never_begins(start, exports):
    worker = start("export_worker.py")
    exports.submit("running", 600)
    exports.submit("waiting", 600)
    worker.wait_for("running: page 1")
    assert exports.cancel("waiting")
    assert exports.cancel("running")
    worker.wait_for("running: dropped")
    worker.wait_for("waiting: dropped")
    assert lines_of([worker], "waiting") == ["waiting: dropped"]
    exports.finish("running", "the result of a last step")
    assert exports.get("running") == {"status": "cancelled", "result": None}
    worker.process.terminate()
    worker.finish()


def test_urgent_jobs_pass_the_backlog_and_a_crash_loses_none(start, client):
    def submit(priority, name, seconds=0):
        client.publish(f"videos.{priority}", {"name": name, "seconds": seconds})

    client.create_topic("videos.urgent", retention=7 * 86400)
    client.create_topic("videos.bulk", retention=7 * 86400)
    for number in range(20):
        submit("bulk", f"bulk-{number}", 0.5)
    first = start("priority_worker.py")
    first.wait_for("encoding bulk-0")
    submit("urgent", "urgent-0")
    submit("urgent", "urgent-1", 3)
    first.wait_for("encoding urgent-1")
    first.process.kill()
    assert "encoding urgent-0" in first.lines()
    assert "encoding bulk-19" not in first.lines()

    others = [start("priority_worker.py") for _ in range(2)]
    wait_until(lambda: lines_of(others, "encoding urgent-1"))
    wait_until(lambda: len(set(lines_of([first, *others], "encoding bulk"))) == 20)
    for worker in others:
        worker.process.terminate()
        worker.finish()


def test_workers_share_one_rate_limit_that_survives_a_crash(start, client):
    client.create_topic("mails")
    workers = [start("throttled_worker.py") for _ in range(2)]
    began = time.monotonic()
    for number in range(16):
        client.publish("mails", number)

    def count_sent():
        sent = lines_of(workers, "sending to")
        assert len(sent) <= 2 * (time.monotonic() - began)
        return len(set(sent))

    wait_until(lambda: count_sent() >= 6 and lines_of(workers[:1], "sending to"))
    workers[0].process.kill()
    wait_until(lambda: count_sent() == 16)


def test_schedulers_publish_one_job_in_each_period(start, client):
    client.create_topic("cleanups", retention=7 * 86400)
    first = start("scheduler.py", "1")
    start("scheduler.py", "1")
    with client.subscribe("cleanups", durable="cleaners") as jobs:

        def take():
            with jobs.get(timeout=BOUND) as job:
                assert job.time >= job.data["start"]
                return job.data["start"]

        starts = [take() for _ in range(4)]
        first.process.kill()
        killed = time.time()
        while max(starts) < killed + 2:
            starts.append(take())
    assert len(set(starts)) == len(starts)


TRACED_PROGRAM = """
import runpy, sys
import pyro_cluster as pc
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

def describe(span):
    return f"span {span.name} {span.context.trace_id} {span.context.span_id} {span.parent and span.parent.span_id}\\n"

provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(formatter=describe)))
trace.set_tracer_provider(provider)
if sys.argv[2] == "work":
    runpy.run_path(sys.argv[1], run_name="__main__")
else:
    with pc.connect() as cluster, trace.get_tracer("shop").start_as_current_span("checkout"):
        runpy.run_path(sys.argv[1])["submit"](cluster, 17)
"""


def test_a_job_continues_the_trace_of_its_publisher(start, client, tmp_path):
    program = tmp_path / "traced.py"
    program.write_text(TRACED_PROGRAM)
    client.create_topic("invoices")
    publisher = start(program, GUIDES / "traced_jobs.py", "submit")
    worker = start(program, GUIDES / "traced_jobs.py", "work")
    publisher.finish()
    worker.wait_for("span invoice")
    *_, trace_id, span_id, _ = lines_of([publisher], "span checkout")[0].split()
    *_, job_trace_id, _, job_parent_id = lines_of([worker], "span invoice")[0].split()
    assert (job_trace_id, job_parent_id) == (trace_id, span_id)


def test_a_worker_retires_without_repeating_a_job(start, client):
    client.create_topic("photos")
    for number in range(4):
        client.publish("photos", number)
    for expected in ["resized 0", "resized 1"], ["resized 2", "resized 3"]:
        worker = start("retiring_worker.py", "2")
        worker.finish()
        assert lines_of([worker], "resized") == expected
