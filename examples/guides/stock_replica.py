"""A stock Pyro5 server that pyro-cluster can replicate: python stock_replica.py PORT"""

import sys

import Pyro5.api


@Pyro5.api.expose
class Bank:
    def __init__(self) -> None:
        self._balances: dict[str, int] = {}

    def deposit(self, name: str, amount: int) -> int:
        self._balances[name] = self._balances.get(name, 0) + amount
        return self._balances[name]

    def balances(self) -> dict[str, int]:
        return self._balances

    def get_state(self) -> dict[str, int]:
        return self._balances

    def set_state(self, state: dict[str, int]) -> None:
        self._balances = state


if __name__ == "__main__":
    daemon = Pyro5.api.Daemon(port=int(sys.argv[1]))
    print("serving", daemon.register(Bank(), "bank"), flush=True)
    daemon.requestLoop()
