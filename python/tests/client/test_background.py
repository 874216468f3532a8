"""Each background task of the client fails or is cancelled once, and service is normal afterwards."""

import asyncio
import contextlib
import threading
import uuid

import pyro_cluster as pc
import pytest
from pyro_cluster._client import _member
from pyro_cluster._io._asyncio import AsyncioRuntime
from pyro_cluster._io._blocking import BlockingRuntime
from things import BOUND, Thing, daemon_of, group_of
from waiting import wait_until

TASKS = [
    "nodes",
    "idle connections",
    "members of",
    "probe of",
    "lease renewal",
    "lease expiry",
    "lease revocation",
    "the subscription to",
]
FAULTS = [(runtime, fault) for runtime in ("blocking", "asyncio") for fault in ("cannot start", "raises")]
FAULTS += [("asyncio", "cancelled at once"), ("asyncio", "cancelled later")]


class Saboteur:
    """Spoils the first task with a name, and notices when the next one starts."""

    def __init__(self, monkeypatch, task, fault):
        self._task, self._fault = task, fault
        self.runtime, self.has_struck, self.has_restarted = None, False, threading.Event()
        for runtime in AsyncioRuntime, BlockingRuntime:
            for method in "spawn", "spawn_for_leases":
                monkeypatch.setattr(runtime, method, self._wrap(getattr(runtime, method)))

    def _wrap(self, real):
        def spawn(runtime, work, name, *rest):
            is_target = runtime is self.runtime and name.startswith(self._task)
            if is_target and not self.has_struck:
                self.has_struck = True
                self._spoil(work, lambda work: real(runtime, work, name, *rest))
                return
            real(runtime, work, name, *rest)
            if is_target:
                self.has_restarted.set()

        return spawn

    def _spoil(self, work, spawn):
        async def fail():
            work.throw(OSError("too many open files"))

        if self._fault == "cannot start":
            work.close()
            raise RuntimeError("can't start new thread")
        if self._fault == "raises":
            spawn(fail())
            return
        before = asyncio.all_tasks()
        spawn(work)
        (task,) = asyncio.all_tasks() - before
        if self._fault == "cancelled at once":
            task.cancel()
        else:
            task.get_loop().call_soon(task.cancel)


def in_client(cluster, function, *args):
    """Call a function, on the event loop if the client has one."""
    return function(*args) if isinstance(cluster, pc.Cluster) else cluster._wrap(function)(*args)


def use(cluster, task, name):
    """Do something that needs a task."""
    if task.startswith("lease"):
        with cluster.lease() as lease:
            in_client(cluster, cluster._renewer.revoke_later, lease._grant)
    else:
        proxy = cluster.proxy(name)
        assert proxy.echo(1) == 1
        cluster.revision()
        for member in proxy._group.members:
            in_client(cluster, member.probe)
            in_client(cluster, member.close_idle)


@pytest.mark.parametrize("task", TASKS)
@pytest.mark.parametrize(("connect", "fault"), FAULTS, indirect=["connect"])
def test_a_task_runs_again_after_a_fault(connect, shared_cluster, monkeypatch, task, fault):
    def has_recovered():
        may_fail = fault == "cannot start" and not saboteur.has_struck
        with contextlib.suppress(RuntimeError if may_fail else ()):
            if jobs is None:
                use(cluster, task, name)
            else:
                cluster.publish(name, 1)
                jobs.get().ack()
        return saboteur.has_restarted.is_set()

    monkeypatch.setattr(_member, "_PROBE_INTERVAL", -BOUND)
    saboteur = Saboteur(monkeypatch, task, fault)
    with daemon_of(Thing()) as uri, connect(shared_cluster.address, timeout=BOUND, lazy=True) as cluster:
        saboteur.runtime = cluster._client.runtime
        name = group_of(shared_cluster, uri)
        shared_cluster.run("events", "create", name)
        jobs = cluster.subscribe(name, durable="workers") if task == "the subscription to" else None
        wait_until(has_recovered)

        with cluster.lock(name, ttl=BOUND) as lock:
            grant = lock._latest[0]._grant
            due = grant.renewed = grant.renewed - BOUND / 3
            in_client(cluster, cluster._renewer._replan)
            wait_until(lambda: grant.renewed > due)
            assert lock.held
        assert cluster.proxy(name).echo(2) == 2
        wait_until(lambda: not cluster._renewer._revoking)


async def cancel_all(*, but=None):
    others = asyncio.all_tasks() - {asyncio.current_task(), but}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


def test_a_watch_outlasts_the_cancellation_of_all_tasks_and_a_lock_is_lost(shared_cluster):
    async def main():
        name = uuid.uuid4().hex
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND) as cluster:
            changes = await cluster.watch(name)
            reader = asyncio.create_task(changes.get())
            with pytest.raises(pc.LockLost):
                async with cluster.lock(uuid.uuid4().hex) as lock:
                    await cancel_all(but=reader)
            assert lock.lost.is_set()
            await cluster.register(name, "PYRO:it@127.0.0.1:1")
            assert (await reader).name == name

    asyncio.run(main())


def test_a_call_outlasts_the_cancellation_of_its_dial(shared_cluster):
    async def main():
        async with await pc.aio.connect(shared_cluster.address, timeout=BOUND, lazy=True) as cluster:
            call = asyncio.create_task(cluster.revision())
            await asyncio.sleep(0)
            await cancel_all(but=call)
            await call

    asyncio.run(main())
