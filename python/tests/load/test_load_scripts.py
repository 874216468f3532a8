"""Runs scripts through the real load tester."""

import json
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import textwrap
import time
import uuid
from pathlib import Path
from xml.etree import ElementTree

import pyro_cluster as pc
import pytest
from pyro_cluster import load

ROOT = Path(__file__).parents[3]
BRIEF = ["--duration", "500ms", "--warmup", "100ms", "--callers", "4"]
HEAD = "import json, os, random, sys, time\nimport pyro_cluster as pc\nfrom pyro_cluster import load\n"


class Tester:
    __test__ = False

    def __init__(self, directory, nodes):
        self.directory, self.nodes = directory, nodes

    def command(self, source, *flags, subcommand="run"):
        (self.directory / "my_load.py").write_text(HEAD + textwrap.dedent(source))
        program = [os.environ["PCLUSTER_PROGRAM"], "loadtest", subcommand, str(self.directory / "my_load.py")]
        return [*program, "--python", sys.executable, "--ns", self.nodes, "-o", "json", *flags]

    def run(self, source, *flags, subcommand="run", env=None):
        command = self.command(source, *flags, subcommand=subcommand)
        done = subprocess.run(command, capture_output=True, text=True, check=False, env=os.environ | (env or {}))
        done.report = json.loads(done.stdout) if done.stdout else None
        return done


@pytest.fixture
def tester(tmp_path, shared_cluster):
    return Tester(tmp_path, shared_cluster.address)


def by_name(items):
    return {item["name"]: item for item in items}


class Service:
    def __init__(self):
        self.calls = []

    def note(self):
        self.calls.append(None)

    def refuse(self):
        raise LookupError("sold out")

    def be_buggy(self):
        raise AssertionError("a bug of the server")


def test_a_check_sees_every_task_of_every_process_by_its_outcome(tester, shared_cluster):
    name, service = f"service-{uuid.uuid4().hex}", Service()
    (tester.directory / "neighbour.py").write_text(f"NAME = {name!r}")
    script = """
        from neighbour import NAME
        service = pc.connect().proxy(NAME)

        @load.task(weight=3)
        def good(rng):
            service.note()
            print("a task may print", os.getpid())

        @load.task(expected=[LookupError])
        def refused(rng):
            service.refuse()

        @load.task
        def mixed(rng):
            choice = rng.randrange(6)
            if choice == 0:
                service.be_buggy()
            if choice == 1:
                raise pc.NotExecuted("nobody ran it")
            if choice == 2:
                raise pc.OutcomeUnknown("who knows")

        @load.around
        def records():
            with open(os.path.dirname(__file__) + "/seen", "a") as seen:
                run = yield
                json.dump(run, seen)
    """
    with pc.connect(shared_cluster.address) as cluster, pc.Server(name, service, cluster=cluster):
        flags = ["--rate", "300", "--processes", "2", "--seed", "5", "--logs", str(tester.directory / "logs")]
        done = tester.run(script, *BRIEF, "--callers", "64", "--drain", "60s", *flags)
    tasks, works = by_name(done.report["script"]["tasks"]), by_name(done.report["works"])

    seen = {name: [n["ok"], n["expected"], n["unknown"], n["failed"]] for name, n in tasks.items()}
    assert json.loads((tester.directory / "seen").read_text()) == seen
    assert seen["good"] == [len(service.calls), 0, 0, 0]
    assert tasks["good"]["ok"] > works["good"]["good"] > works["refused"]["good"]
    assert works["refused"]["expected"] == works["refused"]["good"] > 0
    assert tasks["refused"]["ok"] == 0
    assert set(works["mixed"]["errors"]) == {"raised AssertionError", "not executed: failed", "unknown: failed"}
    assert tasks["mixed"]["unknown"] > 0 < tasks["mixed"]["failed"]
    assert done.report["script"]["wrong_answers"] == []
    assert done.report["script"]["checks"] == [{"want": "records", "got": "passed", "ok": True}]
    printed = (tester.directory / "logs/my_load.py.log").read_text()
    assert printed.count("a task may print") == len(service.calls)


