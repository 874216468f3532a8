"""The random life of a replicated object, in one process: calls, deployments, rollbacks, restarts and upgrades."""

import contextlib
import importlib.machinery
import random
import sys
import types
from collections.abc import Callable, Collection, Iterator
from typing import Any, NamedTuple
from unittest import mock

import pyro_cluster as pc
from pyro_cluster._state._replica_state import ReplicaState
from pyro_cluster._state._storing._pickling import Loaded
from pyro_cluster._state._upgrading import _classes
from table_leader import Leader

# The kinds of values that a life stores, as expressions of the program. The call that stores a risky one may fail.
VALUES = {
    "account": "Account(number)",
    "named tuple": "Reading(number)",
    "dropped cache": "Cached(number)",
    "unstable": "[Session(number), Account(number)]",
    "library": "lives_library.Graph(number)",
    "library with entropy": "Account(lives_library.Dice(number))",
    "random default": "Tenant(number)",
}
RISKY_VALUES = {"lock": "Device(number)", "linked sets": "friends(number)", "invented id": "Ticket(number)"}
TRAITS = [*VALUES, *RISKY_VALUES]

_LIBRARY = """
import uuid
class Graph:
    def __init__(self, value):
        self.value = value
        {caches}
class Dice:
    def __init__(self, value):
        self.value = value
        {entropy}
    def __setstate__(self, state):
        self.__init__(state["value"])
        vars(self).update(state)
"""

_PROGRAM = """
import math, threading, typing, uuid, lives_library, pyro_cluster as pc
from dataclasses import dataclass, field

@dataclass
class Account:
    {name}: object
    {fields}
    def __setstate__(self, state):
        if "{other_name}" in state:
            state["{name}"] = state.pop("{other_name}")
        vars(self).update(state)

class Reading(typing.NamedTuple):
    value: int
    {measures}

@dataclass
class Tenant:
    value: int
    {ids}

class Cached:
    {cache_defaults}
    def __init__(self, value):
        self.value, self.cache = value, []
        {caches}
    def __setstate__(self, state):
        self.value = state["value"]

class Session:
    def __init__(self, value):
        self.value, self.nonce = value, None
    def __setstate__(self, state):
        vars(self).update(state, nonce=uuid.uuid4())

class Device:
    def __init__(self, value):
        self.value, self.lock = value, threading.Lock()
    def __getstate__(self):
        state = vars(self).copy()
        del state["lock"]
        return state

@dataclass
class Ticket:
    value: int
    nonce: object = None
    def __setstate__(self, state):
        vars(self).update(state, nonce=state["nonce"] or uuid.uuid4())

@dataclass(unsafe_hash=True)
class Person:
    value: int = 0
    friends: set = field(default_factory=set, compare=False)

def friends(number):
    people = [Person(number + offset) for offset in range(4)]
    for person in people:
        person.friends.update(other for other in people if other is not person)
    return people

class Shop:
    def __init__(self):
        self.plain, self.records = dict(), {mapping}()
        self.session = {session}
"""


class Program(NamedTuple):
    mapping: str
    has_session: bool = False  # An unstable class is tolerated if the initial object has it.
    fields: int = 0
    measures: int = 0
    ids: int = 0
    caches: int = 0
    is_renamed: bool = False
    library: int = 0
    python: int = 0  # Each Python has other checksums for the same code.

    def source(self) -> str:
        return _PROGRAM.format(
            name="funds" if self.is_renamed else "value",
            other_name="value" if self.is_renamed else "funds",
            fields=_repeat("extra{0}: int = {0}", self.fields),
            measures=_repeat("extra{0}: float = math.nan", self.measures),
            ids=_repeat("extra{0}: object = field(default_factory=uuid.uuid4)", self.ids),
            cache_defaults=_repeat("cache{0} = None", self.caches),
            caches=_repeat("self.cache{0} = None", self.caches),
            mapping="pc.Table" if self.mapping == "table" else "dict",
            session="Session(0)" if self.has_session else None,
        )

    def library_source(self) -> str:
        entropy = "self.entropy = uuid.uuid4()" if self.library else ""
        return _LIBRARY.format(caches=_repeat("self.cache{0} = []", self.library), entropy=entropy)


