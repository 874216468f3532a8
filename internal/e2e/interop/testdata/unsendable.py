"""A stock daemon whose methods return what cannot be sent or read: unsendable.py Pyro5|Pyro4.  Prints the URI of its object."""
import importlib
import numbers
import sys

import checks

checks.end_with_parent()
api = importlib.import_module({"Pyro5": "Pyro5.api", "Pyro4": "Pyro4"}[sys.argv[1]])
if sys.argv[1] == "Pyro4":
    api.config.SERIALIZERS_ACCEPTED = {"serpent", "json", "marshal", "msgpack"}


class Float32(numbers.Number):
    """A number like numpy.float32: neither a float nor an object with attributes."""
    __slots__ = ()
    __hash__ = None

    def __str__(self):
        return "0.5"


@api.expose
class Thing(object):
    runs = 0

    def take_runs(self):
        runs, Thing.runs = Thing.runs, 0
        return runs

    def number(self):
        Thing.runs += 1
        return Float32()

    @property
    def attribute(self):
        Thing.runs += 1
        return Float32()

    def lock(self):
        Thing.runs += 1
        return object()

    def deep(self):
        Thing.runs += 1
        value = []
        for _ in range(250):
            value = [value]
        return value

    def iterator(self):
        Thing.runs += 1
        return iter([1])

    def raises(self):
        Thing.runs += 1
        raise ValueError(Float32())

    def asks(self):
        """Gets an error of the reading of a request that is not its own."""
        Thing.runs += 1
        with api.Proxy(uri) as other:
            other._pyroSerializer = "json"
            return other.take({"__class__": "no.Such"})

    def take(self, value):
        Thing.runs += 1


api.config.ITER_STREAMING = False
with api.Daemon(host="127.0.0.1") as daemon:
    uri = daemon.register(Thing(), "thing")
    print("uri", uri, flush=True)
    daemon.requestLoop()
