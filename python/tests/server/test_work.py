"""pc.work in real processes, with plain and with async functions."""

import itertools
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pyro_cluster as pc
import pytest
from pyro_cluster._server import _signals
from pyro_cluster._services._job import Job
from pyro_cluster.testing import LocalCluster

BOUND = 60
PROGRAM = Path(__file__).parents[1] / "helpers" / "work_program.py"

both_kinds = pytest.mark.parametrize("kind", ["plain", "async"])
_topics = itertools.count()


class Worker:
    def __init__(self, address, kind, topic, directory, options, env):
        self.output = directory / f"{kind}-{topic}.out"
        command = [sys.executable, "-u", PROGRAM, kind, topic, directory, json.dumps(options)]
        with self.output.open("wb") as file:
            env = os.environ | {"PCLUSTER_NS": address} | env
            self.process = subprocess.Popen(command, env=env, stdout=file, stderr=subprocess.STDOUT)

    def text(self):
        return self.output.read_text()

    def wait_for(self, *texts):
        deadline = time.monotonic() + BOUND
        while True:
            has_exited = self.process.poll() is not None
            if all(text in self.text() for text in texts):
                return
            assert not has_exited, self.text()
            assert time.monotonic() < deadline, self.text()
            time.sleep(0.02)

    def finish(self):
        """Wait for a graceful end, and return the jobs that began, with their attempts."""
        assert self.process.wait(BOUND) == 0, self.text()
        assert self.text().endswith("returned\n")
        return sorted(line.removeprefix("began ") for line in self.text().splitlines() if line.startswith("began "))


@pytest.fixture
def start(tmp_path):
    workers = []

    def start(nodes, kind, topic, env=None, **options):
        workers.append(Worker(nodes.address, kind, topic, tmp_path, options, env or {}))
        return workers[-1]

    yield start
    for worker in workers:
        worker.process.kill()
        worker.process.wait()


@pytest.fixture
def cluster(shared_cluster):
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        yield cluster


@pytest.fixture
def topic(cluster):
    name = f"work-{next(_topics)}"
    cluster.create_topic(name)
    return name


def publish(cluster, topic, **actions):
    for name, action in actions.items():
        cluster.publish(topic, {"action": action}, id=name)


@pytest.mark.parametrize(("kind", "stop"), [("plain", signal.SIGTERM), ("async", signal.SIGINT)])
def test_a_worker_takes_jobs_it_has_room_for_and_finishes_them_at_a_signal(
    shared_cluster, cluster, topic, start, tmp_path, kind, stop
):
    publish(cluster, topic, a="wait", b="wait", c="wait")
    worker = start(shared_cluster, kind, topic, concurrency=2, ack_wait=3600)
    worker.wait_for("began a", "began b")
    with cluster.subscribe(topic, durable="workers") as other:
        with other.get(BOUND) as job:
            assert (job.id, job.attempt) == ("c", 1)
        worker.process.send_signal(stop)
        worker.wait_for("waits for job a, job b before it stops")
        publish(cluster, topic, late="return")
        (tmp_path / "a").touch()
        worker.wait_for("ended a")
        (tmp_path / "b").touch()
        assert worker.finish() == ["a 1", "b 1"]
        with other.get(BOUND) as job:
            assert (job.id, job.attempt) == ("late", 1)
    status = json.loads(shared_cluster.run("events", "info", topic, "--output", "json"))
    assert status["subscriptions"][0]["pending"] == 0


@pytest.mark.faults
@pytest.mark.parametrize(("kind", "stop"), [("plain", signal.SIGINT), ("async", signal.SIGTERM)])
def test_a_second_signal_ends_a_worker(shared_cluster, cluster, topic, start, kind, stop):
    publish(cluster, topic, a="wait")
    worker = start(shared_cluster, kind, topic)
    worker.wait_for("began a")
    worker.process.send_signal(stop)
    worker.wait_for("waits for job a")
    time.sleep(_signals.REPEAT_WINDOW + 0.1)
    worker.process.send_signal(stop)
    assert worker.process.wait(BOUND) == -stop


@both_kinds
def test_a_job_that_fails_is_logged_and_retried_and_stops_no_other(shared_cluster, cluster, topic, start, kind):
    publish(cluster, topic, hopeless="fail", exits="exit")
    cluster.publish(topic, "no order", id="unreadable")
    worker = start(shared_cluster, kind, topic, max_attempts=2, backoff=0)
    worker.wait_for("job hopeless: attempt 2 has failed", "job unreadable: attempt 2 has failed", "ended exits")
    assert "LookupError: there is no such customer" in worker.text()
    worker.process.send_signal(signal.SIGINT)
    assert worker.finish() == [f"{job} {attempt}" for job in ("exits", "hopeless", "unreadable") for attempt in (1, 2)]