def test_the_verdict_says_what_it_has_not_proved(tester):
    script = """
        @load.task(expected=[LookupError])
        def buy():
            raise LookupError("sold out")

        @load.around
        def books_balance():
            yield
    """
    junit = tester.directory / "junit.xml"
    done = tester.run(script, *BRIEF, "--slo", "p99<1m", "--slo", "errors=0", "--junit", str(junit))
    assert done.returncode == 0, done.stderr
    assert done.report["warnings"][0].startswith("buy never returned normally")
    cases = {case.get("name"): case for case in ElementTree.parse(junit).iter("testcase")}
    assert list(cases) == ["SLO p99<1m", "SLO errors=0", "check books_balance", "asserts of buy", "result"]


def test_a_wrong_answer_fails_the_run_and_its_seed_repeats_it(tester):
    script = """
        @load.task(expected=[Exception])
        def look(rng):
            number = rng.randrange(1000)
            assert number % 5, f"got {number}"
    """
    flags = [*BRIEF, "--callers", "1", "--seed", "7", "--slo", "errors<=100%"]
    first = tester.run(script, *flags)
    second = tester.run(script, *flags, env={"PYTHONOPTIMIZE": "1"})  # which would skip the assert
    assert first.returncode == 1
    (wrong,) = first.report["script"]["wrong_answers"]
    assert (wrong["task"], wrong["file"], wrong["line"]) == ("look", "my_load.py", 8)
    assert wrong["message"] == f"got {random.Random(wrong['seed']).randrange(1000)}"
    assert (
        f"my_load.py:8: {wrong['code']}: {wrong['message']} (first with random.Random({wrong['seed']})" in first.stderr
    )
    assert second.report["script"]["wrong_answers"][0]["seed"] == wrong["seed"]


def test_a_missing_exception_is_a_wrong_answer_with_pytest(tester):
    script = """
        import pytest

        @load.task
        def overdraw(rng):
            with pytest.raises(ValueError):
                time.sleep(0.01)
    """
    (wrong,) = tester.run(script, *BRIEF).report["script"]["wrong_answers"]
    assert "DID NOT RAISE" in wrong["message"]


def test_a_failed_check_is_named_and_the_others_still_finish(tester):
    script = """
        @load.task
        def idle(rng):
            time.sleep(0.01)

        @load.around
        def holds():
            yield

        @load.around
        def books_balance():
            run = yield
            assert run["idle"].ok == 0, "they do not"
    """
    done = tester.run(script, *BRIEF)
    assert done.returncode == 1
    assert [check["ok"] for check in done.report["script"]["checks"]] == [True, False]
    assert "the check books_balance failed: AssertionError: they do not (my_load.py:16" in done.stderr


@pytest.mark.long
def test_a_check_waits_for_the_tasks_that_were_cut_off(tester):
    script = """
        running = set()
        started = []

        @load.task
        def sometimes_hangs(rng):
            started.append(None)
            if len(started) == 6:  # in the load, after the preflight
                running.add(rng)
                time.sleep(3)
                running.remove(rng)
                assert False, "a late answer counts too"
            time.sleep(0.01)

        @load.around
        def nothing_runs():
            run = yield
            assert not running
            assert run["sometimes_hangs"].unknown >= 1
            assert sum(run["sometimes_hangs"]) == len(started)
    """
    done = tester.run(script, *BRIEF, "--callers", "1", "--warmup", "0s", "--timeout", "1s")
    assert done.report["script"]["checks"][0]["ok"], done.stderr
    assert done.report["total"]["errors"] == {"unknown: cut off": 1}
    assert done.report["script"]["wrong_answers"][0]["message"] == "a late answer counts too"


TASK = "@load.task\ndef look(rng): pass\n"


