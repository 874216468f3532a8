"""Clients, servers and nodes of the last release work together with today's, and values arrive as they did.

values.json is what the last release does by itself. After adding a value to application.py, record it by running this
file as a program.
"""

import contextlib
import datetime
import itertools
import json
import math
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyro_cluster as pc
import pytest
from application import VALUES
from released import HELPERS, LAST, TODAY, cluster_of, environment, recorded_calls

pytestmark = pytest.mark.releases

APPLICATION = [sys.executable, Path(__file__).with_name("application.py")]
TYPED_APPLICATION = [sys.executable, Path(__file__).with_name("typed_calls.py")]
RECORD = Path(__file__).with_name("values.json")
COORDINATED = ["PYRO:thing@127.0.0.1:1", "registered", "removed", "joe", None]
EVENT = repr({"raw": b"\xff", "sizes": [1, 2.5]})
MIXES = [mix for mix in itertools.product([LAST, TODAY], repeat=3) if TODAY in mix]


def run(cluster, version, *args, application=APPLICATION):
    return json.loads(subprocess.check_output([*application, *args], env=environment(cluster, version), timeout=300))


@contextlib.contextmanager
def serving(cluster, version, application=APPLICATION):
    env = environment(cluster, version)
    with subprocess.Popen([*application, "serve"], env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout.readline() == b"serving\n"
            yield
            server.communicate(timeout=120)
            assert server.returncode == 0
        finally:
            server.kill()


def is_changed_result(recorded, key):
    """Report whether the last release delivers a result unequal. Today's server refuses it, or delivers it equal."""
    _, role, name = key.split(" ", 2)
    if role != "result" or name in ("nan", "exception"):
        return False
    return eval(recorded[key], {"inf": math.inf, "datetime": datetime}) != VALUES[name]


@pytest.mark.parametrize(("client", "server", "nodes"), MIXES)
def test_versions_work_together(client, server, nodes):
    recorded = json.loads(RECORD.read_text())
    if server == TODAY:
        recorded = {key: text for key, text in recorded.items() if not is_changed_result(recorded, key)}
    with cluster_of(nodes) as cluster, contextlib.ExitStack() as successor:
        with serving(cluster, server):
            for target in "group", "replicated":
                seen = run(cluster, client, "values", target)
                assert {key: seen.get(key) for key in recorded} == recorded, target
            assert run(cluster, client, "add") == 1
            successor.enter_context(serving(cluster, client))
        assert run(cluster, server, "add") == 2, "the other version takes the state over"
        assert run(cluster, client, "coordinate") == COORDINATED
        assert run(cluster, server, "consume") == EVENT


@pytest.mark.parametrize("released_end", ["client", "server"])
def test_typed_calls_between_versions(released_end):
    client, server = (LAST, TODAY) if released_end == "client" else (TODAY, LAST)
    recorded = recorded_calls(LAST, "fast")
    want = {case: {"argument": call["argument"], "result": call["result"]} for case, call in recorded.items()}
    with cluster_of(TODAY) as cluster, serving(cluster, server, TYPED_APPLICATION):
        for target in "group", "replicated":
            seen = run(cluster, client, "call", target, application=TYPED_APPLICATION)
            assert {case: seen[case] for case in want} == want, target


@pytest.mark.parametrize(("client", "server"), [(LAST, LAST), (LAST, TODAY), (TODAY, LAST)])
def test_a_class_without_a_decorator_between_versions(client, server):
    program = [sys.executable, HELPERS / "kept_values.py"]
    with cluster_of(TODAY) as cluster, serving(cluster, server, program):
        for target in "group", "replicated":
            assert run(cluster, client, "call", target, application=program) == [], target


LARGE_ARRAYS = """
import sys, numpy, pyro_cluster as pc
@pc.typed
class Arrays:
    def add(self, left: numpy.ndarray, right: numpy.ndarray) -> numpy.ndarray:
        return left + right
if sys.argv[1] == "serve":
    with pc.Server("group", Arrays()), pc.Server("replicated", Arrays(), replicated=True) as replica:
        assert replica.ready.wait(120)
        print("serving", flush=True)
        sys.stdin.read()
else:
    arrays, array = pc.connect(timeout=60).proxy(sys.argv[1], Arrays), numpy.arange(35_000)
    sums = [arrays.add(array, right=array[:1] + 1) for _ in range(3)]
    print(int(all(each.flags.writeable and numpy.array_equal(each, array + 1) for each in sums)))
"""


@pytest.mark.parametrize("released_end", ["client", "server"])
def test_large_arrays_between_versions(released_end):
    client, server = (LAST, TODAY) if released_end == "client" else (TODAY, LAST)
    application = [sys.executable, "-c", LARGE_ARRAYS]
    with cluster_of(TODAY) as cluster, serving(cluster, server, application):
        for target in "group", "replicated":
            assert run(cluster, client, target, application=application) == 1, target


STREAMS = """
import json, pyro_cluster as pc
streams = [pc.connect(timeout=60).proxy("model").generate() for _ in range(8)]
for _ in range(10):
    try:
        pc.connect(timeout=2).proxy("model").generate()
    except pc.OutcomeUnknown:
        continue  # The second server has only 20 ms for its refusal, which a busy machine can miss.
    except pc.NotExecuted:
        print(json.dumps(sorted(next(stream) for stream in streams)))
    break
"""


def test_streams_of_a_released_client_obey_the_limits_of_methods():
    class Model:
        def __init__(self, places):
            self.places = places

        def generate(self):
            yield self.places

    with cluster_of(TODAY) as cluster, contextlib.ExitStack() as stack:
        for places in 1, 7:
            limits = {"generate": places}
            stack.enter_context(pc.Server("model", Model(places), cluster=cluster.address, max_concurrency_of=limits))
        assert run(cluster, LAST, application=[sys.executable, "-c", STREAMS]) == [1] + [7] * 7


MEETING = """
import sys, threading, pyro_cluster as pc
class Meeting:
    everybody = threading.Barrier(8)
    def meet(self):
        return self.everybody.wait(20)
with pc.Server("meeting", Meeting()):
    print("serving", flush=True)
    sys.stdin.read()
"""


def test_calls_of_a_block_run_in_parallel_at_a_released_server():
    with (
        cluster_of(TODAY) as nodes,
        serving(nodes, LAST, [sys.executable, "-c", MEETING]),
        pc.connect(nodes.address, timeout=60) as cluster,
        cluster.proxy("meeting") as meeting,
        ThreadPoolExecutor(8) as pool,
    ):
        assert sorted(pool.map(lambda _: meeting.meet(), range(8))) == list(range(8))


def test_packed_calls_survive_the_return_of_a_released_member():
    with cluster_of(TODAY) as nodes, pc.connect(nodes.address, timeout=120) as cluster, contextlib.ExitStack() as stack:
        counter = cluster.proxy("replicated")
        with serving(nodes, TODAY):
            assert [counter.add(), counter.add()] == [1, 2]
            stack.enter_context(serving(nodes, LAST))
        assert [counter.add(), counter.add()] == [3, 4]


if __name__ == "__main__":
    with cluster_of(LAST) as nodes, serving(nodes, LAST):
        RECORD.write_text(json.dumps(run(nodes, LAST, "values", "group"), indent=1) + "\n")