def test_a_publisher_cannot_forge_a_line_of_the_log(shared_cluster, cluster, topic, start):
    cluster.publish(topic, "no order", id="a\nERROR forged\x1b[31m")
    start(shared_cluster, "plain", topic).wait_for(r"job a\nERROR forged\x1b[31m: attempt 1 has failed")


def test_a_coroutine_that_nobody_awaits_fails_its_job(shared_cluster, cluster, topic, start):
    publish(cluster, topic, a="return")
    start(shared_cluster, "lambda", topic).wait_for("job a: attempt 1 has failed", "returned a coroutine")


@both_kinds
def test_a_worker_raises_when_its_topic_is_removed(shared_cluster, topic, start, kind):
    worker = start(shared_cluster, kind, topic, concurrency=2)
    worker.wait_for("waits for jobs")
    shared_cluster.run("events", "remove", topic)
    assert worker.process.wait(BOUND) == 1
    assert "ValueError" in worker.text()


@both_kinds
def test_a_worker_waits_for_its_topic_and_can_stop_meanwhile(shared_cluster, cluster, start, kind):
    topic = f"work-late-{kind}"
    worker, stopped = (start(shared_cluster, kind, name, concurrency=2) for name in (topic, f"{topic}-never"))
    stopped.wait_for("waits for the durable topic")
    stopped.process.terminate()
    assert stopped.finish() == []

    worker.wait_for("waits for the durable topic")
    cluster.create_topic(topic)
    publish(cluster, topic, a="return")
    worker.wait_for("ended a")
    shared_cluster.run("events", "remove", topic)
    assert worker.process.wait(BOUND) == 1
    assert "ValueError" in worker.text()
    assert worker.text().count("waits for the durable topic") == 1


@pytest.mark.faults
def test_workers_start_in_an_outage_and_repeat_no_job_that_ends_in_one(start, tmp_path):
    impatient = {"PCLUSTER_TIMEOUT": "2s"}
    kinds = ["plain", "async"]
    with LocalCluster(nodes=1) as nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        for kind in kinds:
            cluster.create_topic(kind)
            publish(cluster, kind, a="wait")
        nodes.kill(0)
        workers = [start(nodes, kind, kind, impatient) for kind in kinds]
        never_begun = [start(nodes, kind, "unused", impatient) for kind in kinds]
        for worker in workers + never_begun:
            worker.wait_for("goes on trying")
        for worker in never_begun:
            worker.process.send_signal(signal.SIGINT)
            assert worker.finish() == []
        nodes.start(0)
        for worker in workers:
            worker.wait_for("began a")

        nodes.kill(0)
        (tmp_path / "a").touch()
        for worker in workers:
            worker.wait_for("will be acknowledged when a leader is back")
        workers[1].process.terminate()
        workers[1].wait_for("a leader to record its finished jobs")
        nodes.start(0)
        assert workers[1].finish() == ["a 1"]
        publish(cluster, "plain", b="return")
        workers[0].wait_for("ended b")
        workers[0].process.terminate()
        assert workers[0].finish() == ["a 1", "b 1"]
        for kind in kinds:
            status = json.loads(nodes.run("events", "info", kind, "--output", "json"))
            assert status["subscriptions"][0]["pending"] == 0


@pytest.mark.faults
def test_a_worker_does_not_wait_for_nodes_that_refuse_it(start, tmp_path):
    secret = tmp_path / "secret"
    secret.write_text("the secret of this test's cluster")
    secret.chmod(0o600)
    with LocalCluster(nodes=1, env={"PCLUSTER_SECRET_FILE": str(secret)}) as nodes:
        worker = start(nodes, "plain", "jobs", {"PCLUSTER_TIMEOUT": "1s"})
        assert worker.process.wait(BOUND) == 1
    assert "access denied" in worker.text()


def generator(job):
    yield


@pytest.mark.parametrize(
    ("function", "options", "error", "text"),
    [
        ("build", {}, TypeError, "a function that takes a job"),
        (lambda: None, {}, TypeError, "its only argument"),
        (generator, {}, TypeError, "generator"),
        (print, {"durable": None}, TypeError, "consumer group"),
        (print, {"concurrency": 0}, ValueError, "concurrency"),
        (print, {"backoff": -1}, ValueError, "backoff"),
        (print, {"backoff": "15"}, TypeError, "backoff"),
        (print, {"max_attempts": 0}, ValueError, "max_attempts"),
    ],
)
def test_mistakes_raise_before_a_job_is_taken(shared_cluster, function, options, error, text):
    with pytest.raises(error, match=text):
        pc.work("work-mistakes", function, **{"durable": "workers", "cluster": shared_cluster.address, **options})


@pytest.mark.parametrize(
    ("first", "delays"), [(1, [1, 2, 16, 300]), (30, [30, 60, 300, 300]), (600, [600] * 4), (0, [0] * 4)]
)
def test_the_backoff_doubles_from_its_first_delay(first, delays):
    assert [Job(1, attempt, 0.0).backoff(first) for attempt in (1, 2, 5, 10**6)] == delays
