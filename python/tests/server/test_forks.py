"""SIGTERM ends a process that a job or a server has forked, and does not reach its parent."""

import json
import os
import signal
import subprocess
import sys

import pytest

pytestmark = pytest.mark.faults

# Arguments: the name of a topic or server, what is open during the fork, and who handles SIGTERM.
PROGRAM = """
import asyncio, contextlib, json, os, signal, sys, threading, time

at_once = False

def terminate_at_once():
    if at_once:
        os.kill(os.getpid(), signal.SIGTERM)

os.register_at_fork(after_in_child=terminate_at_once)  # runs before the hooks of the package

import pyro_cluster as pc

name, scope, handler = sys.argv[1:]
report = {"stops": 0}

def fork(early):
    global at_once
    at_once = early
    if (child := os.fork()) == 0:
        try:
            if not early:
                os.kill(os.getpid(), signal.SIGTERM)
        finally:
            os._exit(7 if report["stops"] else 0)
    at_once = False
    assert signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [])
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])

def fork_twice():
    return {"early": fork(True), "late": fork(False)}

def stop(*_):
    report["stops"] += 1

async def main():
    if handler == "loop":
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)
    else:
        signal.signal(signal.SIGTERM, stop)
    async with await pc.aio.connect(timeout=60) as cluster, contextlib.AsyncExitStack() as stack:
        if scope == "aio.Server":
            await stack.enter_async_context(pc.aio.Server(name, Forker(), cluster=cluster))
        else:
            await cluster.create_topic(name)
            await cluster.publish(name, 1)
            if scope == "async with job":
                jobs = await stack.enter_async_context(cluster.subscribe(name, durable="workers"))
                await stack.enter_async_context(await jobs.get(60))
            else:
                jobs = stack.enter_context(pc.connect(timeout=60).subscribe(name, durable="workers"))
                stack.enter_context(jobs.get(60))
        report["main"] = fork_twice()
        report["thread"] = await asyncio.to_thread(fork_twice)
    if handler == "plain":
        report["afterwards"] = fork(False)

class Forker:
    def fork(self):
        return fork_twice()

def call_and_stop():
    try:
        with pc.connect(timeout=60) as cluster:
            while not cluster.list(name):
                time.sleep(0.05)
            report["thread"] = cluster.proxy(name).fork()
    finally:
        os.kill(os.getpid(), signal.SIGTERM)

if scope == "serve":
    threading.Thread(target=call_and_stop, daemon=True).start()
    pc.serve(name, Forker())
else:
    asyncio.run(main())
print(json.dumps(report))
"""

KILLED, HANDLED = -signal.SIGTERM, 7
ENDS = {"early": KILLED, "late": KILLED}


@pytest.fixture
def run(shared_cluster):
    def run(scope, handler):
        name = f"forks-{scope}-{handler}".replace(" ", "-").replace(".", "-")
        env = os.environ | {"PCLUSTER_NS": shared_cluster.address}
        command = [sys.executable, "-c", PROGRAM, name, scope, handler]
        return json.loads(subprocess.run(command, env=env, stdout=subprocess.PIPE, check=True, timeout=120).stdout)

    return run


@pytest.mark.parametrize("scope", ["with job", "async with job"])
def test_the_children_of_a_job_lose_the_workers_handler(run, scope):
    assert run(scope, "plain") == {"main": ENDS, "thread": ENDS, "stops": 0, "afterwards": HANDLED}


@pytest.mark.parametrize("scope", ["async with job", "aio.Server"])
def test_the_signal_of_a_child_does_not_reach_the_parents_loop(run, scope):
    assert run(scope, "loop") == {"main": ENDS, "thread": ENDS, "stops": 0}


def test_the_children_of_a_server_keep_the_programs_handler(run):
    keeps = {"early": KILLED, "late": HANDLED}
    assert run("aio.Server", "plain") == {"main": keeps, "thread": keeps, "stops": 0, "afterwards": HANDLED}


def test_a_child_of_serve_that_is_terminated_at_once_ends(run):
    assert run("serve", "none") == {"thread": ENDS, "stops": 0}
