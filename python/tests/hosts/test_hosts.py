"""The package inside real web servers, with more requests than connections."""

import contextlib
import http.client
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pyro_cluster as pc
import pytest
from things import BOUND
from waiting import wait_until

pytestmark = pytest.mark.faults

GUNICORN = "-m gunicorn wsgi_app:app --bind fd://{} --preload"
UWSGI = (
    "run_uwsgi.py --module wsgi_app:app --http-socket fd://{} --need-app --disable-logging --processes 3 --threads 4"
)
HOSTS = {
    "threads": GUNICORN + " --workers 2 --threads 16",
    "gevent": GUNICORN + " --worker-class gevent",
    "gevent-patched-early": "-m gevent.monkey --module" + GUNICORN[2:] + " --worker-class gevent",
    "fastapi": "-m uvicorn asgi_app:app --fd {}",
    "forked-uvicorn": "-m gunicorn asgi_app:app --bind fd://{} --preload --workers 2 -k uvicorn.workers.UvicornWorker",
    "uwsgi": UWSGI + " --master",
    "uwsgi-without-master": UWSGI,
    "uwsgi-lazy-apps": UWSGI + " --master --lazy-apps",
}
# Each host, with what its application does when it is imported.
CASES = [
    *((host, "nothing") for host in ("threads", "fastapi", "uwsgi")),
    *((host, "use") for host in ("threads", "gevent", "gevent-patched-early", "forked-uvicorn", "uwsgi")),
    ("uwsgi-without-master", "use"),
    *((host, "lock") for host in ("uwsgi", "uwsgi-without-master", "uwsgi-lazy-apps")),
]


class Service:
    def echo(self, value):
        time.sleep(0.02)
        return value


@pytest.fixture
def env(shared_cluster, tmp_path):
    with pc.Server(uuid.uuid4().hex, Service(), cluster=shared_cluster.address, drain_timeout=0) as server:
        yield os.environ | {"SERVICE": server.name, "PCLUSTER_NS": shared_cluster.address, "HOME": str(tmp_path)}


@contextlib.contextmanager
def web_server(command, env):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd, address = listener.fileno(), listener.getsockname()
        args = [sys.executable, *command.format(fd).split()]
        process = subprocess.Popen(args, cwd=Path(__file__).parent, env=env, pass_fds=[fd], start_new_session=True)
    try:
        yield address
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.mark.parametrize(("host", "at_import"), CASES)
def test_calls_locks_and_events(shared_cluster, env, host, at_import):
    def get(user):
        with contextlib.closing(http.client.HTTPConnection(*address, timeout=BOUND)) as connection:
            connection.request("GET", f"/{user}")
            return connection.getresponse().read().decode()

    env["AT_IMPORT"] = at_import
    users = [f"user{i}" for i in range(32)]
    with pc.connect(shared_cluster.address, timeout=BOUND) as cluster:
        cluster.create_topic(env["SERVICE"])
        visits = cluster.subscribe(env["SERVICE"], durable="test", ack_wait=600)
        with ThreadPoolExecutor(len(users)) as pool, web_server(HOSTS[host], env) as address:
            assert list(pool.map(get, users)) == users
        assert {visits.get(BOUND).data for _ in users} == set(users)


@pytest.mark.parametrize("host", ["uwsgi", "uwsgi-without-master"])
def test_a_server_before_uwsgi_forks_names_the_option(env, host, capfd):
    printed = []

    def has_refused():
        printed.append(capfd.readouterr().err)
        return "start uWSGI with --lazy-apps" in "".join(printed)

    with web_server(HOSTS[host], env | {"AT_IMPORT": "serve"}):
        wait_until(has_refused)


def test_eventlet(env):
    program = """
import eventlet
eventlet.monkey_patch()
import os, pyro_cluster as pc
with pc.connect(timeout=60) as cluster:
    print(sum(eventlet.GreenPool().imap(cluster.proxy(os.environ["SERVICE"]).echo, range(32))))
"""
    assert int(subprocess.check_output([sys.executable, "-c", program], env=env, timeout=BOUND)) == sum(range(32))
