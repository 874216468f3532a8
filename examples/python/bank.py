"""A bank whose accounts survive its servers. Start it three times: python bank.py"""

import logging
from decimal import Decimal

import pyro_cluster as pc


class Bank:
    def __init__(self) -> None:
        self.accounts: pc.Table[str, Decimal] = pc.Table()  # a dict that saves only what a call touches

    def deposit(self, name: str, amount: Decimal) -> Decimal:
        if amount <= 0:
            raise ValueError(f"the amount must be positive, got {amount}")
        self.accounts[name] = self.balance(name) + amount
        return self.accounts[name]

    @pc.read_only
    def balance(self, name: str) -> Decimal:
        return self.accounts.get(name, Decimal(0))


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("bank", Bank(), replicated=True)
