"""A stock member of the group "bank": rolling_member.py NAME.

On SIGTERM it leaves the group, waits until no client is connected any more, and ends.
"""
import signal
import sys
import threading

import Pyro5.api

NAME = sys.argv[1]


@Pyro5.api.expose
class Bank:
    def __init__(self):
        self.lock, self.ran = threading.Lock(), 0

    def deposit(self, amount):
        with self.lock:
            self.ran += 1
        return amount


class Daemon(Pyro5.api.Daemon):
    clients, changed = 0, threading.Condition()

    def count(self, n):
        with self.changed:
            self.clients += n
            self.changed.notify()

    def validateHandshake(self, conn, data):
        self.count(1)
        return super().validateHandshake(conn, data)

    def clientDisconnect(self, conn):
        self.count(-1)


bank, stop = Bank(), threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stop.set())
daemon = Daemon()
uri = daemon.register(bank)
threading.Thread(target=daemon.requestLoop, daemon=True).start()
with Pyro5.api.locate_ns() as ns:
    ns.register(NAME, uri, metadata={"group:bank"})
print("serving", uri, flush=True)
stop.wait()
with Pyro5.api.locate_ns() as ns:
    ns.remove(NAME)
with daemon.changed:
    daemon.changed.wait_for(lambda: daemon.clients == 0)
print("ran", bank.ran, flush=True)
