"""A bank that keeps its accounts in memory.  Start it on three machines, or with three ports:

    python bank.py localhost 7001

and make the three one bank:

    pyro-cluster replicate bank --state get_state,set_state PYRO:bank@localhost:7001 PYRO:bank@localhost:7002 PYRO:bank@localhost:7003
"""
import sys

import Pyro5.api


@Pyro5.api.expose
class Bank:
    def __init__(self):
        self._accounts = {}

    def deposit(self, name, amount):
        self._accounts[name] = self._accounts.get(name, 0) + amount
        return self._accounts[name]

    def transfer(self, source, target, amount):
        if self._accounts.get(source, 0) < amount:
            raise ValueError(source + " has not enough money")
        self._accounts[source] -= amount
        return self.deposit(target, amount)

    def balances(self):
        return self._accounts

    def get_state(self):
        return self._accounts

    def set_state(self, state):
        self._accounts = state


if __name__ == "__main__":
    daemon = Pyro5.api.Daemon(host=sys.argv[1], port=int(sys.argv[2]))
    print("serving", daemon.register(Bank(), "bank"), flush=True)
    daemon.requestLoop()
