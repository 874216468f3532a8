"""The programs of examples/model, and the commands that introduce them."""

import asyncio
import contextlib
import http.client
import importlib
import math
import multiprocessing
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
from concurrent.futures.process import BrokenProcessPool

import pyro_cluster as pc
import pytest
from manual import ROOT, fragment
from waiting import WAIT_TIMEOUT, wait_until

pytestmark = [pytest.mark.faults, pytest.mark.unix]

PAGE = "guide/recipes.md"
README = "../examples/model/README.md"
EXAMPLE = ROOT / "examples" / "model"


class Project(contextlib.ExitStack):
    """A copy of the example, with its first weights."""

    def __init__(self, directory):
        super().__init__()
        self.directory = shutil.copytree(EXAMPLE, directory / "model")
        self.run("train.py", "1")

    def run(self, *args):
        return subprocess.check_output([sys.executable, *args], cwd=self.directory, text=True, timeout=WAIT_TIMEOUT)

    def start(self, *args, **variables):
        command = [sys.executable, *args]
        process = self.enter_context(subprocess.Popen(command, cwd=self.directory, env=os.environ | variables))
        self.callback(process.kill)
        return process

    def serve(self, cluster, count, **variables):
        expected = len(members(cluster)) + count
        servers = [self.start("model.py", **variables) for _ in range(count)]
        wait_until(lambda: len(members(cluster)) == expected)
        return servers


def members(cluster, name="model"):
    with contextlib.suppress(pc.NamingError):
        return [member for member in cluster.members(name) if member.alive]
    return []


def stats(cluster, key):
    return sorted(cluster.proxy(member.uri).stats()[key] for member in members(cluster))


@pytest.fixture
def project(tmp_path):
    with Project(tmp_path) as project:
        yield project


@pytest.fixture
def cluster(local_cluster):
    with pc.connect(timeout=WAIT_TIMEOUT) as cluster:
        yield cluster


@pytest.fixture
def load_module(monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLE)
    return importlib.import_module


def test_calls_cache_reload_and_canary(cluster, project):
    project.serve(cluster, 3)
    program = fragment(PAGE, "model.embed(") + fragment(PAGE, 'pc.by_key(model, "ann")') * 5
    shape, words = project.run("-c", program).splitlines()
    assert (shape, len(words.split())) == ("(64,)", 5)
    assert stats(cluster, "profiles") == [0, 0, 1]

    project.run("train.py", "2")
    assert project.run("reload_all.py").count("has version 2") == 3
    assert stats(cluster, "profiles") == [0, 0, 0]

    project.run("train.py", "3", "canary.npz")
    project.serve(cluster, 1, WEIGHTS_FILE="canary.npz", WEIGHT="3")
    assert stats(cluster, "version") == [2, 2, 2, 3]
    assert sorted(member.weight for member in members(cluster)) == [3, 19, 19, 19]


def test_a_reload_skips_a_member_that_has_died(cluster, project):
    dead, _ = project.serve(cluster, 2)
    dead.kill()
    wait_until(lambda: len(members(cluster)) == 1)
    assert project.run("reload_all.py").count("has version 1") == 1


def test_tokens_stream_through_fastapi_and_a_hang_up_frees_the_place(cluster, project):
    @contextlib.contextmanager
    def get(count):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_TIMEOUT)) as connection:
            connection.request("GET", f"/generate?prompt=the+cat&count={count}")
            with connection.getresponse() as response:
                yield response

    def status():
        with contextlib.suppress(ConnectionRefusedError), get(1) as response:
            return response.status

    with socket.socket() as reserved:  # bound but not listening, which keeps the port for uvicorn
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, True)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        project.start("-m", "uvicorn", "--host", "127.0.0.1", "--port", str(port), "model_web:app")
        assert wait_until(status) == 503
        project.serve(cluster, 1)
        wait_until(lambda: status() == 200)
        with get(20) as response:
            assert response.read().decode().split() == list(cluster.proxy("model").generate("the cat", 20))
        for _ in range(20):  # The server has eight places.
            with get(1000) as response:
                assert response.status == 200
                assert response.readline()