def _repeat(statement: str, times: int) -> str:
    return "; ".join(statement.format(number) for number in range(times))


def installed(name: str, source: str) -> types.ModuleType:
    """Run source as a module that seems to be in site-packages."""
    module = sys.modules[name] = types.ModuleType(name)
    module.__spec__ = importlib.machinery.ModuleSpec(name, None, origin=f"/site-packages/{name}.py")
    module.__spec__.has_location = True
    exec(source, vars(module))  # noqa: S102
    return module


@contextlib.contextmanager
def other_checksums(offset: int = 1) -> Iterator[None]:
    """Give the code of the classes that are first used meanwhile other checksums, as another Python may."""
    checksum = _classes._checksum
    with (
        mock.patch.object(_classes, "_checksum", lambda cls, hooks: checksum(cls, hooks) + offset * bool(hooks)),
        mock.patch.object(_classes, "_PYTHON", _classes._PYTHON + "+" * offset),
    ):
        yield


@contextlib.contextmanager
def definitions_of_last_release() -> Iterator[None]:
    """Record of the classes only what release 0.10 does."""
    as_json = _classes.Definition.rest_as_json

    def without_new_keys(definition: _classes.Definition) -> dict[str, Any]:
        added = "python", "own_code", "hints", "defaults", "unfit"
        return {key: value for key, value in as_json(definition).items() if key not in added}

    with mock.patch.object(_classes.Definition, "rest_as_json", without_new_keys):
        yield


def count_loads(action: Callable[[], object]) -> int:
    """Return how many pickles an action loads."""
    count, load = 0, Loaded.__init__

    def counting(*args: Any) -> None:
        nonlocal count
        count += 1
        load(*args)

    with mock.patch.object(Loaded, "__init__", counting):
        action()
    return count


class Process:
    """A server with classes of its own."""

    def __init__(self, program: Program) -> None:
        self._python = program.python
        self._library = installed("lives_library", program.library_source())
        self.module = installed("lives_shop", program.source())
        with other_checksums(self._python):
            tolerate = [self._library.Graph] if program.library else []
            self._state = ReplicaState("shop", self.module.Shop(), ["lives_library"], tolerate=tolerate)
        self._state.leader_commits_reads = True

    @contextlib.contextmanager
    def running(self) -> Iterator[ReplicaState]:
        sys.modules.update(lives_library=self._library, lives_shop=self.module)
        with other_checksums(self._python):
            yield self._state


def _visible(value: Any, path: tuple = ()) -> dict[tuple, str]:
    """Return what callers can read of a value, by the path to each part."""
    if isinstance(value, set):
        return {path: repr(sorted(person.value for person in value))}
    if isinstance(value, dict | pc.Table):
        parts = dict(value)
    elif isinstance(value, list | tuple):
        parts = dict(enumerate(value))
    elif type(value).__module__.startswith("lives_"):
        names = getattr(value, "__dataclass_fields__", ["value"])
        parts = {name.replace("funds", "value"): getattr(value, name) for name in names if name != "nonce"}
    else:
        return {path: repr(value)}
    return {inner: text for key, part in parts.items() for inner, text in _visible(part, (*path, key)).items()}


def _view(shop: Any) -> dict[tuple, str]:
    return _visible([shop.plain, shop.records])


