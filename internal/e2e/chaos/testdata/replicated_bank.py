"""The bank of examples/replicated, which also counts how often it has run each transfer."""
import sys
import threading

import Pyro5.api

from bank import Bank


@Pyro5.api.expose
class CountingBank(Bank):
    def __init__(self):
        super().__init__()
        self._runs = {}

    def move(self, call, source, target, amount):
        self._runs[call] = self._runs.get(call, 0) + 1
        return self.transfer(source, target, amount)

    def runs(self):
        return self._runs

    def get_state(self):
        return self._accounts, self._runs

    def set_state(self, state):
        self._accounts, self._runs = state


threading.Thread(target=lambda: (sys.stdin.read(), __import__("os")._exit(0)), daemon=True).start()
daemon = Pyro5.api.Daemon(host=sys.argv[1], port=int(sys.argv[2]))
print("serving", daemon.register(CountingBank(), "bank"), flush=True)
daemon.requestLoop()
