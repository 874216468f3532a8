"""A bank whose accounts survive its pods."""

import logging

import pyro_cluster as pc


@pc.atomic
class Bank:
    def __init__(self) -> None:
        self.accounts: pc.Table[str, int] = pc.Table()

    def deposit(self, name: str, amount: int) -> int:
        if amount <= 0:
            raise ValueError(f"the amount must be positive, got {amount}")
        self.accounts[name] = self.balance(name) + amount
        return self.accounts[name]

    @pc.read_only
    def balance(self, name: str) -> int:
        return self.accounts.get(name, 0)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    # An account counts as about 20 bytes, but takes 150 more in memory. So this limit refuses a call at
    # about 400,000 accounts, well before the pod's limit of 256 MiB gets it killed.
    pc.serve("bank", Bank(), replicated=True, http_port=8080, max_table_bytes=8 << 20)
