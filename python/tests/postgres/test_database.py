"""examples/postgres/database.py within one process: several writes in a call, a standby, and a pooler."""

import contextlib
import contextvars
import tempfile
import uuid
from pathlib import Path

import psycopg
import pyro_cluster as pc
import pytest
from postgres_servers import run_pgbouncer, run_postgres, url_of, wait_for

pytestmark = pytest.mark.postgres

CALL = contextvars.ContextVar("call")


class Call:
    time_left = 20

    def __init__(self, id):
        self.id = id


def attempt(id, method, *args):
    """Run a method as one attempt of the call with this id, or of a new call."""
    token = CALL.set(Call(id or uuid.uuid4().hex))
    try:
        return method(*args)
    finally:
        CALL.reset(token)


@pytest.fixture
def open_bank(example, monkeypatch):
    monkeypatch.setattr(pc, "current_call", CALL.get)
    with contextlib.ExitStack() as stack:

        def open_bank(url):
            database = example("database").Database(url, 8)
            stack.enter_context(database.pool)
            database.create(example("bank").SCHEMA)
            return example("bank").Bank(database)

        yield open_bank


@pytest.fixture
def bank(open_bank, postgres):
    bank = open_bank(postgres.url)
    postgres.sql("DELETE FROM accounts; DELETE FROM calls")
    return bank


@pytest.fixture
def database(bank):
    return bank.database


def balances(postgres):
    return dict(postgres.sql("SELECT name, balance FROM accounts"))


def pay(bank, names):
    return [bank.deposit(name, 100) for name in names]


def test_concurrent_attempts_run_the_work_once(database, postgres, background):
    runs = []

    def work(db):
        runs.append(db)
        waiting = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
        wait_for("the other attempt", lambda: len(runs) > 1 or postgres.sql(waiting))
        return len(runs)

    attempts = [background(attempt, "one call", database.once, work) for _ in range(2)]
    assert [each.result() for each in attempts] == [1, 1]


def test_first_attempt_returns_what_a_retry_does(database):
    results = [attempt("one call", database.once, lambda db: {7: (1, 2)}) for _ in range(2)]
    assert results == [{"7": [1, 2]}, {"7": [1, 2]}]


def test_schema_is_created_concurrently(database, postgres, background):
    schema = "CREATE TABLE IF NOT EXISTS contested (id int PRIMARY KEY); SELECT pg_sleep(0.1)"
    for each in [background(database.create, schema) for _ in range(4)]:
        each.result()
    assert postgres.sql("SELECT count(*) FROM contested") == [(0,)]


def test_each_write_of_a_call_commits_once(bank, postgres):
    attempt("payroll", pay, bank, ["joe"])  # this attempt dies after its first write
    for _ in range(2):
        assert attempt("payroll", pay, bank, ["joe", "ann", "joe"]) == [100, 100, 200]
    assert balances(postgres) == {"joe": 200, "ann": 100}


def test_writes_in_other_threads_are_counted(bank, postgres, background):
    def method():  # as with asyncio.to_thread
        for _ in range(2):
            background(contextvars.copy_context().run, bank.deposit, "joe", 100).result()

    attempt("payroll", method)
    assert balances(postgres) == {"joe": 200}


def test_retry_in_another_order_raises(bank, postgres):
    attempt("payroll", pay, bank, ["joe"])
    with pytest.raises(RuntimeError, match="write 1 of this call is .*'ann'.*, but was .*'joe'.*same order"):
        attempt("payroll", pay, bank, ["ann", "joe"])
    assert balances(postgres) == {"joe": 100}


def test_second_write_without_a_label_raises(database):
    with pytest.raises(RuntimeError, match="give once.. a label"):
        attempt(None, lambda: [database.once(lambda db: 1), database.once(lambda db: 2)])


def test_nested_write_raises(bank, database, postgres):
    with pytest.raises(RuntimeError, match="already running"):
        attempt(None, database.once, lambda db: bank.deposit("joe", 100))
    assert balances(postgres) == {}


