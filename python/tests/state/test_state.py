"""Pickling the state of a replicated object."""

import array
import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import functools
import gc
import importlib
import io
import ipaddress
import logging
import pathlib
import pickle
import random
import re
import string
import sys
import threading
import types
import uuid
import zoneinfo

import numpy as np
import pydantic
import pytest
from pyro_cluster._state._replica_state import new_codec
from pyro_cluster._state._storing._allowlist import AllowList


class Color(enum.Enum):
    RED = 1


class Permission(enum.Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass(frozen=True, slots=True)
class Entry:
    amount: decimal.Decimal


Point = collections.namedtuple("Point", "x y")


class Box:
    def __init__(self, value=None):
        self.value = value

    def method(self):
        pass


def zero():
    return 0


def round_trip(value, allow=()):
    """Save on one member, and load on another."""
    return new_codec(Box(), allow).load(new_codec(Box(), allow).dump(Box(value))).value


VALUES = [
    {1: (2.5, None), "__class__": b"bytes", (1, 2): {3j}, frozenset([1]): bytearray(b"x")},
    10**100,
    range(3),
    array.array("d", [1.5]),
    collections.Counter("aab"),
    collections.OrderedDict(a=1),
    collections.deque([1], maxlen=2),
    collections.defaultdict(list, a=[1]),
    collections.defaultdict(functools.partial(collections.defaultdict, decimal.Decimal)),
    datetime.datetime(2026, 1, 2, tzinfo=datetime.UTC),
    datetime.datetime(2026, 1, 2, tzinfo=zoneinfo.ZoneInfo("Europe/Paris")),
    datetime.timedelta(1),
    decimal.Decimal("0.10"),
    fractions.Fraction(1, 3),
    ipaddress.ip_network("192.0.2.0/24"),
    logging.getLogger("bank"),
    pathlib.Path("a/b"),
    re.compile("a+"),
    types.SimpleNamespace(a=1),
    uuid.UUID(int=7),
    Color.RED,
    Permission.READ | Permission.WRITE,
    Entry(decimal.Decimal(1)),
    Point(1, 2),
    pydantic.TypeAdapter(datetime.datetime).validate_python("2026-01-02T03:04:05Z"),
    pydantic.HttpUrl("https://example.org/"),
    pydantic.SecretStr("x"),
]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_ordinary_values_come_back(value):
    loaded = round_trip(value)
    assert loaded == value
    assert type(loaded) is type(value)


def test_random_generator_continues():
    generator = random.Random(1)
    assert round_trip(generator).random() == generator.random()


def test_numpy():
    matrix = np.arange(6.0).reshape(2, 3)
    for value in (
        matrix,
        matrix.T,
        matrix[:, ::2],
        np.float32(1.5),
        np.array(["2026-01-02"], "datetime64[D]"),
        np.zeros(2, "i4,f8"),
    ):
        loaded = round_trip(value)
        assert np.array_equal(loaded, value)
        assert loaded.dtype == value.dtype
    assert round_trip(matrix).flags.writeable
    generator = np.random.default_rng(1)
    assert round_trip(generator, allow=["numpy.random"]).random() == generator.random()


def test_shared_and_cyclic_references_stay():
    box, record = Box(), {}
    box.value = [record, record, box]
    codec = new_codec(Box())
    loaded = codec.load(codec.dump(box))
    assert loaded.value[0] is loaded.value[1]
    assert loaded.value[2] is loaded


class NeedsTwoArguments(Exception):
    def __init__(self, first, second):
        super().__init__(first)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (threading.Lock(), "cannot pickle '_thread.lock'"),
        (collections.defaultdict(lambda: 0), "<lambda>"),
        (collections.defaultdict(zero), "zero is not on the allow-list"),
        (string.Template("$a"), "string.Template is not on the allow-list"),
        (pytest.ExitCode.OK, "ExitCode is not on the allow-list"),
        (len, "builtins.len is not on the allow-list"),
        (Box().method, "the method method is not data"),
        (NeedsTwoArguments(1, 2), "missing 1 required positional argument"),
    ],
)
def test_state_that_would_not_load_is_not_saved(value, reason):
    with pytest.raises(TypeError, match=rf"cannot save Box\.value: .*{re.escape(reason)}"):
        new_codec(Box()).dump(Box(value))
    with pytest.raises(TypeError, match=r"cannot save Box\.value"):
        new_codec(Box(value))


def test_allow_extends_the_list():
    assert round_trip(collections.defaultdict(zero), allow=[zero])["a"] == 0
    assert round_trip(string.Template("$a"), allow=["string"]).template == "$a"
    for allow in "string", string.Template, [1]:
        with pytest.raises(TypeError, match="allow"):
            new_codec(Box(), allow)


def test_loading_checks_the_allow_list():
    state = new_codec(Box(), [string.Template]).dump(Box(string.Template("$a")))
    with pytest.raises(ValueError, match="string.Template is not on the allow-list"):
        new_codec(Box()).load(state)
    # The application's module has imported the class, which does not make it its own.
    with pytest.raises(pickle.UnpicklingError, match="not on the allow-list"):
        AllowList(Box).resolve(__name__, "string.Template")


