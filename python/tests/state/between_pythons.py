"""Passes states between today's package and a release under an older Python, in both directions.

Usage: python between_pythons.py OLD_PYTHON DIRECTORY_OF_RELEASED_PACKAGE

This file must run under both Pythons. Each state is created by one of them, extended by the other, and extended again by the first.
"""

import collections
import dataclasses
import datetime
import decimal
import itertools
import os
import pathlib
import subprocess
import sys
import tempfile
import typing
import uuid
from typing import Any

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path.insert(0, os.fspath(TESTS / "releases"))

import saved_states
from pyro_cluster._state._replica_state import ReplicaState


class History(collections.deque): ...


class Groups(collections.defaultdict): ...


class Ordered(collections.OrderedDict): ...


class Money(decimal.Decimal): ...


class Day(datetime.date): ...


class Location(pathlib.PurePosixPath): ...


@dataclasses.dataclass
class Cached:
    values: list[float]

    def __init__(self, values: list[float]) -> None:
        self.values, self.cache = values, {}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.values = [float(value) for value in state["values"]]


@dataclasses.dataclass
class Hinted:
    """Has hints that the Pythons represent in different ways."""

    empty: typing.Tuple[()] = ()  # noqa: UP006
    anything: Any = 1
    path: "pathlib.PurePath | None" = None  # noqa: UP037


class Order:
    """Has an attribute only sometimes, from a method that its constructor calls in a comprehension."""

    def __init__(self, items: list[str]) -> None:
        self.items = [str(self._add(item)) for item in items]

    def _add(self, item: str) -> str:
        self.latest = item
        return item

    def __eq__(self, other: object) -> bool:
        return vars(self) == vars(other)


class Numbers:
    def __init__(self) -> None:
        self.ids = itertools.count(5, 2)

    def __eq__(self, other: object) -> bool:
        return repr(vars(self)) == repr(vars(other))


class Bank(saved_states.Bank):
    """Changes at each load, and drops a cache. Its comprehension has another checksum from Python 3.12 on."""

    def __init__(self, container: str) -> None:
        super().__init__(container)
        self.cache = {}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.accounts = state["accounts"]
        self.nonces = [uuid.uuid4() for _ in range(2)]


def values() -> list[Any]:
    records = [saved_states.accounts(kind)["zoë"] for kind in saved_states.KINDS]
    containers = [History([1], 5), Groups(list, a=[1]), Ordered(a=1)]
    return [
        *records,
        *containers,
        Money("1.50"),
        Day(2026, 1, 2),
        Location("/a/b"),
        Cached([1.0]),
        Hinted(),
        Order([]),
        Numbers(),
    ]


def comparable(value: Any) -> tuple[type, Any]:
    fields = [getattr(value, name) for name in getattr(value, "DESCRIBED_FIELDS", ())]
    return type(value), fields or value


def extend(file: pathlib.Path, container: str, turn: int) -> None:
    state = ReplicaState("bank", Bank(container))
    if turn:
        state.load(file.read_bytes())
    stored = state.call(lambda bank: list(bank.accounts.values()), True)
    assert list(map(comparable, stored)) == list(map(comparable, values() * turn)), stored
    state.call(lambda bank: bank.accounts.update(enumerate(values(), len(stored))), False)
    file.write_bytes(state.dump())


class Side(typing.NamedTuple):
    python: str
    package: str


def exchange(first: Side, second: Side) -> None:
    with tempfile.TemporaryDirectory() as folder:
        for turn, (python, package) in enumerate([first, second, first]):
            env = os.environ | {"PYTHONPATH": package}
            subprocess.run([python, __file__, "--extend", folder, str(turn)], check=True, env=env)
    print(f"states have passed from {first.python} to {second.python} and back")


if __name__ == "__main__":
    match sys.argv[1:]:
        case "--extend", folder, turn:
            for container in saved_states.CONTAINERS:
                extend(pathlib.Path(folder, container), container, int(turn))
        case old_python, released:
            old, new = Side(old_python, released), Side(sys.executable, os.fspath(TESTS.parent))
            exchange(old, new)
            exchange(new, old)
        case _:
            sys.exit(__doc__)
