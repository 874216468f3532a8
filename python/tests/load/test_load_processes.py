"""Which processes the real load tester hits, waits for, and leaves behind."""

import json
import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

pytestmark = [pytest.mark.faults, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and 127.0.0.2")]

SHOP = """
import os, subprocess, sys, time
import pyro_cluster as pc

class Shop:
    def price(self):
        return 3
"""
SCRIPT = """
import subprocess
import pyro_cluster as pc
from pyro_cluster import load
shop = pc.connect().proxy("shop")

@load.task
def price():
    shop.price()
"""
IDLE_SCRIPT = SCRIPT.replace("shop.price()", "pass")
SERVE = "pc.serve('shop', Shop())"


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def program(name, source):
    Path(name).write_text(SHOP + source)
    return f"{sys.executable} {name}"


def command(*flags, script=SCRIPT):
    Path("shop_load.py").write_text(script)
    tester = [os.environ["PCLUSTER_PROGRAM"], "loadtest", "run", "shop_load.py", "--python", sys.executable]
    return [*tester, "--rate", "5", "--warmup", "0s", "--duration", "3s", "--json", "report.json", *flags]


def run(*flags, script=SCRIPT):
    subprocess.run(command(*flags, script=script), check=False)
    return json.loads(Path("report.json").read_text())


def wait_until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_the_primary_is_one_of_the_copies_that_share_a_port():
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        port = reserved.getsockname()[1]
        shop = program("v1.py", f"pc.serve('shop', Shop(), replicated=True, host=sys.argv[1], port={port})")
        flags = ["--spawn", "nodes=1,shop=2", f"--command=shop={shop} 127.0.1.{{copy}}"]
        report = run(*flags, "--fault", "kill:primary@0s")
    assert len(report["faults"][0]["targets"]) == 1


def test_a_server_is_found_although_the_only_given_node_is_gone(local_cluster):
    shop = program("v1.py", "pc.serve('shop', Shop(), replicated=True)")
    with subprocess.Popen(shop.split(), env=os.environ | {"PCLUSTER_NS": local_cluster.address}) as server:
        try:
            nodes = local_cluster.addresses
            call = [os.environ["PCLUSTER_PROGRAM"], "call", "PYRONAME:shop", "price", "--ns", nodes[0]]
            wait_until(lambda: subprocess.run(call, check=False).returncode == 0)
            flags = ["PYRONAME:shop", "--ns", nodes[0], "--duration", "20s", "--fault", "kill:replica@8s"]
            flags += ["--fault-exec", "echo {host}:{port} >killed"]
            with subprocess.Popen(command(*flags), stderr=subprocess.PIPE, text=True) as tester:
                next(line for line in tester.stderr if " of 20 s" in line and float(line.split()[0]) > 2)
                local_cluster.kill(0)
                tester.communicate()
        finally:
            server.kill()
    assert Path("killed").read_text().strip() not in nodes


def test_a_rollout_waits_for_a_copy_with_several_servers():
    old, new = program("v1.py", SERVE), program("v2.py", "time.sleep(4)\n" + SERVE)
    versions = [f"--command=shop={old} & {old} & wait", f"--next=shop={new} & {new} & wait"]
    report = run("--spawn", "nodes=1,shop=2", *versions, "--fault", "rollout:shop1@2s")
    (step,) = report["faults"][0]["replacements"]
    assert step["ready_s"] - step["at_s"] >= 4


def test_a_restart_does_not_wait_for_the_copy_that_a_rollout_replaces():
    old, new = program("v1.py", SERVE), program("v2.py", "while not os.path.exists('go'): time.sleep(0.1)\n" + SERVE)
    flags = ["--spawn", "nodes=1,shop=3", f"--command=shop={old}", f"--next=shop={new}"]
    flags += ["--fault", "rollout:shop1@0s", "--fault", "kill:shop3@1s+1s"]
    with subprocess.Popen(command(*flags), stderr=subprocess.PIPE, text=True) as tester:
        assert any("healed on shop3" in line for line in tester.stderr)
        Path("go").touch()
        assert "has replaced shop1" in tester.stderr.read()


def test_a_draining_program_keeps_its_helper():
    source = "helper = subprocess.Popen(['sleep', '100'], start_new_session=True)\n" + SERVE
    source += "\ntime.sleep(3)\nprint(helper.poll(), file=open('helper', 'w'), flush=True)"
    run("--spawn", "nodes=1,shop=1", f"--command=shop={program('v1.py', source)}; exit", "--duration", "1s")
    assert Path("helper").read_text() == "None\n"


@pytest.mark.parametrize(
    ("loss", "listed_in", "text"),
    [
        ("kill:follower", "problems", "price does not work after"),
        ("kill:shop2", "problems", "price does not work after"),
        ("kill:nodes", "warnings", "faults have left the nodes no quorum"),
        ("kill:replicas", "warnings", "faults have left no copy of shop"),
    ],
)
def test_only_an_outage_excuses_the_last_version(loss, listed_in, text):
    old, new = program("v1.py", SERVE), program("v2.py", "Shop.price = lambda self: 1 / 0\n" + SERVE)
    flags = ["--spawn", "nodes=3,shop=2", f"--command=shop={old}", f"--next=shop={new}", "--timeout", "3s"]
    report = run(*flags, "--fault", "rollout:shop@0s", "--fault", f"{loss}@14s", "--duration", "16s")
    assert text in " ".join(report.get(listed_in, [])), report["problems"]


@pytest.mark.parametrize("has_ctrl_c", [False, True])
def test_a_closed_pipe_ends_the_run_as_ctrl_c_does(shared_cluster, has_ctrl_c):
    script = IDLE_SCRIPT + "@load.around\ndef data():\n    try: yield\n    finally: open('cleaned', 'w').close()"
    flags = ["--ns", shared_cluster.address, "--duration", "100s", "--fault", "pause:leader@0s+90s"]
    flags += ["--fault-exec", "sleep 1; touch {action}"]
    with subprocess.Popen(command(*flags, script=script), stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as tester:
        assert any(b"injected" in line for line in tester.stdout)
        tester.stdout.close()
        if has_ctrl_c:
            tester.send_signal(signal.SIGINT)
    assert tester.returncode != 0
    assert Path("resume").exists()
    assert Path("cleaned").exists()
    assert json.loads(Path("report.json").read_text())["cut_short"]


@pytest.mark.parametrize("end", [signal.SIGINT, signal.SIGKILL])
def test_the_children_of_a_script_end_with_the_load_tester(shared_cluster, end):
    script = IDLE_SCRIPT + "print('child', subprocess.Popen(['sleep', '60'], start_new_session=True).pid)"
    flags = ["--ns", shared_cluster.address, "--duration", "100s"]
    with subprocess.Popen(command(*flags, script=script), stderr=subprocess.PIPE, text=True) as tester:
        child = next(line for line in tester.stderr if " child " in line).split()[-1]
        tester.send_signal(end)
        tester.communicate()
    wait_until(lambda: not Path(f"/proc/{child}/cwd").exists())


def test_what_a_fault_has_started_keeps_running_and_printing(shared_cluster):
    server = "for i in $(seq 600); do echo serving; [ -e over ] && touch alive && break; sleep 0.1; done"
    flags = ["--ns", shared_cluster.address, "--fault", "restart:leader@0s", "--fault-exec", f"restart=({server}) &"]
    run(*flags, script=IDLE_SCRIPT)
    Path("over").touch()
    wait_until(Path("alive").exists)


def test_an_interrupted_rollout_has_time_to_clean_up(shared_cluster):
    rollout = "rollout=(trap 'sleep 3; touch cleaned; exit' TERM; sleep 60 & touch begun; wait) && true"
    flags = ["--ns", shared_cluster.address, "--fault", "rollout:shop@0s", "--fault-exec", rollout]
    with subprocess.Popen(command(*flags, script=IDLE_SCRIPT)) as tester:
        wait_until(Path("begun").exists)
        tester.send_signal(signal.SIGINT)
    assert Path("cleaned").exists()
