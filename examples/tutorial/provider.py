"""Stands in for a payment provider outside the cluster. Run it to list the charges."""

import os
import signal
import sqlite3
from contextlib import closing
from decimal import Decimal


def connect() -> sqlite3.Connection:
    database = sqlite3.connect("charges.db", isolation_level=None)
    database.execute("CREATE TABLE IF NOT EXISTS charges (key TEXT UNIQUE, customer TEXT, amount TEXT)")
    return database


def charge(customer: str, amount: Decimal, key: str | None = None) -> None:
    """Charge a card. Like a real provider, ignore a charge whose key has been seen."""
    with closing(connect()) as database:
        database.execute("INSERT OR IGNORE INTO charges VALUES (?, ?, ?)", (key, customer, str(amount)))
    if os.path.exists("crash"):  # die at the worst moment: the card is charged, and the caller has no reply
        os.remove("crash")
        os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    for customer, amount in connect().execute("SELECT customer, amount FROM charges"):
        print(customer, amount)