def test_method_may_repeat_a_write_of_unknown_outcome(bank, database, postgres, monkeypatch):
    transact = database.transact

    def lose_the_reply(*args):
        transact(*args)
        monkeypatch.setattr(database, "transact", transact)
        raise TimeoutError

    def method():
        with pytest.raises(TimeoutError):
            bank.deposit("joe", 100)
        return bank.deposit("joe", 100)

    monkeypatch.setattr(database, "transact", lose_the_reply)
    assert attempt(None, method) == 100
    assert balances(postgres) == {"joe": 100}


def test_rows_of_release_0_4_deduplicate(bank, postgres):
    postgres.sql("""INSERT INTO calls VALUES ('paid', '{"result": 7}'), ('refused', '{"error": "no funds"}')""")
    assert attempt("paid", pay, bank, ["joe", "ann"]) == [7, 100]
    with pytest.raises(ValueError, match="no funds"):
        attempt("refused", bank.deposit, "joe", 100)
    assert balances(postgres) == {"ann": 100}


def test_deferred_constraint_is_a_stored_refusal(database, postgres):
    database.create(
        "CREATE TABLE seats (number int UNIQUE DEFERRABLE INITIALLY DEFERRED); INSERT INTO seats VALUES (1)"
    )

    def book(db):
        return db.execute("INSERT INTO seats VALUES (1)").rowcount

    for _ in range(2):
        with pytest.raises(ValueError, match="duplicate key"):
            attempt("booking", database.once, book)
        postgres.sql("DELETE FROM seats")  # the retry is refused although the seat is free


def test_behind_a_pooler(open_bank, bank, postgres):
    """Two servers take turns on one session of the database, often enough for psycopg to prepare statements."""
    with run_pgbouncer(postgres.directory) as url:
        servers = [open_bank(url), open_bank(url)]
        for server in servers * 20:
            attempt(None, server.deposit, "joe", 1)
    assert balances(postgres) == {"joe": 40}


class Address:
    """A directory whose socket leads to one server. Like a DNS name, it decides only for new connections."""

    def __init__(self, directory):
        self.directory = directory
        Path(directory).chmod(0o755)

    def point_to(self, server):
        link = Path(self.directory, "link")
        link.symlink_to(Path(server.directory, ".s.PGSQL.5432"))
        link.replace(Path(self.directory, ".s.PGSQL.5432"))


def test_switchover(open_bank, background):
    """The old primary returns as a standby before the address moves."""
    with contextlib.ExitStack() as stack:
        old = stack.enter_context(run_postgres())
        new = stack.enter_context(run_postgres(standby_of=old))
        address = Address(stack.enter_context(tempfile.TemporaryDirectory()))
        address.point_to(old)
        direct = open_bank(url_of(address.directory))
        pooled = open_bank(stack.enter_context(run_pgbouncer(address.directory)))
        with_both_hosts = open_bank(url_of(old.directory, new.directory))
        assert attempt("first", direct.deposit, "joe", 10) == 10

        old.switch_over(new)
        for check in [background(bank.database.check) for bank in (direct, pooled)]:
            with pytest.raises(TimeoutError, match="no writable database"):
                check.result()
        assert attempt(None, with_both_hosts.deposit, "joe", 1) == 11

        address.point_to(new)
        assert attempt(None, direct.deposit, "joe", 1) == 12
        assert attempt(None, pooled.deposit, "joe", 1) == 13
        assert attempt("first", pooled.deposit, "joe", 10) == 10
        assert balances(new) == {"joe": 13}


def test_pooler_that_first_met_a_standby(open_bank):
    """PgBouncer tells each client what its first server has said about itself."""
    with (
        run_postgres() as old,
        run_postgres(standby_of=old) as new,
        run_pgbouncer(new.directory) as url,
    ):
        psycopg.connect(url).close()
        new.sql("SELECT pg_promote()")
        assert attempt(None, open_bank(url).deposit, "joe", 1) == 1
