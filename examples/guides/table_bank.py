"""A bank that keeps its accounts in a table. Start it three times."""

import logging
from dataclasses import dataclass
from decimal import Decimal

import pyro_cluster as pc


@dataclass
class Account:
    balance: Decimal


@pc.typed
class Bank:
    def __init__(self) -> None:
        self.accounts: pc.Table[str, Account] = pc.Table()

    def open_accounts(self, balances: dict[str, Decimal]) -> None:
        for name, balance in balances.items():
            if name not in self.accounts:  # so that a second import resets no account
                self.accounts[name] = Account(balance)

    def transfer(self, source: str, target: str, amount: Decimal) -> None:
        if not 0 < amount <= self.accounts[source].balance:
            raise ValueError(f"{source} cannot pay {amount}")
        self.accounts[source].balance -= amount
        self.accounts[target].balance += amount  # a KeyError here undoes the line above

    @pc.read_only
    def balance(self, name: str) -> Decimal:
        return self.accounts[name].balance

    @pc.read_only
    def count(self) -> int:
        return len(self.accounts)

    @pc.read_only
    def total(self) -> Decimal:
        return sum((account.balance for account in self.accounts.values()), Decimal(0))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("accounts", Bank(), replicated=True)
