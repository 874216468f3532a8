"""The health check of a server. The conformance suite shows where calls go."""

import asyncio
import contextlib
import sys
import threading
import time

import pyro_cluster as pc
import pytest
from pyro_cluster._server._health import Health
from pyro_cluster._server._runner import Runner


async def unhealthy():
    return False


class Unprintable(Exception):
    def __repr__(self):
        raise AttributeError("code")


def unprintable():
    raise Unprintable


@pytest.mark.parametrize(
    ("function", "problem"),
    [
        (lambda: True, ""),
        (lambda: None, ""),
        (lambda: False, "the health check returned False"),
        (unhealthy, "the health check returned False"),
        (lambda: {}["db"], "the health check raised KeyError('db')"),
        (unprintable, "the health check raised Unprintable"),
        (sys.exit, "the health check raised RuntimeError('the remote method raised SystemExit()')"),
    ],
)
def test_results(function, problem):
    with contextlib.closing(Runner()) as runner, contextlib.closing(Health(function, runner)) as health:
        health.start()
        assert health.problem == problem


def test_a_check_that_hangs_makes_the_server_unready(shared_cluster, monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._health._TIMEOUT", 0.2)
    monkeypatch.setattr("pyro_cluster._server._health.INTERVAL", 0.05)
    database = threading.Event()
    database.set()
    with pc.Server("health.hangs", [], cluster=shared_cluster.address, health=database.wait) as server:
        assert server.ready.wait(60)
        database.clear()
        deadline = time.monotonic() + 60
        while server.ready.is_set():
            assert time.monotonic() < deadline
            time.sleep(0.01)
        database.set()
        assert server.ready.wait(60)


@pytest.mark.parametrize("wrong", [True, lambda db: True])
def test_a_wrong_check_is_refused_at_the_start(wrong):
    with pytest.raises(TypeError, match="want a function without arguments"):
        pc.Server("health", [], health=wrong)


def test_an_async_check_that_hangs_is_cancelled(monkeypatch):
    monkeypatch.setattr("pyro_cluster._server._health._TIMEOUT", 0.01)
    monkeypatch.setattr("pyro_cluster._server._health.INTERVAL", 0.01)
    runs = threading.Semaphore(0)

    async def hang():
        runs.release()
        await asyncio.Event().wait()

    with contextlib.closing(Runner()) as runner, contextlib.closing(Health(hang, runner)) as health:
        health.start()
        assert runs.acquire(timeout=30) and runs.acquire(timeout=30)


def test_a_check_that_comes_after_the_shutdown_starts_no_loop():
    runner = Runner()
    runner.close()
    with pytest.raises(RuntimeError, match="has stopped"):
        runner.run(lambda _: unhealthy(), None)


def test_a_member_that_was_never_healthy_is_never_listed_as_ready(shared_cluster):
    with (
        pc.connect(shared_cluster.address) as cluster,
        cluster.watch("health.cold") as changes,
        pc.Server("health.cold", [], cluster=shared_cluster.address, health=lambda: False),
    ):
        joined, _contract, suspected = next(changes), next(changes), next(changes)
    assert (joined.action, suspected.action) == ("joined", "suspected")
    assert joined.revision == suspected.revision
