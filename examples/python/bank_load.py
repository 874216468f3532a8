"""A load test of the bank of bank.py: pyro-cluster loadtest run bank_load.py"""

from collections.abc import Generator
from decimal import Decimal
from random import Random
from typing import Any

import pyro_cluster as pc
from bank import Bank
from pyro_cluster import load

NAMES = ["ann", "bob", "cay"]
bank = pc.connect().proxy("bank", Bank)


@load.task(weight=3)
def look(rng: Random) -> None:
    assert bank.balance(rng.choice(NAMES)) >= 0


@load.task(expected=[ValueError])  # the bank refuses an amount of 0
def deposit(rng: Random) -> None:
    bank.deposit(rng.choice(NAMES), Decimal(rng.choice([0, 1, 1, 1])))


@load.around  # before the load, and after the last fault has healed
def each_deposit_counts_once() -> Generator[None, Any]:
    before = sum(map(bank.balance, NAMES))
    run = yield
    gain = sum(map(bank.balance, NAMES)) - before
    assert 0 < run["deposit"].ok <= gain <= run["deposit"].ok + run["deposit"].unknown
