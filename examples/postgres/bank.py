"""A bank in PostgreSQL, with stateless servers. Start several: DATABASE_URL=postgresql:///bank python bank.py"""

import logging
import os
import threading

import psycopg
import pyro_cluster as pc
from database import Database

CONCURRENCY = 8
SCHEMA = "CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0))"
DEPOSIT = """
INSERT INTO accounts VALUES (%s, %s)
ON CONFLICT (name) DO UPDATE SET balance = accounts.balance + excluded.balance RETURNING balance
"""
# All transfers lock in the same order, so they cannot deadlock.
LOCK = "SELECT name, balance FROM accounts WHERE name IN (%s, %s) ORDER BY name FOR UPDATE"
ADD = "UPDATE accounts SET balance = balance + %s WHERE name = %s"


@pc.typed
class Bank:
    """Amounts are in cents."""

    def __init__(self, database: Database) -> None:
        self.database = database

    @pc.idempotent
    def deposit(self, name: str, amount: int) -> int:
        """Return the new balance. The first deposit opens the account."""
        if amount <= 0:
            raise ValueError(f"the amount must be positive, got {amount}")

        def work(db: psycopg.Connection) -> int:
            [(balance,)] = db.execute(DEPOSIT, [name, amount])
            return int(balance)

        return self.database.once(work, f"deposit {amount} to {name!r}")

    @pc.idempotent
    def transfer(self, source: str, target: str, amount: int) -> int:
        """Return the new balance of the source."""
        if amount <= 0 or source == target:
            raise ValueError("a transfer needs a positive amount and two different accounts")

        def work(db: psycopg.Connection) -> int:
            balances: dict[str, int] = dict(db.execute(LOCK, [source, target]).fetchall())
            for name in (source, target):
                if name not in balances:
                    raise ValueError(f"there is no account {name!r}")
            if balances[source] < amount:
                raise ValueError(f"insufficient funds: {source!r} has {balances[source]}")
            db.execute(ADD, [-amount, source])
            db.execute(ADD, [amount, target])
            return balances[source] - amount

        return self.database.once(work, f"transfer {amount} from {source!r} to {target!r}")

    @pc.read_only
    def balance(self, name: str) -> int:
        def work(db: psycopg.Connection) -> int:
            row = db.execute("SELECT balance FROM accounts WHERE name = %s", [name]).fetchone()
            return int(row[0]) if row else 0

        return self.database.transact(work, pc.current_call().time_left)


def main() -> None:
    logging.basicConfig(level=logging.INFO)
    logging.getLogger("psycopg.pool").setLevel(logging.WARNING)
    database = Database(os.environ["DATABASE_URL"], CONCURRENCY + 2)  # the health check and pruning need one each
    with database.pool:
        database.create(SCHEMA)
        threading.Thread(target=database.prune_forever, daemon=True).start()
        pc.serve("bank", Bank(database), health=database.check, max_concurrency=CONCURRENCY)


if __name__ == "__main__":
    main()
