"""Each kind of value, in each place of a state: it is saved again and again, and no check changes it."""

import array
import collections
import dataclasses
import datetime
import decimal
import functools
import pickle
import random
import types
import uuid

import attrs
import msgspec
import pydantic
import pyro_cluster as pc
import pytest
from table_leader import read, start, take_over

# The bases of the application's own classes, with arguments for them. Some create their __dict__ only when it is read.
BASES = {
    Exception: ["declined"],
    KeyError: ["tea"],
    OSError: [2, "missing"],
    ImportError: ["missing"],
    UnicodeDecodeError: ["utf-8", b"\xff", 0, 1, "invalid"],
    object: [],
    list: [[1]],
    set: [[1]],
    dict: [{"tea": 1}],
    str: ["tea"],
    tuple: [[1]],
    bytearray: [b"tea"],
    array.array: ["i", [1]],
    collections.OrderedDict: [{"tea": 1}],
    collections.deque: [[1]],
    collections.Counter: ["tea"],
    datetime.date: [2024, 1, 1],
    decimal.Decimal: ["2.50"],
    functools.partial: [int, "7"],
    random.Random: [7],
    types.SimpleNamespace: [],
    uuid.UUID: ["0" * 32],
}
VALUES = {}
for base, arguments in BASES.items():
    name = f"Own{base.__name__}"
    own = globals()[name] = type(name, (base,), {"__module__": __name__})
    VALUES[name] = functools.partial(own, *arguments)
    if base is not object:
        VALUES[base.__name__] = functools.partial(base, *arguments)


class Declined(Exception):
    def __init__(self, amount):
        super().__init__(amount)


class Restored(Exception):
    def __setstate__(self, state):
        vars(self).update(state)


class Tree:
    """Grows a branch for each name that it is asked for."""

    def __getattr__(self, name):
        if name.startswith(("__set", "__get")):  # pickle looks for its hooks
            raise AttributeError(name)
        return vars(self).setdefault(name, 0)


def with_attribute():
    error = Declined(500)
    error.account = "ann"
    return error


def inspected():
    error = Declined(500)
    vars(error)  # as a logger may do
    return error


VALUES |= {
    "exception with a constructor": lambda: Declined(500),
    "exception with a __setstate__": lambda: Restored("declined"),
    "exception with an attribute": with_attribute,
    "exception that the application has inspected": inspected,
    "object with a __getattr__": Tree,
}


@dataclasses.dataclass
class Migrating:
    value: object

    def __setstate__(self, state):
        vars(self).update(state)


class Constructed(msgspec.Struct):
    value: object

    def __post_init__(self):
        pass


@attrs.define
class Slotted:
    value: object


class Model(pydantic.BaseModel):
    value: object


@dataclasses.dataclass(frozen=True)
class Currency:
    code: str


class Till:
    def __init__(self, mapping):
        self.drawer = {"entries": mapping()}  # the checks search the whole object for a table that is no attribute
        self.last, self.writes = None, 0


def count(till):
    till.writes += 1
    list(till.drawer["entries"].values())


def fingerprint(value):
    return pickle.dumps(value, 5)


@pytest.mark.parametrize("kind", VALUES)
def test_a_value_is_saved_twice_and_again_after_a_load(kind):
    for holder in types.SimpleNamespace, Migrating, Constructed, Slotted, Model:
        for mapping in dict, pc.Table:
            for atomic in False, True:
                live_through(VALUES[kind], holder, mapping, atomic)


def live_through(make, holder, mapping, atomic):
    where = f"in a {holder.__name__}, with a {mapping.__name__}, {atomic=}"
    in_attribute, in_entry = make(), make()
    before = fingerprint(in_attribute), fingerprint(in_entry)

    def store(till):
        shared = Currency("EUR")
        till.last = holder(value=in_attribute)
        till.drawer["entries"] = mapping({1: shared, 2: [holder(value=in_entry), shared]})

    def write(member, function):
        member.call(function, False, atomic=atomic)
        leader.commit(*leader.collect(member))

    leader, primary = start(Till(mapping))
    for function in store, count, count:
        write(primary, function)
    assert (fingerprint(in_attribute), fingerprint(in_entry)) == before, f"a check has changed the value {where}"

    successor = take_over(leader, Till(mapping))
    write(successor, count)
    write(successor, count)
    assert read(successor, lambda till: (till.writes, type(till.last.value))) == (4, type(in_attribute)), where
    assert primary.notes() == successor.notes() == [], where


class Cache(collections.OrderedDict):
    """Its state differs at each save, so the check compares its items."""

    hits = 0

    def __getitem__(self, key):
        Cache.hits += 1
        return super().__getitem__(key)

    def __reduce__(self):
        return Cache, (list(dict.items(self)),), uuid.uuid4().hex

    def __setstate__(self, nonce):
        pass


def test_a_check_looks_up_no_item():
    leader, primary = start(Till(dict))
    leader.write(primary, lambda till: setattr(till, "last", Cache(tea=1)))
    assert Cache.hits == 0
