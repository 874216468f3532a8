"""A bank, as a replica. Usage: pyro_bank.py NODES [dict]"""

import dataclasses
import os
import sys
import threading
from collections.abc import MutableMapping

import pyro_cluster as pc


@dataclasses.dataclass
class Account:
    owner: str
    balance: int


class Bank:
    def __init__(self) -> None:
        self.accounts: MutableMapping[str, Account] = {} if "dict" in sys.argv[2:] else pc.Table()

    def open(self, first: int, last: int) -> None:
        for number in range(first, last):
            self.accounts[f"account{number}"] = Account(f"owner{number}", 0)

    def deposit(self, number: int, amount: int) -> int:
        account = self.accounts[f"account{number}"]
        account.balance += amount
        return account.balance

    @pc.read_only
    def total(self) -> int:
        return sum(account.balance for account in self.accounts.values())

    @pc.read_only
    def pid(self) -> int:
        return os.getpid()


with pc.Server("bank", Bank(), replicated=True, cluster=sys.argv[1], host="127.0.0.1") as server:
    server.ready.wait()
    print("ready", server.uri, flush=True)
    threading.Event().wait()