class Life:
    """A primary and a standby, and what their callers have last seen."""

    def __init__(self, seed: int, mapping: str, traits: Collection[str]) -> None:
        self._rng, self._traits = random.Random(seed), list(traits)
        self._program = Program(mapping, has_session="unstable" in traits)
        with Process(self._program).running() as first:
            self._leader = Leader(first, random.Random(seed))
        self._seen: dict[tuple, str] = {}
        self.restart()

    def live(self, rounds: int) -> None:
        """Take each kind of step in each round, in a random order."""
        steps = [self.write, self.write, self.delete, self.fail, self.restart, self.add_fields, self.rename]
        steps += self.deploy_and_roll_back, self.add_random_default, self.upgrade_library, self.upgrade_python
        for _ in range(rounds):
            for step in self.write, *self._rng.sample(steps, len(steps)):
                print(step.__name__, self._program)  # Pytest shows the steps of a life that fails.
                step()
                for process in self._standby, Process(self._program):
                    with process.running() as state:
                        self._leader.resync(state)
                        assert state.call(_view, True) == self._seen

    def _commit(self, change: Callable[[Any], object]) -> int:
        """Run an atomic call, and return the bytes of its commit."""
        with self._primary.running() as state:
            state.call(change, False, True)
            return self._leader.write(state, lambda shop: None)

    def write(self) -> None:
        trait, key = self._rng.choice(self._traits), self._rng.randrange(8)
        expression = (VALUES | RISKY_VALUES)[trait]
        value = eval(expression, vars(self._primary.module), {"number": self._rng.randrange(1, 100)})
        place = 0 if trait == "random default" else 1  # Tables refuse such a default.
        written = _visible(value, (place, key))
        try:
            self._commit(lambda shop: [shop.plain, shop.records][place].update({key: value}))
        except pc.PyroError:
            if trait not in RISKY_VALUES:
                raise
        else:
            self._seen = self._seen_without(place, key) | written

    def delete(self) -> None:
        key = self._rng.randrange(8)
        self._commit(lambda shop: shop.records.pop(key, None))
        self._seen = self._seen_without(1, key)

    def _seen_without(self, place: int, key: int) -> dict[tuple, str]:
        return {path: text for path, text in self._seen.items() if path[:2] != (place, key)}

    def fail(self) -> None:
        with contextlib.suppress(ZeroDivisionError):
            self._commit(lambda shop: (shop.records.clear(), shop.plain.clear(), 1 / 0))
        self._commit(lambda shop: None)

    def restart(self, **changes: Any) -> None:
        before, self._program = self._program, self._program._replace(**changes)
        self._primary, self._standby = Process(self._program), Process(self._program)
        with self._primary.running() as state:
            self._leader.resync(state)
            seen = state.call(_view, True)
            if state.needs_commit:
                self._leader.commit(*self._leader.collect(state))
        if self._program.fields < before.fields:
            assert seen.items() <= self._seen.items()
        else:
            assert seen.items() >= self._seen.items()
        self._seen = seen

    def add_fields(self) -> None:
        program = self._program
        self.restart(fields=program.fields + 1, measures=program.measures + 1, caches=program.caches + 1)
        self.write()

    def rename(self) -> None:
        # The manual demands this before a migration, if entries have a field only as a default.
        # That includes a field which was rolled back, so it has to return first.
        self.restart(fields=self._program.fields + 1)
        self._commit(lambda shop: list(shop.records.values()))
        self.restart(is_renamed=not self._program.is_renamed)

    def deploy_and_roll_back(self) -> None:
        self._commit(lambda shop: None)
        self.restart(fields=self._program.fields + 1)
        self.write()
        self.restart(fields=self._program.fields - 1)

    def add_random_default(self) -> None:
        self._commit(lambda shop: None)
        self.restart(ids=self._program.ids + 1)

    def upgrade_library(self) -> None:
        self.restart(library=self._program.library + 1)

    def upgrade_python(self) -> None:
        self.restart(python=self._program.python + 1)

    def cost_of_a_change(self) -> tuple[int, int]:
        """Return the loads of both servers and the committed bytes for one new entry, which is deleted again."""
        sizes = []

        def change() -> None:
            record = self._primary.module.Ticket(len(sizes), "fixed")
            sizes.append(self._commit(lambda shop: shop.records.update(probe=record)))
            with self._standby.running() as state:
                self._leader.resync(state)

        change()  # The first commit after a deployment also describes the new classes.
        loads = count_loads(change)
        self._commit(lambda shop: shop.records.pop("probe"))
        return loads, sizes[-1]
