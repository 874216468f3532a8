"""The load tester as a Windows program, on a machine that has neither sh nor python3."""

import subprocess

import pytest
import readme_load
import wine

# The target "primary" needs the owner of a listening socket. Windows always knows it, but Wine only after the owner
# has used the socket, as by reading an option.
SHOW_LISTENERS_TO_WINE = """
import socket

def listen(self, *backlog):
    socket.SocketType.listen(self, *backlog)
    self.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)

socket.socket.listen = listen
"""


def test_the_load_test_of_the_readme(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(SHOW_LISTENERS_TO_WINE)
    # Under Wine, threads and connections cost so much that thousands of callers would prolong each stall.
    command = wine.program(*readme_load.arguments(), "--callers", "16")
    command = [word.replace("PYTHONPATH=", f"PYTHONPATH={wine.path(tmp_path)};") for word in command]
    readme_load.run(command, tmp_path)


def test_network_faults_and_kills_of_test_servers(tmp_path):
    command = "loadtest run --spawn nodes=1,replicas=2,python=1 --contract idempotent --duration 12s"
    faults = "--fault reset:replica@1s --fault kill:replica1@2s+1s --fault kill:python1@7s+1s"
    report = readme_load.run(wine.program(*command.split(), *faults.split()), tmp_path)
    assert report["ledger"]["lost"] == 0


def test_python_clients(tmp_path):
    command = "loadtest run --spawn nodes=1,replicas=1 --client python-threads,python-asyncio --callers 4 --duration 2s"
    assert readme_load.run(wine.program(*command.split()), tmp_path)["total"]["good"] > 0


@pytest.mark.parametrize(
    "fault", ["pause:bank@1s+1s", "random:bank@1s+1s", "stop:leader@1s", "restart:bank@1s", "rollout:bank@1s"]
)
def test_a_fault_that_needs_signals_is_refused(fault):
    command = wine.program(*readme_load.arguments(), "--fault", fault)
    examples = wine.ROOT / "examples/python"
    done = subprocess.run(command, cwd=examples, input=b"", capture_output=True, timeout=wine.TIMEOUT, check=False)
    kind = fault.partition(":")[0]
    assert f"Windows cannot have the fault {kind}" in done.stderr.decode()
    assert done.returncode == 2
