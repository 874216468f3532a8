"""Transactions that take effect once, however often their call is retried. Nothing here is specific to the bank.

Servers follow a switchover, whether a DNS name or a proxy moves, or the URL lists several hosts. If one name resolves
to the primary and its standbys at once, add target_session_attrs=read-write to the URL.

PgBouncer works in transaction mode, as long as your work leaves no setting or lock behind. Work must not pause for 2 s
between statements, or PostgreSQL ends its transaction.
"""

import logging
import math
import random
import threading
import time
import weakref
from collections.abc import Callable
from datetime import timedelta
from typing import Any, cast

import psycopg
import pyro_cluster as pc
from psycopg.conninfo import conninfo_to_dict
from psycopg.types.json import Json
from psycopg_pool import ConnectionPool

log = logging.getLogger(__name__)

TIMEOUT = 10.0  # seconds, for work without a caller's deadline
RETENTION = timedelta(days=1)  # How long call ids are kept: longer than any deadline, and than any pause of a server.

# SQLSTATEs: lost connection, idle timeout, deadlock, too many connections, lock timeout, cancellation or shutdown.
TRANSIENT = ("08", "25P03", "40", "53300", "55P03", "57")

# PostgreSQL ends the transaction of a paused server, which would otherwise keep its locks. Waits for locks end sooner,
# so that the other transactions of that server do not take the lock in turn. The first column detects a standby.
LIMITS = """
SELECT current_setting('transaction_read_only')::boolean,
       set_config('idle_in_transaction_session_timeout', '2s', true),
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


def claim_and_run(
    db: psycopg.Connection, key: str, label: str | None, work: Callable[[psycopg.Connection], Any]
) -> dict[str, Any]:
    """Return the outcome that is stored under the key. If there is none, run work and store its outcome."""
    [(stored,)] = db.execute(CLAIM, [key])
    if stored is not None:
        return dict(stored)
    try:
        with db.transaction():  # a savepoint: a refusal undoes the work, and keeps the claim
            outcome = {"label": label, "result": work(db)}
            db.execute("SET CONSTRAINTS ALL IMMEDIATE")  # a deferred one would fail the commit, and undo the claim
    except (ValueError, psycopg.DataError, psycopg.IntegrityError, psycopg.errors.ProgramLimitExceeded) as error:
        outcome = {"label": label, "error": str(error)}
    # JSON changes tuples and keys, so this attempt too returns what is stored.
    [(stored,)] = db.execute("UPDATE calls SET outcome = %s WHERE id = %s RETURNING outcome", [Json(outcome), key])
    return dict(stored)


class Writes:
    """The writes that one attempt of a call has made."""

    def __init__(self) -> None:
        self.count = 0
        self.running = threading.Lock()


WRITES: weakref.WeakKeyDictionary[pc.CallInfo, Writes] = weakref.WeakKeyDictionary()


class Database:
    def __init__(self, url: str, connections: int) -> None:
        options: dict[str, Any] = {
            # Without these, a database host that vanishes would block a connection for many minutes.
            "connect_timeout": 3,
            "tcp_user_timeout": 3000,
            "keepalives_idle": 1,
            "keepalives_interval": 1,
            # A pooler such as PgBouncer may run each transaction in another session, which lacks prepared statements.
            "prepare_threshold": None,
        }
        # This finds the primary among several hosts. A single one may be PgBouncer, which calls itself read-only for
        # good if its first server was a standby; so there each transaction checks for itself.
        if "," in str(conninfo_to_dict(url).get("host")):
            options["target_session_attrs"] = "read-write"
        # The pool's backoff starts over after reconnect_timeout, so it recovers quickly from a long outage.
        self.pool = ConnectionPool(
            url, kwargs=options, min_size=1, max_size=connections, reconnect_timeout=2, open=True
        )

    def create(self, schema: str) -> None:
        def work(db: psycopg.Connection) -> None:
            db.execute("SELECT pg_advisory_xact_lock(hashtext('schema'))")  # IF NOT EXISTS alone races
            db.execute(CALLS)
            db.execute(schema)

        self.transact(work)

    def transact[T](self, work: Callable[[psycopg.Connection], T], timeout: float | None = None) -> T:
        """Run work in a transaction, and retry until the timeout. Work may commit twice if a connection breaks."""
        deadline = time.monotonic() + (TIMEOUT if timeout is None else timeout)
        cause = None
        while (left := deadline - time.monotonic()) > 0:
            try:
                with self.pool.connection(timeout=left) as db:  # commits at the end
                    [(is_read_only, *_)] = db.execute(LIMITS, [f"{math.ceil(left * 1000)}ms"])
                    if is_read_only:
                        # Only a new connection can reach the new primary. Closing this one within its transaction
                        # makes a pooler drop its own connection to the standby, too.
                        db.close()
                        raise psycopg.OperationalError("the database is read-only")
                    return work(db)
            except (psycopg.OperationalError, psycopg.errors.IdleInTransactionSessionTimeout) as error:
                if error.sqlstate and not error.sqlstate.startswith(TRANSIENT):
                    raise
                cause = error
                time.sleep(random.uniform(0.01, 0.1))
        raise TimeoutError("no writable database answered in time: the outcome is unknown") from cause

    def once[T](self, work: Callable[[psycopg.Connection], T], label: str | None = None) -> T:
        """Commit work once for the current call. Every attempt gets its result, which must be JSON, or its ValueError.

        A call may make several writes, each in its own transaction. All but the first need a label that says what they
        do, so that a retry which makes them in another order raises instead of skipping the wrong one.
        """
        call = pc.current_call()
        writes = WRITES.setdefault(call, Writes())
        if not writes.running.acquire(blocking=False):
            raise RuntimeError("once() is already running for this call: make its writes one after the other")
        try:
            number = writes.count + 1
            if number > 1 and label is None:
                raise RuntimeError("this call has made a write already: give once() a label, or do both in one work")
            key = call.id if number == 1 else f"{call.id}#{number}"
            outcome = self.transact(lambda db: claim_and_run(db, key, label, work), call.time_left)
            stored_label = outcome.get("label", label)  # Stored data: early rows have no label.
            if stored_label != label:
                raise RuntimeError(
                    f"write {number} of this call is {label!r}, but was {stored_label!r} in an earlier attempt: "
                    "every attempt must make the same writes in the same order"
                )
            writes.count = number  # not after a timeout, so that a method which tries again uses the same key
        finally:
            writes.running.release()
        if "error" in outcome:
            raise ValueError(outcome["error"])  # only after the commit, or another attempt might succeed
        return cast(T, outcome["result"])

    def check(self) -> None:
        """Raise if the database does not answer, or is a standby."""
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