@pytest.mark.parametrize(
    ("script", "flags", "error"),
    [
        ("import missing_module", [], "cannot be imported: ModuleNotFoundError: No module named 'missing_module' (my"),
        ("def (", [], "cannot be imported: SyntaxError: invalid syntax (my_load.py, line 4)"),
        ("sys.exit('no database')", [], "cannot be imported: SystemExit: no database"),
        ("print('last words'); os._exit(3)", [], "has ended (exit status 3); its output ends with: last words"),
        ("def look(rng): pass", [], "has no task"),
        ("@load.task\nasync def look(rng): pass", [], "the task look is async"),
        (TASK + "@load.around\ndef check(): yield 1 / 0", [], "the check check failed before the load: ZeroDivision"),
        ("async def f(): pass\n@load.task\ndef look(rng): return f()", [], "returned a coroutine"),
        ("@load.task\ndef look(rng): typo", [], "preflight look: all 20 calls failed: NameError"),
        (TASK, ["--slo", "p95{pay}<1s"], "there is no task or workload pay: there are look"),
        (TASK, ["--slo", "p95[during]<1s"], "no phase name has this prefix"),
        (TASK, ["--fault", "reset:replica@100ms"], "cannot reach the connections of a script"),
        (TASK, ["--fault", "kill:primary@100ms", "--fault-exec", "true"], "name the service"),
        (TASK, ["--contract", "read-only"], "--contract has no effect on a script"),
    ],
)
@pytest.mark.long
def test_mistakes_are_refused_before_any_load(tester, script, flags, error):
    done = tester.run(script, *BRIEF, *flags)
    assert done.returncode != 0
    assert error in " ".join(done.stderr.split())
    assert "generating load" not in done.stderr


@pytest.mark.parametrize(
    ("script", "error"),
    [
        ("@load.task\ndef look(rng): yield", "the task look has a yield"),
        ("@load.task\ndef look(rng, bank): pass", "write def look(rng)"),
        ("@load.task(3)\ndef look(rng): pass", "3 cannot be a task"),
        ("@load.task(weight=0.5)\ndef look(rng): pass", "weight is 0.5"),
        ("@load.task(expected=KeyError)\ndef look(rng): pass", "want a list of exception classes"),
        (TASK + TASK, "two tasks are called look"),
        (TASK + "@load.around\ndef check(): pass", "check cannot surround the load"),
    ],
)
def test_bad_declarations_raise(monkeypatch, script, error):
    monkeypatch.setattr(load, "_tasks", {})
    with pytest.raises((TypeError, ValueError), match=re.escape(error)):
        exec(script, {"load": load})  # noqa: S102


def test_each_process_can_take_its_share_of_the_data(tester):
    script = """
        index, count = int(os.environ["LOADTEST_PROCESS"]), int(os.environ["LOADTEST_PROCESSES"])
        open(f"{__file__}.{'abcde'[index::count]}", "w").close()

        @load.task
        def idle():
            time.sleep(0.01)
    """
    tester.run(script, *BRIEF, "--processes", "2")
    assert sorted(each.suffix for each in tester.directory.glob("my_load.py.*")) == [".ace", ".bd"]


