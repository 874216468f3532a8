"""A method that raises by design is told from a broken member, which raises too."""

import functools

import pyro_cluster as pc
import pytest
from simulated_service import Call, Service, World


class Worker(Service):
    def result(self, seconds=None):
        if seconds is None:
            raise KeyError("no result yet")
        self._world.scheduler.sleep(seconds)

    def work(self, seconds):
        if self._member == 0:
            raise ValueError("broken")
        self._world.scheduler.sleep(seconds)


class Workers(World):
    service = Worker


def poll(world, waits):
    """Ask for a missing result a hundred times, and record how long each answer takes."""
    proxy = pc.Proxy(world.client(0), "it", Worker, 120)
    for _ in range(100):
        world.scheduler.sleep(0.1)
        began = world.scheduler.now
        with pytest.raises(KeyError):
            proxy.result()
        waits.append(world.scheduler.now - began)


@pytest.mark.parametrize("submitter", [0, 1], ids=["own job", "job of another client"])
def test_polls_that_raise_avoid_a_member_with_a_long_job(monkeypatch, submitter):
    world = Workers(monkeypatch, seed=1, members=2, max_concurrency=1)
    scheduler, waits = world.scheduler, []

    try:
        for _ in range(3):
            scheduler.spawn(lambda: poll(world, waits))
        world.run([Call(submitter, at=0, seconds=60, timeout=120)])
    finally:
        scheduler.close()
    assert len(waits) == 300
    assert max(waits) < 1


def test_polls_avoid_a_member_that_has_a_job_beside_a_slow_result(monkeypatch):
    world = Workers(monkeypatch, seed=1, members=2, max_concurrency=2)
    scheduler, waits = world.scheduler, []
    first_member = pc.Proxy(world.client(1), "PYRO:it@127.0.0.1:1", Worker, 120)

    try:
        world.calls.append(Call(1, at=0, seconds=60, timeout=120))
        scheduler.spawn(lambda: first_member.plain(0))
        scheduler.spawn(lambda: first_member.result(30))
        scheduler.spawn(lambda: poll(world, waits))
        scheduler.run_until(world.start + 200)
    finally:
        scheduler.close()
    assert len(waits) == 100
    assert max(waits) < 1


@pytest.mark.parametrize(
    ("clients", "seconds", "max_concurrency", "most_failures"),
    [(1, 0.05, None, 40), (8, 1, 1, 240), (8, 0.05, 1, 240)],
    ids=["short calls of one client", "slow serial calls of many clients", "short serial calls of many clients"],
)
def test_a_broken_member_attracts_no_calls(monkeypatch, clients, seconds, max_concurrency, most_failures):
    world = Workers(monkeypatch, seed=1, members=3, max_concurrency=max_concurrency)
    scheduler, outcomes = world.scheduler, []

    def keep_calling(client):
        proxy = pc.Proxy(world.client(client), "it", Worker, 60)
        for _ in range(50):
            try:
                outcomes.append(proxy.work(seconds))
            except ValueError:
                outcomes.append("failed")
            scheduler.sleep(seconds / 2 if clients > 1 else 0.002)

    try:
        for caller in range(8):
            scheduler.spawn(functools.partial(keep_calling, caller % clients))
        scheduler.run_until(world.start + 400)
    finally:
        scheduler.close()
    assert len(outcomes) == 400
    assert outcomes.count("failed") <= most_failures
