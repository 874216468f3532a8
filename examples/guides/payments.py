"""Payments that take effect once, even if their server dies. Start it twice: python payments.py"""

import contextlib
import logging
import sqlite3

import pyro_cluster as pc

SCHEMA = """
CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS payments (id TEXT PRIMARY KEY, paid INTEGER NOT NULL);
INSERT OR IGNORE INTO accounts VALUES ('ann', 100);
"""
DEBIT = "UPDATE accounts SET balance = balance - :amount WHERE name = :name AND balance >= :amount"


@pc.typed
class Payments:
    def __init__(self, path: str) -> None:
        self.path = path
        with self._connect() as db:
            db.executescript(SCHEMA)

    @pc.idempotent
    def pay(self, name: str, amount: int, key: str | None = None) -> bool:
        """Take the amount from an account, and report whether the account had enough."""
        if amount <= 0:
            raise ValueError("the amount must be positive")
        payment_id = key or pc.current_call().id
        with self._connect() as db:
            db.execute("BEGIN IMMEDIATE")  # attempts that overlap take turns
            earlier = db.execute("SELECT paid FROM payments WHERE id = ?", [payment_id]).fetchone()
            if earlier is not None:
                return bool(earlier[0])
            paid = db.execute(DEBIT, {"name": name, "amount": amount}).rowcount == 1
            db.execute("INSERT INTO payments VALUES (?, ?)", [payment_id, paid])
            db.commit()  # the debit and its record commit together
        return paid

    @pc.read_only
    def balance(self, name: str) -> int:
        with self._connect() as db:
            row = db.execute("SELECT balance FROM accounts WHERE name = ?", [name]).fetchone()
        return 0 if row is None else int(row[0])

    def _connect(self) -> contextlib.closing[sqlite3.Connection]:
        return contextlib.closing(sqlite3.connect(self.path))  # closing rolls back what has not committed


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("payments", Payments("payments.db"))
