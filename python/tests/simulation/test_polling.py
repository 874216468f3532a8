"""A method that raises by design, beside a member that runs a long job."""

import pyro_cluster as pc
import pytest
from simulated_service import Call, Service, World


class Worker(Service):
    def result(self):
        raise KeyError("no result yet")


class Workers(World):
    service = Worker


@pytest.mark.parametrize("submitter", [0, 1], ids=["own job", "job of another client"])
def test_polls_that_raise_avoid_a_member_with_a_long_job(monkeypatch, submitter):
    world = Workers(monkeypatch, seed=1, members=2, max_concurrency=1)
    scheduler, waits = world.scheduler, []

    def poll():
        proxy = pc.Proxy(world.client(0), "it", Worker, 120)
        for _ in range(100):
            scheduler.sleep(0.1)
            began = scheduler.now
            with pytest.raises(KeyError):
                proxy.result()
            waits.append(scheduler.now - began)

    try:
        for _ in range(3):
            scheduler.spawn(poll)
        world.run([Call(submitter, at=0, seconds=60, timeout=120)])
    finally:
        scheduler.close()
    assert len(waits) == 300
    assert max(waits) < 1
