"""Compares the time of a deposit to a dict and to a pc.Table, by the number of accounts.

No node runs, so the times lack the commit, which grows with the dict too.
"""

import logging
import statistics
import time
from collections.abc import MutableMapping
from decimal import Decimal

import pyro_cluster as pc
from pyro_cluster.testing import LocalReplica

SIZES = 100, 1_000, 4_000, 10_000
CALLS = 50


@pc.typed
class Bank:
    def __init__(self, accounts: MutableMapping[str, Decimal]) -> None:
        self.accounts = accounts

    def deposit(self, name: str, amount: Decimal) -> None:
        self.accounts[name] += amount


def median_milliseconds(accounts: MutableMapping[str, Decimal]) -> float:
    seconds = []
    with LocalReplica(Bank(accounts)) as replica:
        bank = replica.proxy()
        for _ in range(CALLS):
            began = time.perf_counter()
            bank.deposit("account-0", Decimal(1))
            seconds.append(time.perf_counter() - began)
    return 1000 * statistics.median(seconds)


def main() -> None:
    logging.disable()  # A large dict gets a warning.
    print("| accounts | dict, ms | table, ms | × table |\n|--:|--:|--:|--:|")
    for size in SIZES:
        balances = {f"account-{number}": Decimal(number) for number in range(size)}
        with_dict, with_table = median_milliseconds(balances), median_milliseconds(pc.Table(balances))
        print(f"| {size:,} | {with_dict:.1f} | {with_table:.1f} | {with_dict / with_table:.1f} |")


if __name__ == "__main__":
    main()
