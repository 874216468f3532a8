"""The programs of docs/guide/calling.md, serving.md, failures.md and testing.md."""

import contextlib
import http.client
import json
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from waiting import wait_until

pytestmark = pytest.mark.faults

GUIDES = Path(__file__).parents[3] / "examples" / "guides"


@contextlib.contextmanager
def running(directory, name, *args):
    """Run Python in the background, and yield the process with the file that has its output."""
    log = directory / f"{name}.log"
    with (
        log.open("w") as output,
        subprocess.Popen([sys.executable, *args], cwd=directory, stdout=output, stderr=output) as process,
    ):
        try:
            yield process, log
        finally:
            process.kill()


@contextlib.contextmanager
def serving(directory, name, copy=0):
    with running(directory, f"{name}{copy}", GUIDES / f"{name}.py") as (process, log):
        wait_until(
            lambda: f"{name}: ready" in log.read_text() and f"{name}: serving at PYRO:{name}@" in log.read_text()
        )
        yield process


def run_pytest(directory, name):
    """Run a test as a user would. The package is not installed here, so its plugin must be named."""
    command = [sys.executable, "-m", "pytest", "-q", "-p", "pyro_cluster._pytest_plugin", name]
    env = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True, timeout=100, check=False)


def request(port, path, body=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_the_prices_are_served_after_one_server_is_killed(local_cluster, tmp_path):
    with serving(tmp_path, "prices") as first, serving(tmp_path, "prices", copy=1):
        assert "7.50" in local_cluster.run("call", "PYRONAME:prices", "total", "tea", "3")
        first.kill()
        printed = subprocess.check_output([sys.executable, GUIDES / "prices_client.py"], text=True, timeout=60)
    assert printed == "7.50\nrefused: we do not sell cake\n"


def test_the_library_behind_fastapi(local_cluster, tmp_path, monkeypatch):
    monkeypatch.delenv("DATABASE_URL", raising=False)
    with socket.socket() as reserved:  # bound but not listening, which keeps the port for uvicorn
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, True)
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        uvicorn = ["-m", "uvicorn", "--app-dir", GUIDES, "--host", "127.0.0.1", "--port", str(port), "library_web:app"]
        with running(tmp_path, "web", *uvicorn) as (_, log):
            wait_until(lambda: "Uvicorn running" in log.read_text())
            assert request(port, "/books/1") == (503, '{"detail":"nothing was done: try again"}')
            with serving(tmp_path, "library"):
                emma = (200, '{"title":"Emma","year":1815,"id":1}')
                assert request(port, "/books", {"title": "Emma", "year": 1815}) == emma
                assert request(port, "/books/1") == emma
                assert request(port, "/books/2") == (404, '{"detail":"there is no book 2"}')
                with pytest.raises(RuntimeError, match=r"argument book\.title"):
                    local_cluster.run("call", "PYRONAME:library", "add", '{"title": "", "year": 1815}')


def test_a_payment_with_a_key_may_be_repeated(local_cluster, tmp_path):
    with serving(tmp_path, "payments"):
        for _ in range(2):
            local_cluster.run("call", "PYRONAME:payments", "pay", "ann", "30", "order-1042")
        assert local_cluster.run("call", "PYRONAME:payments", "balance", "ann").strip() == "70"


def test_the_tests_of_the_prices_pass(tmp_path):
    for name in "prices.py", "test_prices.py":
        shutil.copy(GUIDES / name, tmp_path)
    done = run_pytest(tmp_path, "test_prices.py")
    assert "2 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", "1 passed"),
        ("    @pc.idempotent\n", "", "payments.pay may have run: its reply was lost"),
        ("pc.current_call().id", "str(uuid.uuid4())", "assert 40 == 70"),
    ],
    ids=["as it is", "without the mark", "without the call id"],
)
def test_the_test_of_the_payments_finds_each_omission(tmp_path, old, new, expected):
    source = (GUIDES / "payments.py").read_text()
    assert old in source
    (tmp_path / "payments.py").write_text("import uuid\n" + source.replace(old, new))
    shutil.copy(GUIDES / "test_payments.py", tmp_path)
    done = run_pytest(tmp_path, "test_payments.py")
    assert expected in done.stdout, done.stdout + done.stderr
