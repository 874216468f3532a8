"""A group in simulated time, whose members each follow a script, for tests of what one proxy does."""

import functools
import inspect
import itertools
import math
from dataclasses import dataclass

import pyro_cluster as pc
import pytest
from simulated_service import World


class DatabaseDown(Exception):
    pass


@dataclass
class Run:
    member: int
    call_id: str
    began: float


class Shop:
    def __init__(self, group, member):
        self._group, self._member = group, member

    def _work(self):
        group = self._group
        group.runs.append(Run(self._member, pc.current_call().id, group.now))
        group.scheduler.sleep(group.seconds[self._member])
        if error := group.errors[self._member]:
            raise error()
        return self._member

    def plain(self, key=None):
        return self._work()

    @pc.idempotent
    def idempotent(self):
        return self._work()

    @pc.read_only
    def read(self):
        return self._work()

    @pc.read_only
    def items(self):
        yield self._member
        yield self._work()

    def feed(self):
        yield from itertools.repeat(self._work())

    def look_up(self):
        raise KeyError

    @pc.read_only
    def subscribe(self):
        return itertools.repeat(self._work())


class ScriptedGroup(World):
    """Member number n takes ``seconds[n]`` for a call, and then raises ``errors[n]()`` unless that is None."""

    service = Shop
    node = "127.0.0.1:9090"

    def __init__(self, monkeypatch, members=3, **options):
        self.seconds, self.errors, self.runs = [0.005] * members, [None] * members, []
        self.entries = [{"id": f"shop-{n}"} for n in range(members)]  # what the nodes say of each member
        self.version = 1
        super().__init__(monkeypatch, 1, members, **options)

    @property
    def now(self):
        return self.scheduler.now

    async def _members(self, name, version, timeout, report):
        while version == self.version:  # a long poll
            self.scheduler.sleep(0.1)
        group = await super()._members(name, None, timeout, report)
        members = [member | entry for member, entry in zip(group["members"], self.entries, strict=True) if entry]
        return {"version": self.version, "members": members}

    def change(self, member, **fields):
        self.entries[member] = self.entries[member] | fields
        self.version += 1
        self.scheduler.sleep(0.3)

    def prefer(self, member):
        """Make the balancer draw one member first, for as long as it is healthy."""
        self.entries[member]["weight"] = 10**6

    def proxy(self, name="it", cls=None, **options):
        return pc.Cluster(self.client(0)).proxy(name, cls, **options)

    def warm_up(self):
        """Open a connection to each member, and let each succeed often enough to be compared with."""
        for member in self.client(0).group("it").members or self._first_call():
            weight, member.weight = member.weight, 10**12
            for _ in range(12):
                self.proxy().read()
            member.weight = weight
        self.runs.clear()

    def _first_call(self):
        self.proxy().read()
        return self.client(0).group("it").members

    def sleep(self, seconds):
        self.scheduler.sleep(seconds)

    def stop(self, member, seconds=math.inf):
        """Freeze a member now."""
        self.interpreters[member].freeze(min(seconds, 10**6))

    def limit_connections(self, member, limit):
        """Make a member refuse further connections, like a stock server with a full thread pool."""
        daemon = self.daemons[member]
        daemon._max_connections = limit
        daemon._close_idlest = lambda: False

    def crash(self, member, after=0.0):
        self.kill(member, self.now - self.start + after)

    def timed(self, call):
        """Return the result or the exception of a call, and how long it took."""
        began = self.now
        try:
            return call(), self.now - began
        except Exception as error:  # noqa: BLE001 - the test judges it
            return error, self.now - began

    def load(self, call, rate, seconds):
        """Make calls at a fixed rate, and return what ``timed`` says of each."""
        results, count = [], int(rate * seconds)
        for _ in range(count):
            self.scheduler.spawn(lambda: results.append(self.timed(call)))
            self.sleep(1 / rate)
        while len(results) < count:
            self.sleep(0.1)
        return results

    def ran_at(self):
        return [run.member for run in self.runs]

    def play(self, script):
        """Run a function in a simulated thread, and raise what it raises."""
        outcome = []

        def main():
            try:
                outcome.append(script())
            except BaseException as error:  # noqa: BLE001 - it is raised again below
                outcome.append(error)

        self.scheduler.spawn(main)
        try:
            for seconds in itertools.takewhile(lambda _: not outcome, range(1, 3600)):
                self.scheduler.run_until(self.start + seconds)
        finally:
            result = outcome[:1]
            self.scheduler.close()
        if not result:
            pytest.fail("the script has not ended")
        if isinstance(result[0], BaseException):
            raise result[0]


def in_group(members=3, **options):
    """Make a test run in a simulated thread. Its first parameter gets a new group, and the others are pytest's."""

    def decorate(test):
        @functools.wraps(test)
        def wrapper(monkeypatch, **arguments):
            group = ScriptedGroup(monkeypatch, members, **options)
            group.play(lambda: test(group, **arguments))

        group, *others = inspect.signature(test).parameters.values()
        wrapper.__signature__ = inspect.Signature([group.replace(name="monkeypatch"), *others])
        return wrapper

    return decorate
