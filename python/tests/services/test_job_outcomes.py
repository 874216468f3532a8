"""What becomes of a job: it is new or known, it is due later, or it ends as a dead letter and is requeued."""

import contextlib
import itertools
import json
import time

import pyro_cluster as pc
import pytest
from dead_letters import first_letter
from hypothesis import given, settings, strategies
from pyro_cluster._client._core import Client
from pyro_cluster._codec._event_wire import MAX_ERROR_BYTES
from pyro_cluster._io._runtime import run
from pyro_cluster._services._job import describe_failure
from pyro_cluster.testing import LocalCluster
from replicas import restore
from runtimes import blocking_only

BOUND = 60

_topics = itertools.count()


@pytest.fixture
def topic(cluster):
    name = f"outcome-{next(_topics)}"
    cluster.create_topic(name, retention=7200)
    return name


def test_publish_tells_whether_the_id_was_new(cluster, topic):
    assert cluster.publish(topic, 1, id="a") is True
    assert cluster.publish(topic, 2, id="a") is False
    assert cluster.publish(topic, 3, id="a", delay=60) is False
    assert cluster.publish(topic, 4, id="b", delay=60) is True
    assert cluster.publish(topic, 5, key="k") is True
    assert cluster.publish(topic, 6) is True


def test_a_delayed_job_comes_when_it_is_due_and_holds_up_no_other(cluster, topic):
    with cluster.subscribe(topic) as live, cluster.subscribe(topic, durable="workers") as jobs:
        cluster.publish(topic, "in an hour", delay=3600)
        assert live.get(BOUND).data == "in an hour"
        published = time.monotonic()
        cluster.publish(topic, "soon", delay=0.5)
        assert jobs.get(BOUND).data == "soon"
        assert time.monotonic() - published >= 0.5


def test_a_delay_that_cannot_be_kept_is_refused(cluster, topic):
    for delay in -1, float("nan"), float("inf"), 7201:
        with pytest.raises(ValueError, match="delay"):
            cluster.publish(topic, 1, delay=delay)
    with pytest.raises(TypeError, match="delay"):
        cluster.publish(topic, 1, delay="60")


@blocking_only
@pytest.mark.parametrize(
    ("verb", "options"), [("broadcast", {}), ("publish", {}), ("publish", {"id": "a"}), ("publish", {"delay": 60})]
)
def test_full_disks_raise_what_is_not_executed_and_a_value_error(cluster, topic, monkeypatch, verb, options):
    async def refuse(self, method, *args, **kwargs):
        if method == "publish_events":
            return [{"topic": topic, "code": 13, "text": "n1", "unsure": False, "denied": ""}]
        error = ValueError("the disk of node n1 is full")
        error.code = 13
        raise error

    monkeypatch.setattr(Client, "write", refuse)
    with pytest.raises(pc.NotExecuted, match="the disk of node n1 is full") as raised:
        getattr(cluster, verb)(topic, 1, **options)
    assert isinstance(raised.value, ValueError)


def test_a_letter_has_the_id_the_attempts_and_the_last_error(cluster, topic):
    def fail(attempt):
        password = "open " + "sesame".upper()
        raise LookupError(f"attempt {attempt} of a password of {len(password)} characters")

    cluster.publish(topic, {"customer": "nobody"}, id="report-1", key="k")
    with cluster.subscribe(topic, durable="workers", max_attempts=2, backoff=0) as jobs:
        for _ in range(2):
            with pytest.raises(LookupError), jobs.get(BOUND) as job:
                fail(job.attempt)
    assert job.letter is None
    dead = first_letter(cluster, topic)
    assert (dead.data, dead.key, dead.letter.id, dead.letter.attempts) == ({"customer": "nobody"}, "k", "report-1", 2)
    assert "in fail\n" in dead.letter.error
    assert dead.letter.error.endswith("LookupError: attempt 2 of a password of 11 characters")
    assert "SESAME" not in dead.letter.error


