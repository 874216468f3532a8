"""Opens 100,000 accounts in the bank of table_bank.py, and moves money between them."""

from decimal import Decimal

import pyro_cluster as pc
from table_bank import Bank

ACCOUNTS = 100_000
PER_CALL = 10_000

with pc.connect() as cluster:
    bank = cluster.proxy("accounts", Bank, timeout=60)  # the default of 10 s is tight for bulk work

    for first in range(0, ACCOUNTS, PER_CALL):
        numbers = range(first, first + PER_CALL)
        bank.open_accounts({f"account-{number}": Decimal(100) for number in numbers})
    print("accounts:", bank.count())

    bank.transfer("account-1", "account-2", Decimal(30))
    try:
        bank.transfer("account-1", "nobody", Decimal(30))
    except KeyError as error:
        print("no such account:", error)

    print("account-1:", bank.balance("account-1"))
    print("total:", bank.total())
