"""A load test of the bank of table_bank.py, which must keep its money."""

from collections.abc import Generator
from decimal import Decimal
from random import Random

import pyro_cluster as pc
from pyro_cluster import load
from table_bank import Bank

NAMES = [f"account-{number}" for number in range(100)]
OPENING = Decimal("100.25")
bank = pc.connect().proxy("accounts", Bank)


@load.task(weight=9, expected=[ValueError])  # the payer may have too little
def transfer(rng: Random) -> None:
    source, target = rng.sample(NAMES, 2)
    bank.transfer(source, target, Decimal(rng.randrange(1, 1000)) / 100)


@load.task
def audit(rng: Random) -> None:
    total = bank.total()
    assert total == OPENING * len(NAMES), total


@load.around
def no_money_is_lost() -> Generator[None, object]:
    bank.open_accounts(dict.fromkeys(NAMES, OPENING))
    yield
    total = bank.total()
    assert total == OPENING * len(NAMES), total
