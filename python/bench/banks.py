"""Compares a bank that has a pc.Table with stateless servers over PostgreSQL. `make bench-peers` runs it.

Each bank has three servers and three copies of its data, and syncs two copies before it answers a deposit. The callers
are threads of one Python client. The banks take turns, and each must have counted every deposit once at the end.
"""

import argparse
import contextlib
import multiprocessing
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import psycopg
import pyro_cluster as pc
from figures import median, print_head, print_row, ratio
from postgres_cluster import replicated_postgres
from pyro_cluster._settings._duration import parse_duration
from pyro_cluster.testing import LocalCluster

ACCOUNTS = [f"account{number}" for number in range(1000)]
PEER = "PostgreSQL"
OWN = "pyro-cluster"
SERVERS = 3

serving = contextlib.ExitStack()  # keeps the server of this process open


@pc.typed
class Bank:
    def __init__(self) -> None:
        self.accounts: pc.Table[str, Decimal] = pc.Table()

    def deposit(self, name: str, amount: Decimal) -> Decimal:
        self.accounts[name] = self.balance(name) + amount
        return self.accounts[name]

    @pc.read_only
    def balance(self, name: str) -> Decimal:
        return self.accounts.get(name, Decimal(0))


@pc.typed
class SqlBank:
    """It has no failover and no idempotency keys, and its reads ask no quorum. All of that favours it."""

    def __init__(self, url: str) -> None:
        self._url = url
        self._thread = threading.local()

    def deposit(self, name: str, amount: Decimal) -> Decimal:
        return self._query("UPDATE accounts SET balance = balance + %s WHERE name = %s RETURNING balance", amount, name)

    @pc.read_only
    def balance(self, name: str) -> Decimal:
        return self._query("SELECT balance FROM accounts WHERE name = %s", name)

    def _query(self, sql: str, *values: object) -> Decimal:
        if not hasattr(self._thread, "connection"):
            self._thread.connection = psycopg.connect(self._url, autocommit=True, client_encoding="utf8")
        balance: Decimal = self._thread.connection.execute(sql, values).fetchone()[0]
        return balance


def serve(nodes: str, name: str, url: str | None) -> None:
    cluster = serving.enter_context(pc.connect(nodes))
    bank = SqlBank(url) if url else Bank()
    serving.enter_context(pc.Server(name, bank, cluster=cluster, replicated=not url))


class Teller:
    """Calls one bank, and counts its deposits."""

    def __init__(self, bank: Bank) -> None:
        self._bank = bank
        self._deposits: list[None] = []  # an atomic counter

    def deposit(self) -> None:
        self._bank.deposit(random.choice(ACCOUNTS), Decimal(1))
        self._deposits.append(None)

    def read(self) -> None:
        self._bank.balance(random.choice(ACCOUNTS))

    def audit(self) -> None:
        total = sum(map(self._bank.balance, ACCOUNTS))
        if total != len(self._deposits):
            sys.exit(f"{self._bank} has {total} after {len(self._deposits)} deposits")


WORKLOADS = {
    "deposits, 1 caller": (Teller.deposit, 1),
    "deposits, 16 callers": (Teller.deposit, 16),
    "reads, 1 caller": (Teller.read, 1),
    "reads, 16 callers": (Teller.read, 16),
}


@contextlib.contextmanager
def open_bank(nodes: LocalCluster, name: str, url: str | None = None) -> Iterator[Teller]:
    with contextlib.ExitStack() as stack:
        for _ in range(SERVERS):
            process = stack.enter_context(multiprocessing.get_context("spawn").Pool(1))
            process.apply_async(serve, [nodes.address, name, url]).get(60)
        cluster = stack.enter_context(pc.connect(nodes.address))
        teller = Teller(cluster.proxy(name, Bank))
        yield teller
        teller.audit()


def rate(teller: Teller, call: Callable[[Teller], None], callers: int, seconds: float) -> float:
    def keep_calling(until: float) -> int:
        calls = 0
        while time.perf_counter() < until:
            call(teller)
            calls += 1
        return calls

    with ThreadPoolExecutor(callers) as threads:
        began = time.perf_counter()
        calls = sum(threads.map(keep_calling, [began + seconds] * callers))
        return calls / (time.perf_counter() - began)


def compare(tellers: dict[str, Teller], rounds: int, seconds: float, only_writes: bool) -> None:
    for workload, (call, callers) in WORKLOADS.items():
        if only_writes and call is Teller.read:
            continue
        rates: dict[str, list[float]] = {system: [] for system in tellers}
        for teller in tellers.values():
            rate(teller, call, callers, seconds / 3)  # makes the connections
        for _ in range(rounds):
            for system, teller in tellers.items():
                rates[system].append(rate(teller, call, callers, seconds))
        print_row(workload, median(rates[PEER]), median(rates[OWN]), ratio(rates[OWN], rates[PEER]))


def create_accounts(url: str) -> str:
    """Return the version of PostgreSQL."""
    with psycopg.connect(url, client_encoding="utf8") as database:
        database.execute("CREATE TABLE accounts (name text PRIMARY KEY, balance numeric)")
        database.execute("INSERT INTO accounts SELECT unnest(%s::text[]), 0", [ACCOUNTS])
        major, minor = divmod(database.info.server_version, 10_000)
    return f"{major}.{minor}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-postgres", type=Path, required=True, help="the directory of initdb")
    parser.add_argument("-only-writes", action="store_true")
    parser.add_argument("-rounds", type=int, default=5)
    parser.add_argument("-duration", type=parse_duration, default="3s", help="of one measurement")
    options = parser.parse_args()
    if options.rounds < 1 or (options.duration or 0) <= 0:
        parser.error("want at least one round, and a duration such as 3s")

    with contextlib.ExitStack() as stack:
        url = stack.enter_context(replicated_postgres(options.postgres))
        version = create_accounts(url)
        nodes = stack.enter_context(LocalCluster())
        # The stateless servers need nodes only to be found.
        tellers = {PEER: stack.enter_context(open_bank(nodes, PEER, url))}
        tellers[OWN] = stack.enter_context(open_bank(nodes, OWN))
        print_head("per second", f"{PEER} {version}", OWN, "ratio")
        compare(tellers, options.rounds, options.duration, options.only_writes)


if __name__ == "__main__":
    main()
