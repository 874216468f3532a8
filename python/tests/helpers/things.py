"""Stock Pyro5 servers for the tests of the client."""

import contextlib
import dataclasses
import socket
import threading
import uuid

import Pyro5.api
import pyro_cluster as pc
from waiting import wait_until

BOUND = 60


class Overdrawn(Exception):
    def __init__(self, account, *, by):
        super().__init__(account)
        self.by = by


@dataclasses.dataclass
class Point:
    x: int


@Pyro5.api.expose
class Thing:
    def __init__(self):
        self.runs = []
        self.drops = []
        self.entered, self.proceed = threading.Event(), threading.Event()
        self._size = 1

    def echo(self, value):
        return value

    def describe(self, value):
        return repr(value)

    def point(self):
        return Point(1)

    def __contains__(self, item):
        return item == "joe"

    def peer(self):
        return Pyro5.api.current_context.client_sock_addr[1]

    def fail(self, kind):
        class Local(Exception):
            pass

        raise {"key": KeyError("k"), "own": Overdrawn("joe", by=3), "local": Local(1), "stop": StopIteration(2)}[kind]

    def count(self, n):
        yield from range(n)

    def hold(self):
        self.entered.set()
        self.proceed.wait(BOUND)
        return "held"

    @Pyro5.api.oneway
    def notify(self):
        self.hold()

    def change(self):
        """Run, and lose the reply if the test says so."""
        context = Pyro5.api.current_context
        self.runs.append(bytes(context.annotations.get("PCSQ", b"")))
        if self.drops and self.drops.pop():
            context.client.sock.shutdown(socket.SHUT_RDWR)
        return len(self.runs)

    @property
    def size(self):
        return self._size

    @size.setter
    def size(self, value):
        self._size = value


class Repeatable:
    @pc.idempotent
    def change(self): ...


@contextlib.contextmanager
def daemon_of(thing, contracts=b""):
    with Pyro5.api.Daemon("127.0.0.1") as daemon:
        daemon.annotations = lambda: {"PCCT": contracts}
        uri = daemon.register(thing, uuid.uuid4().hex, force=True)
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        try:
            yield str(uri)
        finally:
            thing.proceed.set()
            daemon.shutdown()


def freeze(thing, proxy):
    """Until ``thing.proceed`` is set, answer no handshake and read nothing from the proxy's connection."""
    daemon = thing._pyroDaemon
    handle = daemon.handleRequest

    def stop(_):
        daemon.validateHandshake = lambda *_: thing.hold()
        daemon.handleRequest = lambda connection: (thing.hold(), handle(connection))
        del thing.echo
        return True

    thing.echo = Pyro5.api.expose(stop)
    wait_until(lambda: proxy.echo(False))


def names(nodes):
    return Pyro5.api.Proxy(f"PYRO:Pyro.NameServer@{nodes.addresses[0]}")


def group_of(nodes, *uris):
    name = uuid.uuid4().hex
    with names(nodes) as server:
        for uri in uris:
            server.join(name, uri)
    return name
