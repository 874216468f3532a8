"""Random Python values, which a test and its servers make alike from a seed."""

import array
import collections
import datetime
import decimal
import enum
import fractions
import random
import uuid

ATOMS = [None, True, False, 0, -1, 2**31, -(2**63) - 1, 10**40, 0.1, -0.0, float("inf"), 2j]
ATOMS += ["", "joe", "é\N{SNOWMAN}\0", "\ud800", "x" * 300, "class", b"", b"\xff'\\", (), frozenset()]


class Color(enum.IntEnum):
    RED = 1


Point = collections.namedtuple("Point", "x y")


def hashable(rng, depth):
    if depth == 0 or rng.random() < 0.7:
        return rng.choice(ATOMS)
    return rng.choice([tuple, frozenset])(hashable(rng, depth - 1) for _ in range(rng.randrange(3)))


def plain(seed, depth=3):
    """Return data that must come back unchanged."""
    rng = random.Random(seed)
    size = rng.randrange(5)
    kind = rng.choice([list, tuple, set, dict, dict, None]) if depth else None
    if kind is None:
        return rng.choice([hashable(rng, 2), float("nan"), "__class__"])
    if kind is set:
        return {hashable(rng, 2) for _ in range(size)}
    if kind is dict:
        return {hashable(rng, 2): plain(rng.random(), depth - 1) for _ in range(size)}
    return kind(plain(rng.random(), depth - 1) for _ in range(size))


def cycle():
    items = []
    items.append(items)
    return items


# These do not come back unchanged, and the nodes can see that.
UNSAVABLE = {
    "decimal": lambda: decimal.Decimal("1.5"),
    "fraction": lambda: fractions.Fraction(1, 3),
    "date": lambda: datetime.date(2020, 2, 29),
    "uuid": lambda: uuid.UUID(int=7),
    "enum": lambda: Color.RED,
    "namedtuple": lambda: Point(1, 2),
    "defaultdict": lambda: collections.defaultdict(int),
    "deque": collections.deque,
    "array": lambda: array.array("i", [1, 2]),
    "class-key": lambda: {"__class__": 1},
    "shared": lambda: [{"balance": 0}] * 2,
    "cycle": cycle,
}


def describe(value, seen=None):
    """Return a text that differs if a value, a type, the order of a dict or the sharing of a container does."""
    seen = {} if seen is None else seen
    kind = type(value)
    if kind in (list, dict, set):
        if id(value) in seen:
            return f"container {seen[id(value)]}"
        seen[id(value)] = len(seen)
    if kind is dict:
        parts = [f"{describe(k, seen)}: {describe(v, seen)}" for k, v in value.items()]
    elif kind in (list, tuple):
        parts = [describe(v, seen) for v in value]
    elif kind in (set, frozenset):
        parts = sorted(describe(v, seen) for v in value)
    else:
        return ascii(value)
    return f"{kind.__name__}({', '.join(parts)})"
