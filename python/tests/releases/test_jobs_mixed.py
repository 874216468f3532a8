"""Jobs at nodes of releases that lack some of their features, and during an upgrade."""

import time

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from released import TODAY, program

pytestmark = pytest.mark.releases

RELEASE = "0.4"
BOUND = 120


def next_job(cluster, jobs):
    cluster.publish("jobs", "job")
    return jobs.get(BOUND)


def test_jobs_are_refused_until_all_nodes_are_upgraded():
    nodes = LocalCluster(3)
    nodes._program = str(program(RELEASE))
    with (
        nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        cluster.subscribe("jobs", durable="workers", ack_wait=3600) as jobs,
    ):
        nodes._program = str(program(TODAY))
        for node in range(3):
            job = next_job(cluster, jobs)
            for use in pc.Event.extend, pc.Event.retry, pc.Event.__enter__, pc.Event.attempt.fget:
                with pytest.raises(RuntimeError, match="all nodes"):
                    use(job)
            nodes.kill(node)
            nodes.start(node)
            job.ack()
        deadline = time.monotonic() + BOUND
        while not has_attempt(job := next_job(cluster, jobs)):  # the leader raises the log format soon
            job.ack()
            assert time.monotonic() < deadline
        job.retry(0)
        with jobs.get(BOUND) as again:
            assert (again.offset, again.attempt) == (job.offset, 2)


def check_only_new_features_raise(cluster):
    cluster.create_topic("jobs")
    with pytest.raises(RuntimeError, match="all nodes"):
        cluster.publish("jobs", "later", delay=60)
    assert cluster.publish("jobs", "job", id="1") is True
    with cluster.subscribe("jobs", durable="workers", max_attempts=2, backoff=0) as jobs:
        for attempt in 1, 2:
            with pytest.raises(RuntimeError, match="all nodes"), jobs.get(BOUND) as job:
                job.reject()
            assert (job.data, job.attempt) == ("job", attempt)
        cluster.publish("jobs", "next")
        jobs.get(BOUND).ack()
    with cluster.subscribe("dead.jobs.workers", durable="audit") as letters:
        letter = letters.get(BOUND)
        assert (letter.data, letter.letter) == ("job", None)


def test_a_held_format_refuses_delays_and_rejections_and_does_the_rest():
    nodes = LocalCluster(1)
    nodes._program = str(program("0.5"))
    with nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        cluster.create_topic("jobs")
        nodes._program, nodes._args = str(program(TODAY)), ["--hold-format"]
        nodes.kill(0)
        nodes.start(0)
        check_only_new_features_raise(cluster)
        assert cluster.publish("jobs", "job", id="1") is False


class Shop:
    def order(self, delay):
        pc.current_call().publish("jobs", "from a call", delay=delay)


def test_nodes_of_05_refuse_delays_and_rejections_and_do_the_rest():
    nodes = LocalCluster(1)
    nodes._program = str(program("0.5"))
    with nodes, pc.connect(nodes.address, timeout=BOUND) as cluster:
        check_only_new_features_raise(cluster)
        with pc.Server("shop", Shop(), replicated=True, cluster=cluster):
            with pytest.raises(RuntimeError, match="all nodes"):
                cluster.proxy("shop").order(60)
            cluster.proxy("shop").order(None)
        nodes._program = str(program(TODAY))
        assert "job" in nodes.run("events", "replay", "dead.jobs.workers")
        for command in ["pub", "jobs", "later", "--delay", "1m"], ["requeue", "jobs", "--durable", "workers"]:
            with pytest.raises(RuntimeError, match="all nodes"):
                nodes.run("events", *command)


def has_attempt(job):
    try:
        return job.attempt > 0
    except RuntimeError:
        return False
