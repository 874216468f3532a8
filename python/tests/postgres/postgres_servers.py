"""PostgreSQL and PgBouncer for tests. They listen only on Unix sockets in their private directories."""

import contextlib
import os
import pwd
import signal
import subprocess
import tempfile
import time
from pathlib import Path

import psycopg

ROOT = Path(__file__).parents[3]
EXAMPLE = ROOT / "examples" / "postgres"


def wait_for(what, condition):
    deadline = time.monotonic() + 30
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.01)
    return result


def locate(*what):
    return Path(subprocess.check_output([ROOT / "scripts" / "postgres.sh", *what], text=True).strip())


def url_of(*directories):
    hosts = ",".join(map(str, directories))
    return psycopg.conninfo.make_conninfo(host=hosts, port=5432, user="postgres", dbname="postgres")


def unprivileged(directory):
    """Return the options of a process that works in the directory. Neither program runs as root."""
    if os.geteuid() != 0:
        return {"cwd": directory}
    nobody = pwd.getpwnam("nobody")
    os.chown(directory, nobody.pw_uid, nobody.pw_gid)
    return {"cwd": directory, "user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


class Postgres:
    def __init__(self, directory):
        self.directory, self.url = directory, url_of(directory)
        self.programs, self.options = locate(), unprivileged(directory)

    def run(self, program, *args):
        subprocess.run([self.programs / program, *args], check=True, **self.options)

    def start(self):
        flags = ["-D", "data", "-h", "", "-k", self.directory, "-p", "5432", "-F"]  # no test cuts the power
        self.process = subprocess.Popen([self.programs / "postgres", *flags], **self.options)
        wait_for("PostgreSQL", lambda: psycopg.pq.PGconn.ping(self.url.encode()) == psycopg.pq.Ping.OK)

    def crash(self):
        """Stop without a checkpoint, so that the next start recovers from the log."""
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()

    def switch_over(self, standby):
        """Hand the whole log to the standby, promote it, and return as its standby."""
        wait_for("replication", lambda: self.sql("SELECT FROM pg_stat_replication WHERE state = 'streaming'"))
        self.process.send_signal(signal.SIGINT)
        self.process.wait()
        standby.sql("SELECT pg_promote()")
        data = Path(self.directory, "data")
        (data / "standby.signal").touch()
        (data / "postgresql.auto.conf").write_text(f"primary_conninfo = '{standby.url}'\n")
        self.start()

    def sql(self, query, *args):
        with psycopg.connect(self.url, options="-c statement_timeout=15s") as db:
            cursor = db.execute(query, args or None)
            return cursor.fetchall() if cursor.description is not None else None


@contextlib.contextmanager
def run_postgres(standby_of=None):
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory:
        server = Postgres(directory)
        if standby_of is None:
            flags = ["--username=postgres", "--auth=trust", "--no-sync", "--no-locale", "--encoding=UTF8"]
            server.run("initdb", *flags, "data")
        else:
            flags = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
            server.run("pg_basebackup", "--dbname", standby_of.url, *flags, "--pgdata=data")
        try:
            server.start()
            yield server
        finally:
            server.crash()


@contextlib.contextmanager
def run_pgbouncer(target):
    """Pool the transactions for the server whose socket is in the target directory, and yield the pooler's URL."""
    with tempfile.TemporaryDirectory(prefix="pgbouncer-") as directory:
        program = locate("pgbouncer")
        version = subprocess.check_output([program, "--version"], text=True).split()[1]
        can_prepare = tuple(map(int, version.split(".")[:2])) >= (1, 21)
        Path(directory, "users").write_text('"postgres" ""\n')
        Path(directory, "pgbouncer.ini").write_text(f"""
[databases]
postgres = host={target} port=5432
[pgbouncer]
unix_socket_dir = {directory}
listen_port = 5432
auth_type = trust
auth_file = users
pool_mode = transaction
default_pool_size = 1
server_login_retry = 1
{"max_prepared_statements = 0" if can_prepare else ""}
""")
        process = subprocess.Popen([program, "--quiet", "pgbouncer.ini"], **unprivileged(directory))
        try:
            wait_for("PgBouncer", Path(directory, ".s.PGSQL.5432").exists)
            yield url_of(directory)
        finally:
            process.kill()
            process.wait()