CORES_SCRIPT = """
    import threading

    def note(what):
        with open(f"{__file__}.{what}{os.environ['LOADTEST_PROCESS']}", "w") as file:
            json.dump(sorted(os.sched_getaffinity(0)), file)

    note("import")

    @load.around
    def check():
        yield
        note("check")

    alone = threading.Lock()

    @load.task
    def work():
        with alone:
            note("task")
        time.sleep(0.01)
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux pins threads")
@pytest.mark.parametrize("flags", [[], ["--no-pin"]])
def test_the_tasks_of_each_process_have_a_core_of_their_own(tester, flags):
    cores = sorted(os.sched_getaffinity(0))
    tester.run(CORES_SCRIPT, *BRIEF, "--processes", "2", *flags)
    seen = {each.suffix: json.loads(each.read_text()) for each in tester.directory.glob("my_load.py.*")}
    assert seen[".import0"] == seen[".import1"] == seen[".check0"] == cores
    if flags or len(cores) < 2:
        assert seen[".task0"] == seen[".task1"] == cores
    else:
        assert len(seen[".task0"]) == len(seen[".task1"]) == 1
        assert seen[".task0"] != seen[".task1"]


def test_a_process_that_dies_ends_the_run(tester):
    script = """
        @load.task
        def crash(rng):
            time.sleep(0.01)
            if rng.random() < 0.02:
                print("out of memory")
                os._exit(9)
    """
    done = tester.run(script, *BRIEF, "--duration", "10m", "--warmup", "0s", "--seed", "1")
    assert done.returncode == 1
    assert "(exit status 9); its output ends with: out of memory" in " ".join(done.stderr.split())


@pytest.mark.parametrize("moment", ["load", "check"])
@pytest.mark.long
def test_ctrl_c_lets_the_checks_clean_up_and_leaves_no_process(tester, moment):
    script = """
        import subprocess
        child = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(100)"])

        @load.task
        def idle(rng):
            time.sleep(0.01)

        @load.around
        def cleans_up():
            try:
                print("before the load", os.getpid(), child.pid)
                yield
            finally:
                open(os.path.dirname(__file__) + "/cleaned", "w").close()

        @load.around
        def waits():
            yield
            print("in the check", os.getpid(), child.pid)
            time.sleep(100)
    """
    command = tester.command(script, *BRIEF, "--duration", "100s" if moment == "load" else "100ms")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
        pids = next(line for line in running.stderr if f" the {moment} " in line).split()[-2:]
        running.send_signal(signal.SIGINT)
        report, _ = running.communicate()
    assert (tester.directory / "cleaned").exists()
    assert not report or json.loads(report)["script"]["checks"] == []
    deadline = time.monotonic() + 30
    while any(Path(f"/proc/{pid}/cwd").exists() for pid in pids):
        assert time.monotonic() < deadline
        time.sleep(0.05)


@pytest.mark.faults
def test_rates_and_latencies_are_those_of_a_service_with_known_times(tester):
    # Each task times itself, so that a busy machine changes both sides of the comparison.
    script = """
        import statistics
        times = {"quick": [], "slow": []}

        def sleep(name, seconds):
            began = time.monotonic()
            time.sleep(seconds)
            times[name].append(time.monotonic() - began)

        @load.task(weight=3)
        def quick(rng): sleep("quick", 0.1)

        @load.task
        def slow(rng): sleep("slow", 0.4)

        @load.around
        def medians():
            yield
            with open(os.path.dirname(__file__) + "/medians", "w") as file:
                json.dump({name: statistics.median(seconds) for name, seconds in times.items()}, file)
    """
    slo = "p95{slow}<300ms,p50{quick}<300ms"
    done = tester.run(script, "--rate", "100", "--duration", "5s", "--warmup", "1s", "--seed", "1", "--slo", slo)
    works, medians = by_name(done.report["works"]), json.loads((tester.directory / "medians").read_text())
    for name, rate in {"quick": 75, "slow": 25}.items():
        assert works[name]["latency"]["p50_us"] / 1e6 == pytest.approx(medians[name], rel=0.15)
        assert works[name]["rate"] == pytest.approx(rate, rel=0.25)
    assert done.report["total"]["good"] == 500
    assert [check["ok"] for check in done.report["slo"]] == [False, True]
    assert not done.report["generator"].get("saturated")


@pytest.mark.faults
def test_a_saturated_generator_is_not_the_capacity_of_the_service(tester):
    script = """
        @load.task
        def compute(rng):
            began = time.thread_time()
            while time.thread_time() - began < 0.01:
                pass
    """
    flags = ["--duration", "2s", "--warmup", "0s", "--drain", "0s", "--slo", "p50<200ms", "--callers", "32"]
    done = tester.run(script, *flags, "--rate", "300")
    assert done.report["generator"]["saturated"]
    assert "the generator was saturated" in done.stderr

    done = tester.run(script, *flags, "--rate", "20", "--precision", "100%", subcommand="capacity")
    assert done.report["searches"][0]["limit"] == "generator", done.report["searches"][0]["detail"]


@pytest.mark.faults
def test_a_check_surrounds_each_trial_after_its_abandoned_calls(tester, shared_cluster):
    class Slow:
        done = 0

        def work(self):
            time.sleep(0.05)
            self.done += 1

        def count(self):
            return self.done

    name = f"slow-{uuid.uuid4().hex}"
    script = f"""
        service = pc.connect().proxy({name!r}, timeout=30)
        impatient = pc.connect().proxy({name!r}, timeout=1)

        @load.task
        def work(rng):
            impatient.work()

        @load.around
        def counts_once():
            before = service.count()
            run = yield
            done = service.count() - before
            assert run["work"].ok <= done <= run["work"].ok + run["work"].unknown
            time.sleep(0.2)
            assert service.count() - before == done
            with open(os.path.dirname(__file__) + "/trials", "a") as trials:
                print(done, file=trials)
    """
    flags = ["--duration", "2s", "--warmup", "0s", "--slo", "p50<500ms", "--rate", "10", "--precision", "100%"]
    with pc.connect(shared_cluster.address) as cluster, pc.Server(name, Slow(), cluster=cluster, max_concurrency=1):
        done = tester.run(script, *flags, subcommand="capacity")
    assert done.returncode == 0, done.stderr
    trials = done.report["searches"][0]["trials"]
    assert len((tester.directory / "trials").read_text().split()) == len(trials) > 1
    assert not all(trial["ok"] for trial in trials)


@pytest.mark.faults
@pytest.mark.parametrize(
    ("file", "edits", "reason"),
    [
        (
            "bank.py",
            {", replicated=True": "", "pc.Table()": "{}", "@pc.atomic\n": "", "pc.current_call().publish(": "("},
            "the check no_money_is_lost_or_made failed: AssertionError: the bank has gained -",
        ),
        (
            "fees.py",
            {
                "amount / 100": "amount / (100 if next(N) % 50 else 10)",
                "@pc.typed": "N = iter(range(1, 9999))\n@pc.typed",
            },
            "pay got a wrong answer in",
        ),
        (
            "fees.py",
            {"return amount": "__import__('time').sleep(1)\n        return amount"},
            "the SLO is missed: p50{pay}<1s is",
        ),
    ],
    ids=["not replicated", "wrong answer", "slow method"],
)
def test_a_fault_planted_in_the_example_is_found(tmp_path, file, edits, reason):
    directory = shutil.copytree(ROOT / "examples/system", tmp_path / "system")
    source = (directory / file).read_text()
    for old, new in edits.items():
        assert old in source
        source = source.replace(old, new)
    (directory / file).write_text(source)
    script = directory / "system_load.py"
    impatient = script.read_text().replace("time.monotonic() + 90", "time.monotonic() + 1")
    script.write_text(impatient.replace("Decimal(200)", "Decimal(10_000)"))  # no refusal hides a wrong fee
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]

    command = [os.environ["PCLUSTER_PROGRAM"], "loadtest", "run", script.name, "--python", sys.executable]
    command += ["--spawn", "nodes=1,bank=1,fees=1,receipts=1,web=1", "--ready", f"web=http://127.0.0.1:{port}/ready"]
    command += [f"--command={name}={sys.executable} {name}.py" for name in ("bank", "fees", "receipts")]
    command += [f"--command=web={sys.executable} -m uvicorn web:app --port {port}"]
    command += ["--rate", "100", "--duration", "5s", "--warmup", "0s", "--seed", "3", "--callers", "256"]
    command += ["--fault", "kill:bank@3s+1ms", "--slo", "p50{pay}<1s"]
    env = os.environ | {"WEB_PORT": str(port)}
    done = subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert reason in " ".join(done.stdout.split() + done.stderr.split())


class Writer:
    def words(self):
        yield from ["once", "upon"]

    def broken(self):
        raise RuntimeError("the model is not loaded")
        yield


def test_a_returned_unread_stream_is_closed_and_reported_once(tester, shared_cluster):
    name = f"writer-{uuid.uuid4().hex}"
    script = f"""
        writer = pc.connect().proxy({name!r})
        returned = []

        @load.task
        def unread():
            returned.append(writer.broken())
            return returned[-1]

        @load.task
        def partly_read():
            words = writer.words()
            next(words)
            return words

        @load.task
        def closed():
            words = writer.words()
            words.close()
            return words

        @load.task
        def returns_a_proxy():
            return writer

        @load.around
        def streams_are_closed():
            yield
            assert returned and not any(list(stream) for stream in returned)
    """
    with pc.connect(shared_cluster.address) as cluster, pc.Server(name, Writer(), cluster=cluster):
        done = tester.run(script, *BRIEF, "--slo", "errors=0")
    about_streams = [warning for warning in done.report["warnings"] if "stream" in warning]
    assert len(about_streams) == 1
    assert about_streams[0].startswith("unread returned a remote stream")
    assert done.returncode == 0, done.stderr
