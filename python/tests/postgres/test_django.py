"""The manual's recipe for Django's ORM, through a restart of the database."""

import contextlib
import os
import subprocess
import sys

import pyro_cluster as pc
import pytest
from postgres_servers import ROOT, run_postgres, wait_for

pytestmark = pytest.mark.postgres

SETTINGS = """
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth"]
DATABASES = {{"default": {{"ENGINE": "django.db.backends.postgresql", "HOST": {!r}, "NAME": "postgres", "USER": "postgres"}}}}
"""


@contextlib.contextmanager
def running(program):
    with subprocess.Popen([sys.executable, ROOT / "examples/guides" / program]) as process:
        try:
            yield
        finally:
            process.kill()


def test_a_server_and_a_worker_survive_a_restart_of_the_database(local_cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "site_settings")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(tmp_path), os.environ["PYTHONPATH"]]))
    with run_postgres() as postgres, pc.connect(timeout=60) as cluster, contextlib.ExitStack() as stack:
        (tmp_path / "site_settings.py").write_text(SETTINGS.format(postgres.directory))
        subprocess.run([sys.executable, "-m", "django", "migrate"], check=True)
        cluster.create_topic("new-teams")
        stack.enter_context(running("django_server.py"))
        stack.enter_context(running("django_worker.py"))
        wait_for("the server", lambda: "teams" in cluster.list())
        clients = [stack.enter_context(pc.connect(timeout=60)).proxy("teams") for _ in range(10)]

        cluster.publish("new-teams", "blue")
        wait_for("the first job", lambda: all(client.names() == ["blue"] for client in clients))
        ((connections,),) = postgres.sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'")
        assert connections < len(clients)  # an idle client holds none

        postgres.crash()
        postgres.start()
        assert [client.names() for client in clients] == [["blue"]] * len(clients)
        cluster.publish("new-teams", "red")
        wait_for("the second job", lambda: clients[0].names() == ["blue", "red"])
