"""Transactions that take effect once, however often their call is retried. Nothing here is specific to the bank."""

import logging
import math
import random
import time
from collections.abc import Callable
from datetime import timedelta
from typing import Any, TypeVar, cast

import psycopg
import pyro_cluster as pc
from psycopg.types.json import Json
from psycopg_pool import ConnectionPool

T = TypeVar("T")
log = logging.getLogger(__name__)

TIMEOUT = 10.0  # seconds, for work without a caller's deadline
RETENTION = timedelta(days=1)  # of call ids: longer than any deadline, and than any pause of a server

# SQLSTATEs: lost connection, idle timeout, deadlock, too many connections, lock timeout, cancellation or shutdown.
TRANSIENT = ("08", "25P03", "40", "53300", "55P03", "57")

# PostgreSQL ends the transaction of a paused server, which would otherwise keep its locks. Waits for locks end sooner,
# so that the other transactions of that server do not take the lock in turn.
LIMITS = """
SELECT set_config('idle_in_transaction_session_timeout', '2s', true),
       set_config('lock_timeout', '500ms', true),
       set_config('statement_timeout', %s, true)
"""
CALLS = """
CREATE TABLE IF NOT EXISTS calls (
    id      text PRIMARY KEY,
    outcome json,
    created timestamptz NOT NULL DEFAULT now(),
    UNIQUE (created, id)  -- the index for pruning; CREATE INDEX IF NOT EXISTS would block writes at each start
)
"""
# Waits for a concurrent attempt of the call to end. Returns the outcome that an attempt has committed, or NULL.
CLAIM = "INSERT INTO calls (id) VALUES (%s) ON CONFLICT (id) DO UPDATE SET outcome = calls.outcome RETURNING outcome"
PRUNE = """
DELETE FROM calls WHERE id IN (SELECT id FROM calls WHERE created < now() - %s LIMIT 1000 FOR UPDATE SKIP LOCKED)
"""


class Database:
    def __init__(self, url: str, connections: int) -> None:
        # Without these, a database host that vanishes would block a connection for many minutes.
        tcp = {"connect_timeout": 3, "tcp_user_timeout": 3000, "keepalives_idle": 1, "keepalives_interval": 1}
        # The pool's backoff starts over after reconnect_timeout, so it recovers quickly from a long outage.
        self.pool = ConnectionPool(url, kwargs=tcp, min_size=1, max_size=connections, reconnect_timeout=2, open=True)

    def create(self, schema: str) -> None:
        def work(db: psycopg.Connection) -> None:
            db.execute("SELECT pg_advisory_xact_lock(hashtext('schema'))")  # IF NOT EXISTS alone races
            db.execute(CALLS)
            db.execute(schema)

        self.transact(work)

    def transact(self, work: Callable[[psycopg.Connection], T], timeout: float | None = None) -> T:
        """Run work in a transaction, and retry until the timeout. Work may commit twice if a connection breaks."""
        deadline = time.monotonic() + (TIMEOUT if timeout is None else timeout)
        cause = None
        while (left := deadline - time.monotonic()) > 0:
            try:
                with self.pool.connection(timeout=left) as db:  # commits at the end
                    db.execute(LIMITS, [f"{math.ceil(left * 1000)}ms"])
                    return work(db)
            except (psycopg.OperationalError, psycopg.errors.IdleInTransactionSessionTimeout) as error:
                if error.sqlstate and not error.sqlstate.startswith(TRANSIENT):
                    raise
                cause = error
                time.sleep(random.uniform(0.01, 0.1))
        raise TimeoutError("the database did not answer in time: the outcome is unknown") from cause

    def once(self, work: Callable[[psycopg.Connection], T]) -> T:
        """Commit work once for the current call. Every attempt gets its result, which must be JSON, or its ValueError."""
        call = pc.current_call()

        def attempt(db: psycopg.Connection) -> Any:
            [(outcome,)] = db.execute(CLAIM, [call.id])
            if outcome is None:
                try:
                    with db.transaction():  # a savepoint: a refusal undoes the work, and keeps the claim
                        outcome = {"result": work(db)}
                except (
                    ValueError,
                    psycopg.DataError,
                    psycopg.IntegrityError,
                    psycopg.errors.ProgramLimitExceeded,
                ) as error:
                    outcome = {"error": str(error)}
                db.execute("UPDATE calls SET outcome = %s WHERE id = %s", [Json(outcome), call.id])
            return outcome

        outcome = self.transact(attempt, call.time_left)
        if "error" in outcome:
            raise ValueError(outcome["error"])  # only after the commit, or another attempt might succeed
        return cast(T, outcome["result"])

    def check(self) -> None:
        """Raise if the database does not answer."""
        self.transact(lambda db: db.execute("SELECT 1"), timeout=2)

    def prune_forever(self) -> None:
        """Delete old call ids in batches. All servers may do so at once."""
        while True:
            try:
                while self.transact(lambda db: db.execute(PRUNE, [RETENTION]).rowcount):
                    pass
            except (TimeoutError, psycopg.Error) as error:
                log.warning("cannot prune call ids: %s", error)
            time.sleep(60)
