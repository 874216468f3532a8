"""The package's own clients and servers, on simulated threads and sockets, with a record of every call and run."""

import collections
import math
import random
import types
from dataclasses import dataclass, field

import Pyro5.errors
import pyro_cluster as pc
from pyro_cluster._client._core import Client
from pyro_cluster._client._named_group import Directory
from pyro_cluster._contract import announce
from pyro_cluster._server import _capacity, _connection
from pyro_cluster._server._daemon import Daemon
from pyro_cluster._server._dispatch import Dispatcher
from pyro_cluster._server._expose import Interface
from pyro_cluster._settings import _config
from simulated_time import Event, Interpreter, Runtime, Scheduler, ServerSocket

CONTRACTS = "plain", "idempotent", "read_only"
_SWITCH_INTERVAL = 0.02  # seconds for which a computing method keeps the GIL


@dataclass
class Run:
    member: int
    began: float
    ended: float = math.inf


@dataclass
class Call:
    client: int
    at: float  # seconds from the start
    seconds: float
    timeout: float
    method: str = "plain"
    max_crashes: int | None = None
    began: float = math.inf
    ended: float = math.inf
    error: Exception | None = None
    runs: list = field(default_factory=list)

    @property
    def is_answered(self):
        return self.ended < math.inf and self.error is None


class Service:
    """Each contract has a second method, so that a workload can have quick and slow ones."""

    def __init__(self, world, member):
        self._world, self._member = world, member

    def _work(self, number):
        world, call = self._world, self._world.calls[number]
        call.runs.append(run := Run(self._member, world.scheduler.now))
        try:
            if world.has_outage:
                raise Pyro5.errors.ConnectionClosedError("another service is down")
            if world.computes:
                for _ in range(steps := math.ceil(call.seconds / _SWITCH_INTERVAL)):
                    world.interpreters[self._member].hold(call.seconds / steps)
            else:
                world.scheduler.sleep(call.seconds)
        finally:
            run.ended = world.scheduler.now

    def plain(self, number):
        self._work(number)

    def slow_plain(self, number):
        self._work(number)

    @pc.idempotent
    def idempotent(self, number):
        self._work(number)

    @pc.idempotent
    def slow_idempotent(self, number):
        self._work(number)

    @pc.read_only
    def read_only(self, number):
        self._work(number)

    @pc.read_only
    def slow_read_only(self, number):
        self._work(number)


class World:
    """A group and its clients. With ``computes``, methods hold the GIL; otherwise they wait, as for a database."""

    service = Service
    node = "127.0.0.1:1"  # The first member has this address too, and so counts as a node.

    def __init__(self, monkeypatch, seed, members, max_concurrency=None, computes=False, **client_options):
        self.scheduler = scheduler = Scheduler(monkeypatch)
        self.start = scheduler.now
        self.rng = random.Random(seed)
        self.members, self.max_concurrency, self.computes = members, max_concurrency, computes
        self.calls, self.has_outage = [], False
        self.interpreters = [Interpreter(scheduler, random.Random(self.rng.random())) for _ in range(members)]
        self._client_options, self._clients = client_options, {}
        self._sockets, self._dead = collections.defaultdict(list), set()

        threads = types.SimpleNamespace(Event=lambda: Event(scheduler), Lock=_capacity.threading.Lock)
        monkeypatch.setattr(_capacity, "threading", threads)
        monkeypatch.setattr(_connection.Connection, "is_lost", lambda connection: connection.sock.has_input())
        monkeypatch.setattr(_connection.Connection, "wait", lambda *args: self._wait(*args))
        self.daemons = [self._daemon(member) for member in range(members)]

    def _wait(self, connection, woken, deadline):
        """Stand in for the watcher, which needs real sockets."""
        while not connection.is_lost():
            left = deadline - self.scheduler.now
            if woken.wait(min(left, 1)) or left <= 1:
                break
        woken.clear()

    def _concurrency_of(self, member):
        return self.max_concurrency

    def _daemon(self, member):
        service, interface = self.service(self, member), Interface.of(self.service)
        capacity = _capacity.Capacity(self._concurrency_of(member), max_abandoned=10**6)
        # Without the package's Runner, a method's CommunicationError reaches the client, as from a stock server.
        dispatcher = Dispatcher("it", interface, lambda operation: operation(service), capacity=capacity)
        daemon = Daemon("127.0.0.1", 0, dispatcher=dispatcher, contracts=announce(self.service))
        daemon._listener.close()
        return daemon

    def _accept(self, port, stream):
        member = port - 1
        if member in self._dead:
            raise ConnectionRefusedError("the server is down")
        sock = ServerSocket(self.scheduler, self.interpreters[member])
        sock.peer, stream.peer = stream, sock
        self._sockets[member].append(sock)
        self.scheduler.spawn(lambda: self.daemons[member]._serve(sock, ("client", 0)))

    async def _members(self, name, version, timeout, report):
        if version is not None:  # a long poll
            self.scheduler.sleep(3600)
        uris = (f"PYRO:it@127.0.0.1:{member + 1}" for member in range(self.members))
        return {"version": 1, "members": [{"uri": uri, "weight": 1, "alive": True} for uri in uris]}

    def client(self, number):
        if number not in self._clients:
            client = Client(_config.load(self.node), Runtime(self.scheduler, self._accept), **self._client_options)
            client._directory = Directory(self._members)
            client.group("it").policy.random.seed(self.rng.random())
            self._clients[number] = client
        return self._clients[number]

    def at(self, seconds, action):
        self.scheduler.later(self.start + seconds - self.scheduler.now, action)

    def remove_method(self, daemon, name):
        """Make a member one of an earlier version."""
        del daemon._dispatcher.interface.methods[name]

    def freeze(self, member, at, seconds):
        self.at(at, lambda: self.interpreters[member].freeze(seconds))

    def kill(self, member, at):
        def kill():
            self._dead.add(member)
            for sock in self._sockets[member]:
                sock.close()

        self.at(at, kill)

    def run(self, calls):
        """Make the calls at their times, and return when all have ended, and the servers are idle."""
        for call in calls:
            self.calls.append(call)
            self.scheduler.spawn(self._caller(len(self.calls) - 1), self.start + call.at - self.scheduler.now)
        self.scheduler.run_until(self.start + max(call.at + 2 * call.timeout + call.seconds for call in calls))
        return calls

    def _caller(self, number):
        call = self.calls[number]

        def caller():
            proxy = pc.Proxy(self.client(call.client), "it", Service, call.timeout, max_crashes=call.max_crashes)
            call.began = self.scheduler.now
            try:
                getattr(proxy, call.method)(number)
            except (pc.NotExecuted, pc.OutcomeUnknown) as error:
                call.error = error
            call.ended = self.scheduler.now

        return caller

    def connections(self):
        return sum(map(len, self._sockets.values()))

    def is_free(self, member, start, end):
        """Report whether a member had a free worker for all of a time."""
        runs = [run for call in self.calls for run in call.runs if run.member == member]
        overlapping = sum(run.began < end and run.ended > start for run in runs)
        return overlapping < (self.max_concurrency or math.inf)
