"""A bank whose balances survive its servers. Start it three times."""

import logging

import pyro_cluster as pc


class Bank:
    def __init__(self) -> None:
        self.balances: dict[str, int] = {}

    def deposit(self, name: str, amount: int) -> int:
        self.balances[name] = self.balances.get(name, 0) + amount
        return self.balances[name]

    def transfer(self, source: str, target: str, amount: int) -> None:
        if not 0 < amount <= self.balances[source]:
            raise ValueError(f"{source} cannot pay {amount}")
        self.balances[source] -= amount
        self.balances[target] += amount  # a KeyError here undoes the line above

    @pc.read_only
    def balance(self, name: str) -> int:
        return self.balances[name]


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("bank", Bank(), replicated=True)
