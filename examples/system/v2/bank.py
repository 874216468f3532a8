"""The next version of bank.py, in which each account remembers its highest balance."""

import logging
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pyro_cluster as pc

HOUSE = "house"  # the account that gets the fees


class NoFunds(Exception):
    """The payer has too little money."""


@dataclass
class Account:
    balance: Decimal = Decimal(0)
    highest: Decimal = Decimal(0)

    def __setstate__(self, state: dict[str, Any]) -> None:
        if "highest" not in state:  # the first version has written this record
            state["highest"] = state["balance"]
        vars(self).update(state)


@pc.atomic
@pc.typed
class Bank:
    def __init__(self) -> None:
        self.accounts: pc.Table[str, Account] = pc.Table()
        self.transfers = 0
        self.without_receipt: pc.Table[int, str] = pc.Table()

    def deposit(self, name: str, amount: Decimal) -> None:
        account = self.accounts.setdefault(name, Account())
        account.balance += amount
        account.highest = max(account.highest, account.balance)

    def transfer(self, payer: str, payee: str, amount: Decimal, fee: Decimal) -> int:
        if self.balance(payer) < amount + fee:
            raise NoFunds(f"{payer} cannot pay {amount}")
        self.accounts[payer].balance -= amount + fee
        self.deposit(payee, amount)
        self.deposit(HOUSE, fee)
        self.transfers += 1
        self.without_receipt[self.transfers] = payer
        pc.current_call().publish("transfers", {"number": self.transfers, "payer": payer})
        return self.transfers

    def note_receipt(self, number: int) -> None:
        self.without_receipt.pop(number, None)  # a job may run twice

    @pc.read_only
    def balance(self, name: str) -> Decimal:
        return self.accounts.get(name, Account()).balance

    @pc.read_only
    def total(self) -> Decimal:
        return sum((account.balance for account in self.accounts.values()), Decimal(0))

    @pc.read_only
    def count_transfers(self) -> int:
        return self.transfers

    @pc.read_only
    def count_missing_receipts(self) -> int:
        return len(self.without_receipt)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with pc.connect(timeout=60) as cluster:
        cluster.create_topic("transfers")
    pc.serve("bank", Bank(), replicated=True)
