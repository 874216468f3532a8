"""A worker keeps its job: while it runs, when it is closed, and across elections."""

import asyncio
import contextlib
import itertools
import os
import signal
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pyro_cluster as pc
import pytest
from pyro_cluster._client._nodes import Nodes
from pyro_cluster._services import _job_holder, _worker
from runtimes import blocking_only

BOUND = 60
QUIET = 1.5  # in which a worker that polls gets an event that is free

_topics = itertools.count()


@pytest.fixture
def topic(cluster):
    name = f"job-{next(_topics)}"
    cluster.create_topic(name)
    return name


def publish(cluster, topic, *jobs):
    for job in jobs:
        cluster.publish(topic, job)


def worker(cluster, topic, **options):
    return cluster.subscribe(topic, durable="workers", **{"ack_wait": 3600, **options})


def assert_quiet(jobs, seconds=QUIET):
    with pytest.raises(TimeoutError):
        jobs.get(seconds)


@pytest.mark.faults
def test_a_block_holds_its_job_beyond_ack_wait_and_close(cluster, topic):
    publish(cluster, topic, "long")
    with worker(cluster, topic) as other, contextlib.ExitStack() as block:
        with worker(cluster, topic, ack_wait=6) as jobs:
            job = block.enter_context(jobs.get(BOUND))
        assert job.attempt == 1
        assert_quiet(other, 8)
        block.close()
        assert_quiet(other)
    with pytest.raises(RuntimeError, match="acknowledged"):
        job.extend()


@pytest.mark.faults
def test_a_failing_block_is_retried_with_backoff_until_it_is_a_dead_letter(cluster, topic):
    publish(cluster, topic, "poison")
    starts = []
    with worker(cluster, topic, max_attempts=3) as jobs:
        for attempt in 1, 2, 3:
            job = jobs.get(BOUND)
            starts.append(time.monotonic())
            with pytest.raises(KeyError), job:
                assert job.attempt == attempt
                raise KeyError
        assert_quiet(jobs)
    assert starts[1] - starts[0] >= 1
    assert starts[2] - starts[1] >= 2
    with cluster.subscribe(f"dead.{topic}.workers", durable="audit") as dead:
        assert dead.get(BOUND).data == "poison"


@pytest.mark.faults
def test_the_end_of_a_block_leaves_an_explicit_outcome(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic) as jobs:
        with jobs.get(BOUND) as job:
            for delay in -1, 86401, float("nan"):
                with pytest.raises(ValueError, match="delay"):
                    job.retry(delay)
            job.retry(0)
        with pytest.raises(RuntimeError, match="given back"):
            job.retry(0)
        with pytest.raises(KeyError), jobs.get(BOUND) as job:
            job.ack()
            raise KeyError
        assert job.attempt == 2
        assert_quiet(jobs, 1 + 2)


@pytest.mark.faults
def test_extend_keeps_a_job_and_a_lost_one_does_not_begin(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic, ack_wait=6) as jobs, worker(cluster, topic) as other:
        job = jobs.get(BOUND)
        for _ in range(7):
            assert_quiet(other, 1)
            job.extend()
        assert other.get(BOUND).attempt == 2
        with pytest.raises(TimeoutError, match="another attempt"), job:
            pytest.fail("the job runs at two workers")


@pytest.mark.faults
def test_a_retry_that_comes_too_late_raises(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic, ack_wait=1) as jobs, worker(cluster, topic) as other:
        job = jobs.get(BOUND)
        time.sleep(1.5)
        assert other.get(BOUND).attempt == 2
        with pytest.raises(TimeoutError, match="another attempt"):
            job.retry(60)


@blocking_only
@pytest.mark.faults
def test_a_forked_child_leaves_the_outcome_of_a_block_to_its_parent(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic) as jobs, worker(cluster, topic) as other, jobs.get(BOUND) as job:
        if (child := os.fork()) == 0:
            try:
                job.__exit__(SystemExit, SystemExit(), None)  # as sys.exit() in the block does
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        assert_quiet(other, 1 + QUIET)  # a retry would come after a second


@pytest.mark.faults
def test_a_job_that_nobody_else_has_begins_after_its_ack_wait(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic, ack_wait=1) as jobs:
        job = jobs.get(BOUND)
        time.sleep(2)
        with job:
            assert job.attempt == 1
        assert_quiet(jobs)


@pytest.mark.faults
def test_close_keeps_a_job_until_its_ack_wait(cluster, topic):
    publish(cluster, topic, "job")
    with worker(cluster, topic, ack_wait=8) as jobs, worker(cluster, topic) as other:
        jobs.get(BOUND)
        jobs.close()
        assert_quiet(other)
        assert other.get(BOUND).attempt == 2


