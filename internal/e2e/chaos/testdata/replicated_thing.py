"""An object with a state of many types, to be replicated.  Its class is registered, as many programs do, without an instance mode."""
import sys
import threading

import Pyro5.api


@Pyro5.api.expose
class Thing:
    def __init__(self):
        self._items = {}

    def put(self, key, value=None, *more, **named):
        self._items[key] = value
        return key, value, more, named

    def take(self, key):
        return self._items[key]

    @property
    def size(self):
        return len(self._items)

    @size.setter
    def size(self, n):
        while len(self._items) > n:
            self._items.popitem()

    @Pyro5.api.oneway
    def drop(self, key):
        del self._items[key]

    def names(self):
        yield from self._items

    def colours(self):
        return {"red", "green", "blue"}  # whose order is another one in each process

    def get_state(self):
        return self._items

    def set_state(self, state):
        self._items = state


threading.Thread(target=lambda: (sys.stdin.read(), __import__("os")._exit(0)), daemon=True).start()
daemon = Pyro5.api.Daemon(host=sys.argv[1], port=int(sys.argv[2]))
print("serving", daemon.register(Thing, "thing"), flush=True)
daemon.requestLoop()
