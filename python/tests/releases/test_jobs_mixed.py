"""Jobs at nodes of the last release that can neither extend nor retry them, and during its upgrade."""

import time

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalCluster
from released import TODAY, program

pytestmark = pytest.mark.releases

RELEASE = "6e1f8536"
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


def has_attempt(job):
    try:
        return job.attempt > 0
    except RuntimeError:
        return False