def test_leaving_releases_all_but_the_jobs_in_blocks(cluster, topic):
    publish(cluster, topic, "running", "waiting")
    with worker(cluster, topic) as other, contextlib.ExitStack() as block:
        with worker(cluster, topic) as jobs:
            block.enter_context(jobs.get(BOUND))
            waiting = jobs.get(BOUND)
        assert other.get(BOUND).data == "waiting"
        assert_quiet(other)
        with pytest.raises(TimeoutError, match="subscription ended"), waiting:
            pytest.fail("the job runs at two workers")


def test_close_returns_a_prefetched_event(cluster, topic, monkeypatch):
    monkeypatch.setattr(_job_holder, "_KEEP_BUFFERED", 3600)
    publish(cluster, topic, "running", "prefetched")
    with worker(cluster, topic, max_attempts=1) as jobs, worker(cluster, topic) as other:
        jobs.get(BOUND)
        with monkeypatch.context() as patch:
            patch.setattr(_worker.Durable, "take", lambda _: None)
            while not jobs._source.items:
                assert_quiet(jobs, 0)
        jobs.close()
        job = other.get(BOUND)
        assert (job.data, job.attempt) == ("prefetched", 1)


@blocking_only
def test_the_end_of_a_loop_releases_only_its_own_jobs(cluster, topic):
    publish(cluster, topic, "of another thread", "unfinished")
    with worker(cluster, topic) as jobs, worker(cluster, topic) as other:
        thread = threading.Thread(target=jobs.get)
        thread.start()
        thread.join()
        for _ in jobs:
            jobs.close()
        assert other.get(BOUND).data == "unfinished"
        assert_quiet(other)


@blocking_only
@pytest.mark.parametrize("busy", [False, True])
def test_a_job_whose_block_was_never_entered_costs_no_attempt(cluster, topic, busy):
    publish(cluster, topic, "begun", "queued", "queued last")
    with worker(cluster, topic, max_attempts=1) as other, contextlib.ExitStack() as block:
        with worker(cluster, topic, max_attempts=1) as jobs:
            block.enter_context(jobs.get(BOUND))
            if not busy:
                block.close()
            for job in jobs:
                if job.data == "queued last":
                    jobs.close()
        returned = [other.get(BOUND), other.get(BOUND)]
        assert [(each.data, each.attempt) for each in returned] == [("queued", 1), ("queued last", 1)]
        with pytest.raises(TimeoutError, match="subscription ended"), job:
            pytest.fail("the job runs at two workers")


@blocking_only
def test_a_job_costs_an_attempt_in_a_program_without_blocks(cluster, topic):
    publish(cluster, topic, "poison")
    with worker(cluster, topic) as jobs, worker(cluster, topic) as other:
        for _ in jobs:
            jobs.close()
        assert other.get(BOUND).attempt == 2


@blocking_only
def test_a_job_costs_an_attempt_if_the_loop_raises_before_its_block(cluster, topic):
    publish(cluster, topic, "good", "poison")
    with pytest.raises(KeyError), worker(cluster, topic) as jobs:
        for job in jobs:
            if job.data == "poison":
                jobs.close()
                raise KeyError
            with job:
                pass
    with worker(cluster, topic) as other:
        assert other.get(BOUND).attempt == 2


@blocking_only
@pytest.mark.parametrize("moment", ["before the receipt", "after the receipt", "in the buffer"])
def test_close_takes_back_an_attempt_that_was_counted_in_advance(cluster, topic, monkeypatch, moment):
    def close_after(method):
        async def wrapper(self, *args):
            if moment == "before the receipt":
                await self.close()
            await method(self, *args)
            await self.close()

        return wrapper

    publish(cluster, topic, "job")
    with monkeypatch.context() as patch, worker(cluster, topic, max_attempts=1) as jobs:
        patch.setattr(_worker.Durable, "_buffer", lambda self, *_: self.close())  # while the job is in flight
        assert list(jobs) == []
    step = "_buffer" if moment == "in the buffer" else "_confirm"
    with worker(cluster, topic, max_attempts=1) as jobs, monkeypatch.context() as patch:
        patch.setattr(_worker.Durable, step, close_after(getattr(_worker.Durable, step)))
        assert list(jobs) == []
    with worker(cluster, topic, max_attempts=1) as jobs:
        assert jobs.get(BOUND).attempt == 1


