"""Hints with values that a class without a decorator has exchanged unchanged in release 0.10, which ignores hints.

As a program, ``serve`` serves such a class until standard input ends, and ``call NAME`` prints how the values arrive.
"""

import collections
import enum
import json
import numbers
import sys
import typing
from collections.abc import Hashable, Iterable, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, Literal

import pyro_cluster as pc
from Pyro5.core import URI

NO_HINT = object()


class Level(enum.IntEnum):
    HIGH = 2


class Row(typing.TypedDict):
    name: str


class Pair(typing.NamedTuple):
    left: int
    right: int


type Json = int | str | list[Json] | dict[str, Json]
OldJson = int | str | list["OldJson"] | dict[str, "OldJson"]

KEPT = [
    (NO_HINT, {"a": [(1, b"b"), {2}], 3: None, (1, 2): 1.5}),
    (NO_HINT, [2**70, 1 + 2j, float("inf")]),
    (NO_HINT, URI("PYRO:thing@localhost:1")),
    (Any, {"tags": {"a"}, "pair": (1, 2)}),
    (int, None),
    (int, "5"),
    (int, 2.5),
    (bool, 1),
    (float, 2**60 + 1),
    (str, {"sloppy": True}),
    (bytes, "abcd"),
    (bytes, b"\xff"),
    (None, "done"),
    (int | str, 1.5),
    (str | bytes, "abcd"),
    (str | Path, "a/b"),
    (Literal["a", "b"], "c"),
    (set[int], {1, 2}),
    (list[str], None),
    (list[int], (1, "a")),
    (list[int], {1}),
    (list[int] | tuple[int, ...], (1,)),
    (list[set[str]], [{"a"}]),
    (tuple[int], (1, 2, 3)),
    (set[str], ["b", "a", "b"]),
    (OldJson, {"a": [1, (2,)]}),
    (dict, [1]),
    (dict[str, int], {1: 0.5}),
    (dict[int, str], {"1": "a"}),
    (dict[str | None, int], {"a": 1}),
    (collections.defaultdict[str, int], {"a": 1}),
    (Sequence[str], "abc"),
    (Iterable[int], {1}),
    (Row, {"name": "a", "more": 1}),
    (Json, {"a": [1, "b"]}),
    (Hashable, (1, 2)),
    (numbers.Number, 1.5),
    (typing.AnyStr, b"a"),
    (set[Level], {Level.HIGH}),
    (Pair, Pair(1, 2.5)),
    (Decimal | None, None),
]


def service_class(hint, slot):
    """Return a class whose methods put their argument into a list, and take their result from it."""

    def take(self, value):
        slot.append(value)

    def give(self):
        return slot.pop()

    def stream(self):
        yield slot.pop()

    if hint is not NO_HINT:
        take.__annotations__, give.__annotations__ = {"value": hint}, {"return": hint}
        stream.__annotations__ = {"return": typing.Iterator[hint]}
    return type("Service", (), {"take": take, "give": give, "stream": stream})


def _methods(index, hint, kept):
    def arrives(self, value):
        return value == kept

    def give(self):
        return kept

    if hint is not NO_HINT:
        arrives.__annotations__, give.__annotations__ = {"value": hint}, {"return": hint}
    return {f"arrives{index}": arrives, f"give{index}": give}


Kept = type("Kept", (), {name: each for at, case in enumerate(KEPT) for name, each in _methods(at, *case).items()})


def changed(proxy):
    """Return the cases whose value does not arrive equal, as an argument or as a result."""
    calls = [(case, getattr(proxy, f"arrives{at}"), getattr(proxy, f"give{at}")) for at, case in enumerate(KEPT)]
    return [repr((hint, value)) for (hint, value), arrives, give in calls if not arrives(value) or give() != value]


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        with pc.Server("group", Kept()), pc.Server("replicated", Kept(), replicated=True) as replica:
            assert replica.ready.wait(120)
            print("serving", flush=True)
            sys.stdin.read()
    else:
        cluster = pc.connect(timeout=60)
        print(json.dumps(changed(cluster.proxy(sys.argv[2], Kept)) + changed(cluster.proxy(sys.argv[2]))))