def test_the_backoff_delays_the_next_attempt(shared_cluster, cluster, topic):
    cluster.publish(topic, "failing")
    with cluster.subscribe(topic, durable="workers", backoff=3600) as jobs:
        with pytest.raises(KeyError), jobs.get(BOUND):
            raise KeyError
        with pytest.raises(TimeoutError):
            jobs.get(1.5)  # the default would bring it after a second
    (group,) = json.loads(shared_cluster.run("events", "info", topic, "--output", "json"))["subscriptions"]
    assert (group["pending"], group["waiting"]) == (0, 1)


def test_a_rejected_job_is_dead_at_once_and_can_be_requeued(shared_cluster, cluster, topic):
    cluster.publish(topic, "job", id="report-1")
    with cluster.subscribe(topic, durable="workers") as jobs:
        with jobs.get(BOUND) as job:
            job.reject("there is no such customer")
        with pytest.raises(RuntimeError, match="reject"):
            job.retry()
        assert first_letter(cluster, topic).letter == pc.DeadLetter("report-1", 1, "there is no such customer")
        shared_cluster.run("events", "requeue", topic, "--durable", "workers")
        with jobs.get(BOUND) as job:
            assert (job.data, job.id, job.attempt) == ("job", "report-1", 1)


@blocking_only
@pytest.mark.parametrize("outcome", [pc.Event.reject, pc.Event.retry])
def test_a_letter_has_the_exception_that_was_being_handled(cluster, topic, outcome):
    cluster.publish(topic, {})
    with cluster.subscribe(topic, durable="workers", max_attempts=1) as jobs, jobs.get(BOUND) as job:
        try:
            job.data["customer"]
        except KeyError:
            outcome(job)
    assert first_letter(cluster, topic).letter.error.endswith("KeyError: 'customer'")


@settings(max_examples=25)
@given(strategies.text(strategies.characters(exclude_categories=[]), max_size=5), strategies.integers(0, 20_000))
def test_the_text_of_an_error_is_bounded_and_keeps_its_class(text, repetitions):
    def recurse(depth):
        if depth:
            return max(recurse(depth - 1) for _ in "x")  # a traceback would fold identical frames
        raise LookupError(text * repetitions)

    with pytest.raises(LookupError) as raised:
        recurse(60)
    described = describe_failure(raised.value)
    assert len(described.encode()) <= MAX_ERROR_BYTES
    assert "\nLookupError" in described


@pytest.mark.faults
def test_a_job_from_before_a_restore_acknowledges_no_other_at_its_offset(tmp_path):
    backup = str(tmp_path / "backup")
    with (
        LocalCluster(1, env={"PCLUSTER_TIMEOUT": f"{BOUND}s"}) as nodes,
        pc.connect(nodes.address, timeout=BOUND) as cluster,
        contextlib.ExitStack() as stack,
    ):
        cluster.create_topic("jobs")
        jobs = stack.enter_context(cluster.subscribe("jobs", durable="workers", ack_wait=3600))
        nodes.run("backup", "save", backup)
        cluster.publish("jobs", "finished in the outage")
        cluster.publish("jobs", "finished after the restore")
        finished, running = jobs.get(BOUND), jobs.get(BOUND)
        with jobs._source._turn.ticket() as ticket:  # the worker connects again only when the offsets are in use
            assert run(jobs._source._turn.acquire(ticket, time.monotonic() + BOUND))
            nodes.pause(0)
            cluster._client.timeout = 0.2
            with pytest.raises(pc.CommunicationError):
                finished.ack()
            cluster._client.timeout = BOUND
            restore(nodes, backup)
            cluster.publish("jobs", "first")
            cluster.publish("jobs", "second")
        with pytest.raises(TimeoutError, match="restored"):
            running.ack()
        again = [jobs.get(BOUND), jobs.get(BOUND)]
        assert [(job.offset, job.data) for job in again] == [(finished.offset, "first"), (running.offset, "second")]