@blocking_only
@pytest.mark.parametrize("stop", ["close", "exit"])
@pytest.mark.long
def test_a_signal_during_a_poll_costs_no_job(cluster, topic, stop):
    def handler(*_):
        if stop == "exit":
            raise SystemExit
        jobs.close()

    publish(cluster, topic, "running")
    previous = signal.signal(signal.SIGUSR1, handler)
    try:
        with (
            worker(cluster, topic) as jobs,
            worker(cluster, topic) as other,
            jobs.get(BOUND),
            ThreadPoolExecutor() as pool,
        ):
            waiting = pool.submit(assert_quiet, other, 2)
            threading.Timer(0.4, signal.pthread_kill, (threading.get_ident(), signal.SIGUSR1)).start()
            with contextlib.suppress(SystemExit):
                assert list(jobs) == []
            waiting.result()
    finally:
        signal.signal(signal.SIGUSR1, previous)


def test_cancellations_cost_no_job(shared_cluster):
    async def cancel_soon(work):
        task = asyncio.create_task(work)
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    async def work(job):
        async with job:
            pass

    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            await cluster.create_topic("cancelled")
            await cluster.publish("cancelled", "job")
            async with worker(cluster, "cancelled") as jobs:
                job = await jobs.get(BOUND)
                await cancel_soon(job.extend())
                await job.extend()
                await cancel_soon(work(job))  # while it acknowledges
        async with await pc.aio.connect(shared_cluster.address) as cluster, worker(cluster, "cancelled") as jobs:
            with pytest.raises(TimeoutError):
                await jobs.get(QUIET)

    asyncio.run(main())


def test_a_live_event_is_no_job(cluster):
    with cluster.subscribe("no-job") as events:
        cluster.broadcast("no-job", 1)
        event = events.get(BOUND)
    for use in event.extend, event.retry, (lambda: event.attempt), event.__enter__:
        with pytest.raises(RuntimeError, match="durable="):
            use()


@pytest.mark.faults
def test_jobs_attempts_and_delays_outlast_leaders(connect, local_cluster):
    with connect(local_cluster.address, timeout=BOUND) as cluster:
        cluster.create_topic("jobs")
        publish(cluster, "jobs", "long", "failing")
        with (
            worker(cluster, "jobs", ack_wait=6) as busy,
            busy.get(BOUND),
            worker(cluster, "jobs", max_attempts=2) as jobs,
        ):
            busy.close()
            job, start = jobs.get(BOUND), time.monotonic()
            job.retry(10)
            local_cluster.start(local_cluster.kill_leader())
            job = jobs.get(BOUND)
            assert (job.data, job.attempt) == ("failing", 2)
            assert time.monotonic() - start >= 10
            job.retry()
            local_cluster.run("cluster", "transfer")
            assert_quiet(jobs, 6)
        with cluster.subscribe("dead.jobs.workers", durable="audit") as dead:
            assert dead.get(BOUND).data == "failing"
            assert_quiet(dead)


def test_a_worker_passes_silent_nodes_within_the_time_that_the_leader_keeps_its_jobs(shared_cluster, monkeypatch):
    dialled = []
    dial = Nodes.dial

    async def dial_unless_silent(self, node, obj, timeout, *args):
        if obj != "Pyro.EventService":
            return await dial(self, node, obj, timeout, *args)
        dialled.append((node.location, timeout))
        if node.location in silent:
            raise pc.NotExecuted("timed out") from TimeoutError()
        return await dial(self, node, obj, BOUND, *args)

    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        silent = [f"127.0.0.1:{listener.getsockname()[1]}" for listener in (first, second)]
        monkeypatch.setattr(Nodes, "dial", dial_unless_silent)
        with pc.connect(",".join([*silent, shared_cluster.address]), timeout=BOUND) as cluster:
            cluster.create_topic("job-silent-nodes")
            for _ in range(30):
                with worker(cluster, "job-silent-nodes"):
                    pass
    waits = [timeout for location, timeout in dialled if location in silent]
    assert 0 < len(waits) <= len(silent), "each is tried at most once"
    assert sum(waits) <= 1


def test_a_worker_names_the_cause_while_the_nodes_send_no_token(shared_cluster, monkeypatch):
    """A new or restored cluster of release 0.10 sends none until its log format has risen."""
    call = _job_holder.JobHolder._call

    async def without_token(holder, method, *args, **kwargs):
        answer = await call(holder, method, *args, **kwargs)
        if method == "open_subscription":
            answer.pop("group", None)
        return answer

    topic = f"job-{next(_topics)}"
    with pc.connect(shared_cluster.address) as cluster:
        cluster.create_topic(topic)
    monkeypatch.setattr(_job_holder.JobHolder, "_call", without_token)
    with (
        pc.connect(shared_cluster.address, timeout=2, lazy=True) as cluster,
        pytest.raises(pc.NotExecuted, match="too old for jobs"),
    ):
        worker(cluster, topic)
