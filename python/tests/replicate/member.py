"""A stock Pyro5 server of a bank: member.py PORT [TRAIT...].  It ends with its standard input."""

import os
import random
import sys
import threading
import time

import Pyro5.api
import Pyro5.errors
import values

port, traits = int(sys.argv[1]), sys.argv[2:]
released = threading.Event()
reports = []


@Pyro5.api.expose
class Account:
    def deposit(self, amount):
        return amount


@Pyro5.api.expose
class Bank:
    def __init__(self):
        self._state = {}

    def get_state(self):
        if "no-state" in traits:
            raise RuntimeError("the state is not loaded yet")
        return self._state

    def set_state(self, state):
        self._state = state

    def deposit(self, name, amount):
        self._state[name] = self._state.get(name, 0) + amount
        return self._state[name]

    def balances(self):
        return self._state

    def pay(self, name, amount):
        return self.deposit(name, -amount - (2 if "new" in traits else 1))

    if "new" in traits:

        def bonus(self, name):
            return self.deposit(name, 100)

    def deposit_and_raise(self, name, amount):
        self.deposit(name, amount)
        raise ValueError("too late")

    @Pyro5.api.oneway
    def deposit_oneway(self, name, amount):
        self.deposit(name, amount)

    def draw(self, name):
        self._state[name] = random.randrange(10**9)

    def upload(self, document):
        return self.deposit("uploaded", len(document))

    def put(self, name, seed):
        self._state[name] = values.plain(seed)

    def put_unsavable(self, name, kind):
        self._state[name] = kind if "new" in traits else values.UNSAVABLE[kind]()

    def remove(self, name):
        self._state.pop(name, None)

    def describe(self):
        return values.describe(self._state)

    def open(self):
        account = Account()
        daemon.register(account)
        return account

    def names(self):
        return iter(list(self._state))

    def forbid(self):
        raise Pyro5.errors.SecurityError("not for you")

    def crash(self):
        os._exit(1)

    def block(self):
        released.wait()

    def report(self):
        reports.append(None)
        time.sleep(2)


@Pyro5.api.expose
class Control:
    def reports(self):
        return len(reports)


daemon = Pyro5.api.Daemon(host="127.0.0.1", port=port)
mode = next((trait for trait in traits if trait in ("session", "percall")), None)
daemon.register(Pyro5.api.behavior(instance_mode=mode)(Bank) if mode else Bank(), "bank")
daemon.register(Control(), "control")
print("serving", flush=True)  # it listens already, and the first call may end the process
threading.Thread(target=daemon.requestLoop, daemon=True).start()
sys.stdin.read()
os._exit(0)
