"""Passes states between two Pythons, in both directions: python between_pythons.py PYTHON OTHER_PYTHON

Each state is created by one of them, extended by the other, and extended again by the first.
"""

import collections
import dataclasses
import datetime
import decimal
import os
import pathlib
import subprocess
import sys
import tempfile
import typing
import uuid
from typing import Any

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[:0] = [os.fspath(TESTS.parent), os.fspath(TESTS / "releases")]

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
    path: "pathlib.PurePath | None" = None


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
    return [*records, *containers, Money("1.50"), Day(2026, 1, 2), Location("/a/b"), Cached([1.0]), Hinted()]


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


def exchange(first: str, second: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        for turn, python in enumerate([first, second, first]):
            subprocess.run([python, __file__, "--extend", folder, str(turn)], check=True)
    print(f"states have passed from {first} to {second} and back")


if __name__ == "__main__":
    match sys.argv[1:]:
        case "--extend", folder, turn:
            for container in saved_states.CONTAINERS:
                extend(pathlib.Path(folder, container), container, int(turn))
        case one, other:
            exchange(one, other)
            exchange(other, one)
        case _:
            sys.exit(__doc__)
