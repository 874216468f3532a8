"""The package and the program as Windows programs. These tests run on Linux, and start them under Wine."""

import os
import subprocess
import sys

import pytest
import wine

# Wine has no network here, so this leaves out the installation.
QUICK_START = """
import os, pathlib, sys, quick_start
os.environ["PCLUSTER_NS"] = "localhost:9090"
quick_start.write_examples(pathlib.Path.cwd())
quick_start.run_examples(pathlib.Path(sys.prefix), pathlib.Path.cwd(), 9090)
"""

CORE_TESTS = [
    "client/test_connections.py",
    "client/test_failover.py",
    "client/test_outcome.py",
    "client/test_proxy.py",
    "client/test_sessions.py",
    "client/test_fast_path.py",
    "codec/test_across_systems.py",
    "server/test_async_generators.py",
    "server/test_cancellation.py",
    "server/test_dispatch.py",
    "server/test_health.py",
    "server/test_serve.py",
]


def test_the_quick_start(tmp_path):
    wine.run(wine.python("-c", QUICK_START), cwd=tmp_path)


def test_the_core_of_the_client_and_the_server():
    files = [f"python/tests/{name}" for name in CORE_TESTS]
    wine.run(wine.python("-m", "pytest", "-q", "--tb=short", "-m", "not faults", *files))


def test_go_recognises_the_errors_of_winsock():
    wine.run([os.environ["WINE"], "sockerr-test.exe"])


@pytest.mark.parametrize("test", ["TestRestartIsInvisible", "TestMuxServerRestarted", "TestKeepaliveWhileIdle"])
def test_go_notices_what_happens_on_an_idle_connection(test):
    output = wine.run([os.environ["WINE"], "core-test.exe", "-test.v", f"-test.run=^{test}$"])
    assert f"--- PASS: {test}" in output


def linux_python(*args):
    return [sys.executable, *args]


@pytest.mark.parametrize(
    ("name", "client_python", "server_python"),
    [("to_linux", wine.python, linux_python), ("to_windows", linux_python, wine.python)],
)
def test_calls_between_the_systems(shared_cluster, name, client_python, server_python):
    serve = server_python("-m", "archive_program", "serve", shared_cluster.address, name)
    with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as server:
        for line in server.stdout:
            print(line)
            if line.strip() == b"ready":
                break
        wine.run(client_python("-m", "archive_program", "call", shared_cluster.address, name))
        server.communicate(timeout=wine.TIMEOUT)
    assert server.returncode == 0
