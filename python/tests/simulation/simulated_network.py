"""Two members with host names, and the ways in which a new connection to one of them can fail."""

import dataclasses
import errno
import math
import os
import socket
import ssl

from pyro_cluster._client._core import Client
from pyro_cluster._client._named_group import Directory
from pyro_cluster._codec import _annotations
from pyro_cluster._io import _dns
from pyro_cluster._settings._config import Config
from simulated_service import World
from simulated_time import LATENCY, ClientStream, End, Runtime

ADDRESSES = {"member0.test": "192.0.2.1", "member1.test": "192.0.2.2"}
HOSTS = list(ADDRESSES)
_IPV6 = "2001:db8::1"
_TLS_ALERT = b"\x15\x03\x03\x00\x02\x02\x50"  # fatal: internal_error


class UnlistedError(OSError):
    pass


@dataclasses.dataclass(frozen=True)
class Way:
    """How new connections fail. It has either a ``lookup_error``, a ``dial_error`` or a ``relay``."""

    name: str
    lookup_error: object = None
    """A function that returns the error of a lookup, or None for a lookup that hangs."""
    dial_error: object = None
    """A function that returns the error of connect()."""
    relay: object = None
    """A function that gets the far end of an accepted connection."""
    has_ipv6: bool = False
    """Whether the name also has an IPv6 address, which the client cannot use."""


def _reset(end):
    async def receive(deadline):
        raise ConnectionResetError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))

    end.peer.receive = receive


def ways():
    for number, name in errno.errorcode.items():
        yield Way(name, dial_error=lambda number=number: OSError(number, os.strerror(number)))
    for name in dir(socket):
        if name.startswith("EAI_"):
            yield Way(name, lookup_error=lambda name=name: socket.gaierror(getattr(socket, name), name))
    yield Way("hung lookup", lookup_error=lambda: None)
    yield Way("unlisted error", dial_error=UnlistedError)
    yield Way("no route, and no IPv6", dial_error=lambda: OSError(errno.EHOSTUNREACH, "no route"), has_ipv6=True)
    yield Way("relay closes", relay=lambda end: end.close())
    yield Way("relay resets", relay=_reset)
    yield Way("relay is silent", relay=lambda end: None)
    yield Way("relay sends garbage", relay=lambda end: end.write(b"HTTP/1.1 503 Service Unavailable\r\n" * 3))
    yield Way("relay sends an alert", relay=lambda end: (end.write(_TLS_ALERT), end.close()))


class _ServerTLS:
    """Stands in for the server's SSLContext."""

    def __init__(self, context):
        self._context = context

    def wrap_socket(self, sock, server_side):
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = self._context.wrap_bio(incoming, outgoing, server_side)
        read, write = sock.read, sock.write

        def complete(operation):
            while True:
                try:
                    return operation()
                except ssl.SSLWantReadError:
                    pass
                finally:
                    if outgoing.pending:
                        write(outgoing.read())
                if not (data := read()):
                    raise ConnectionResetError
                incoming.write(data)

        complete(tls.do_handshake)
        sock.read = lambda: complete(lambda: tls.read(1 << 14))
        sock.write = lambda data: complete(lambda: tls.write(data)) if data else write(b"")
        sock.has_input = lambda: False
        return sock


class _Runtime(Runtime):
    def __init__(self, network):
        super().__init__(network.scheduler, network._accept)
        self._network, self._resolver = network, _dns.HostResolver()

    async def resolve(self, host, deadline):
        return await self._resolver.resolve(host, deadline, self._join)

    async def _join(self, lookup, timeout):
        lookup.answer = self._network.look_up(lookup.host)
        self._scheduler.sleep(timeout if lookup.answer is None else 2 * LATENCY)

    async def open(self, address, deadline):
        self._scheduler.sleep(2 * LATENCY)
        return self._network.dial(address[0])

    def spawn(self, work, name, on_end=None):
        self._network.spawned.append(work)
        super().spawn(work, name, on_end)


class _Lookup:
    """Stands in for the thread of a lookup."""

    name, answer, expires = "lookup", None, math.inf

    def __init__(self, host):
        self.host = host

    def start(self):
        pass


class Network(World):
    """Connections that are open stay so, whatever ``failing`` says of new ones."""

    def __init__(self, monkeypatch, service, looks_stock, tls=None):
        self.service = service
        self.failing = {}
        """The way in which new connections fail, by member."""
        self.spawned = []
        self._looks_stock, self._tls = looks_stock, tls
        super().__init__(monkeypatch, 1, len(HOSTS))
        monkeypatch.setattr(_dns, "Lookup", _Lookup)
        if tls:
            for daemon in self.daemons:
                daemon._tls = lambda: _ServerTLS(tls.server)

    def look_up(self, host):
        way = self.failing.get(HOSTS.index(host))
        if way and way.lookup_error:
            return way.lookup_error()
        return [ADDRESSES[host], _IPV6] if way and way.has_ipv6 else [ADDRESSES[host]]

    def dial(self, ip):
        if ip == _IPV6:
            raise OSError(errno.EADDRNOTAVAIL, os.strerror(errno.EADDRNOTAVAIL))
        member = list(ADDRESSES.values()).index(ip)
        way = self.failing.get(member)
        if way and way.dial_error:
            raise way.dial_error()
        stream = ClientStream(self.scheduler)
        if way and way.relay:
            end = End(self.scheduler)
            end.peer, stream.peer = stream, end
            way.relay(end)
            return stream
        self._accept(member + 1, stream)
        if self._looks_stock:
            _disguise_as_stock(stream.peer)
        return stream

    async def _members(self, name, version, timeout, report):
        group = await super()._members(name, version, timeout, report)
        for host, member in zip(HOSTS, group["members"], strict=True):
            member["uri"] = f"PYRO:it@{host}:1"
        return group

    def new_client(self):
        """Return a client whose nodes are the same two servers, at another port."""
        config = Config(tuple((host, 2) for host in HOSTS), client_tls=lambda: self._tls and self._tls.client)
        client = Client(config, _Runtime(self))
        client._directory = Directory(self._members)
        client.group("it").policy.random.seed(1)
        return client

    def close(self):
        self.scheduler.close()
        for work in self.spawned:
            work.close()  # Python warns of a coroutine that has never begun.


def _disguise_as_stock(sock):
    """Make a server look like a stock one, by renaming the annotations with which it says that it is not."""
    send = sock.send

    def disguised(data):
        for name in _annotations.NO_SESSION, _annotations.CONTRACTS:
            data = bytes(data).replace(name.encode(), name.lower().encode())
        return send(data)

    sock.send = sock.sendall = disguised