def test_damaged_state_is_refused():
    codec = new_codec(Box())
    state = codec.dump(Box([1, "two"]))
    for end in range(len(state)):
        with pytest.raises(ValueError, match="state"):
            codec.load(state[:end])
    with pytest.raises(ValueError, match="format 2: upgrade"):
        codec.load(state.replace(b'"format": 1', b'"format": 2'))


class WithLock:
    def __init__(self):
        self.lock = threading.Lock()
        self.count = 0

    def __getstate__(self):
        return {name: value for name, value in vars(self).items() if name != "lock"}


def test_what_getstate_omits_stays_local():
    first, second = WithLock(), WithLock()
    first.count = 3
    loaded = new_codec(second).load(new_codec(WithLock()).dump(first))
    assert (loaded.count, loaded.lock) == (3, second.lock)


def test_deleted_attribute_stays_deleted():
    codec, box = new_codec(Box()), Box()
    del box.value
    assert vars(codec.load(codec.dump(box))) == {}


def test_module_that_only_the_primary_has_imported(tmp_path, monkeypatch):
    (tmp_path / "lazy_models.py").write_text("class Order: pass")
    monkeypatch.syspath_prepend(tmp_path)
    state = new_codec(Box()).dump(Box(importlib.import_module("lazy_models").Order()))
    del sys.modules["lazy_models"]
    assert type(new_codec(Box()).load(state).value).__name__ == "Order"
    del sys.modules["lazy_models"]


def test_path_that_python_3_13_has_saved():
    assert AllowList(Box).resolve("pathlib._local", "PosixPath") is pathlib.PosixPath


@pytest.mark.parametrize("seed", range(3))
def test_linked_records(seed):
    generator = random.Random(seed)
    boxes = [Box([]) for _ in range(4000)]
    for box, following in zip(boxes, boxes[1:] + boxes[:1], strict=True):
        box.value += [following, generator.choice(boxes), generator.randrange(len(VALUES))]
    cycle = ([],)
    cycle[0].append(cycle)
    large = [b"x" * 100_000, "y" * 100_000, bytearray(100_000)]
    loaded, values, cycle, matrix = round_trip([boxes, VALUES + large, cycle, np.eye(200)])

    def links(boxes):
        place = {box: i for i, box in enumerate(boxes)}
        return [[place.get(link, link) for link in box.value] for box in boxes]

    assert links(loaded) == links(boxes)
    assert values == VALUES + large
    assert cycle[0][0] is cycle
    assert np.array_equal(matrix, np.eye(200))


def test_endless_chain_names_the_limit(monkeypatch):
    class Endless:
        def __reduce__(self):
            return Box, (Endless(),)

    monkeypatch.setattr("pyro_cluster._state._storing._pickling._MAX_DEPTH", 1000)
    with pytest.raises(TypeError, match=r"Box\.value: a chain of references is longer than 1,000"):
        round_trip(Endless())


class WithLocal:
    def __init__(self, make):
        self.items, self.settings, self.last = [], Box({"url": "db"}), None
        self.local = make(self)

    def __getstate__(self):
        return {name: value for name, value in vars(self).items() if name != "local"}

    def add(self, item):
        self.items.append(item)


def served(initial):
    codec = new_codec(initial)
    return codec, codec.load(codec.dump(initial))


@pytest.mark.parametrize(
    "make",
    [
        lambda self: {0: self.add},
        lambda self: [functools.partial(WithLocal.add, self)],
        lambda self: (self.items.append,),
    ],
)
def test_local_attribute_follows_the_loaded_object(make):
    codec, obj = served(WithLocal(make))
    for item in 1, 2:
        obj.local[0](item)
        obj = codec.load(codec.dump(obj))
    assert obj.items == [1, 2]


@pytest.mark.parametrize("make", [Box, lambda self: lambda: self.items, lambda self: functools.cache(self.add)])
def test_local_attribute_that_cannot_follow_is_refused(make):
    with pytest.raises(TypeError, match=r"WithLocal\.local .* __setstate__"):
        new_codec(WithLocal(make))


@pytest.mark.parametrize("settings", [lambda obj: obj.settings, lambda obj: obj.local[0].value])
def test_local_attribute_may_share_only_what_is_constant(settings):
    codec, obj = served(WithLocal(lambda self: [Box(self.settings), None]))
    obj.last = 1
    obj = codec.load(codec.dump(obj))
    assert (obj.last, obj.local[1]) == (1, None)
    settings(obj).value["url"] = "other"
    with pytest.raises(TypeError, match=r"WithLocal\.settings has changed, but WithLocal\.local"):
        codec.dump(obj)


class Closing(WithLocal):
    def __del__(self):
        self.local.close()


@pytest.mark.filterwarnings("error::pytest.PytestUnraisableExceptionWarning")
def test_discarded_copy_closes_nothing():
    initial = Closing(lambda _: io.BytesIO())
    codec, obj = served(initial)
    codec.initial.discard(obj)
    del obj
    gc.collect()
    assert not initial.local.closed