def test_the_load_test_passes(project):
    command = shlex.split(fragment(README, "loadtest run", language="sh").replace("\\\n", ""))
    path = os.pathsep.join([os.path.dirname(os.environ["PCLUSTER_PROGRAM"]), os.path.dirname(sys.executable)])
    env = os.environ | {"PATH": path + os.pathsep + os.environ["PATH"]}
    command[command.index("--slo") + 1] = "errors=0"  # The latency depends on the machine.
    done = subprocess.run(command, cwd=project.directory, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def test_a_resumed_stream_has_each_item_once(cluster, project, load_module):
    (first,) = project.serve(cluster, 1)
    model = cluster.proxy("model")
    whole = list(model.generate("the cat", 30))
    tokens = load_module("resuming").resumed(lambda earlier: model.generate("the cat", 30, earlier))
    begun = [next(tokens) for _ in range(7)]
    project.serve(cluster, 1)
    first.kill()
    first.wait()
    assert [*begun, *tokens] == whole


def test_the_pool_is_replaced_after_one_of_its_processes_has_died(load_module):
    def is_broken():
        with contextlib.suppress(BrokenProcessPool):
            solver.solve(1)
            return False
        return True

    solver = load_module("pooled").Solver()
    assert solver.solve(1000) == math.factorial(1000).bit_length()
    for process in multiprocessing.active_children():
        process.kill()
    wait_until(is_broken)
    assert solver.solve(4) == 5
    solver._pool.shutdown()


def test_the_pool_survives_ctrl_c(load_module):
    """A terminal sends SIGINT to all processes of the program, and the server then drains its calls."""
    solver = load_module("pooled").Solver()
    with solver._pool as pool:
        assert pool.submit(signal.raise_signal, signal.SIGINT).exception() is None


def test_the_pool_ends_with_a_server_that_is_killed(cluster):
    with subprocess.Popen([sys.executable, EXAMPLE / "pooled.py"], stdout=subprocess.PIPE) as server:
        try:
            wait_until(lambda: members(cluster, "solver"))
            assert cluster.proxy("solver").solve(4) == 5
        finally:
            server.kill()
        server.communicate(timeout=WAIT_TIMEOUT)  # The pipe stays open while any of the processes lives.


def test_calls_are_batched_and_a_bad_item_fails_alone(load_module):
    async def submit(numbers):
        return await asyncio.gather(*map(batcher.submit, numbers), return_exceptions=True)

    batching, sizes = load_module("batching"), []
    batcher = batching.Batcher(lambda numbers: sizes.append(len(numbers)) or batching.forward(numbers))
    assert asyncio.run(submit(range(1, 21))) == [1 / number for number in range(1, 21)]
    assert sizes == [8, 8, 4]
    half, error, quarter = asyncio.run(submit([2, 0, 4]))
    assert (half, type(error), quarter) == (0.5, ZeroDivisionError, 0.25)


def test_the_batching_server_answers(cluster, project):
    project.start("batching.py")
    wait_until(lambda: members(cluster, "inverter"))
    assert cluster.proxy("inverter").predict(4) == 0.25


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL])
def test_the_servers_of_each_core_stop_with_their_parent(cluster, project, stop):
    command = [sys.executable, "per_core.py", "2"]
    with subprocess.Popen(command, cwd=project.directory, stdout=subprocess.PIPE) as parent:
        try:
            wait_until(lambda: len(members(cluster)) == 2)
        finally:
            parent.send_signal(stop)
        parent.communicate(timeout=WAIT_TIMEOUT)  # The pipe stays open while any of the servers lives.
    assert not members(cluster)


def test_the_parent_fails_if_a_server_cannot_start(project):
    (project.directory / "weights.npz").unlink()
    with pytest.raises(subprocess.CalledProcessError):
        project.run("per_core.py", "2")
