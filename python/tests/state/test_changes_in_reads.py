"""A read that finds the state changed fails. One that has only filled a cache, or has other bytes, does not."""

import itertools

import pyro_cluster as pc
import pytest
from deployments import Deployment
from pyro_cluster._state._checking import _budget

pytestmark = pytest.mark.parametrize("mapping", ["dict", "table"])

RECORDS = """
import collections, functools, random, threading, time, uuid

@dataclass
class Account:
    balance: int = 0
    opened: uuid.UUID = field(default_factory=uuid.uuid4)

    @functools.cached_property
    def lock(self):
        return threading.Lock()

@dataclass
class Visit:
    millisecond: int = field(default_factory=lambda: time.time_ns() // 10**6)

class Cart:
    def __init__(self):
        self.id, self.items, self.left, self.itself = uuid.uuid4(), [], 100, self
        self.group, self.status, self.stamp = random.choice([1, 2]), "new", f"{time.time():.3f}"
    def __len__(self):
        return len(self.items)

class Model(pydantic.BaseModel):
    balance: int = 0

    @functools.cached_property
    def doubled(self):
        return 2 * self.balance

class Stamped:
    def __init__(self):
        self.counts = collections.defaultdict(int)
    def __getstate__(self):
        return vars(self) | {"saved_at": time.time_ns(), "nonce": uuid.uuid4()}

class Unstamped(Stamped):
    def __setstate__(self, state):
        self.counts = state["counts"]
"""

# A value, and what a read does with it.
HARMLESS = {
    "unsavable cached property": ("Account()", "{}.lock"),
    "cached property of a model": ("[Model()]", "{}[0].doubled"),
    "missing key": ("collections.defaultdict(list)", "{}['new']"),
    "missing key with a random default": ("collections.defaultdict(Account)", "{}['new'].balance"),
    "missing key with a time": ("collections.defaultdict(Visit)", "({}[time.time()], time.sleep(0.002))"),
    "missing key with a size": ("collections.defaultdict(Cart)", "[{}[uuid.uuid4()].id for _ in range(20)]"),
    "missing key beside a timestamp": ("Stamped()", "{}.counts['new']"),
    "equal string": ("['ab', 'ab']", "{0}.__setitem__(0, ''.join(['a', 'b']))"),
    "order of a set": ("set(range(0, 64, 8))", "({0}.update(range(100, 900)), {0}.difference_update(range(100, 900)))"),
    "change that is undone": ("{'a': 1, 'b': float('nan')}", "{0}.update(a={0}.pop('a'))"),
}
# "make test" does not install pandas.
STATISTICS = ("__import__('pandas').DataFrame({'a': [1.0], 'b': [2]})", "{}.describe()")
CHANGES = {
    "field": ("Account()", "setattr({}, 'balance', 1)"),
    "field beside a cache": ("Account()", "({0}.lock, setattr({0}, 'balance', 1))"),
    "field of a model": ("Model()", "setattr({}, 'balance', 1)"),
    "missing key": ("collections.defaultdict(list)", "{}['new'].append(1)"),
    "value beside a timestamp": ("Unstamped()", "{}.counts.update(new=1)"),
    "missing key with a random default": ("collections.defaultdict(Account)", "setattr({}['new'], 'balance', 1)"),
    "constant of a default": ("collections.defaultdict(Cart)", "setattr({}['new'], 'left', 99)"),
    "text of a default": ("collections.defaultdict(Cart)", "setattr({}['new'], 'status', 'paid')"),
    "list of a default": ("collections.defaultdict(Cart)", "{}['new'].items.append(1)"),
    "float as a default": ("collections.defaultdict(functools.partial(float, 100))", "{}.update(new=99.0)"),
    "list in a frozendict": ("frozendict(ann=[1])", "{}['ann'].append(2)"),
    "setdefault": ("{}", "{}.setdefault('new', [])"),
    "member of a set": ("{(1, 2)}", "({0}.pop(), {0}.add((1, 3)))"),
    "order of an OrderedDict": ("collections.OrderedDict(a=1, b=2)", "{}.move_to_end('a')"),
    "array": ("__import__('numpy').zeros(2)", "{}.fill(1)"),
    "unsavable value": ("[]", "{}.append(threading.Lock())"),
}
VALUE = "shop.accounts[0]"


@pytest.mark.parametrize(
    ("value", "read"),
    [
        *(pytest.param(*case, id=kind) for kind, case in HARMLESS.items()),
        pytest.param(*STATISTICS, id="statistics of a frame", marks=pytest.mark.long),
    ],
)
def test_harmless_read_is_answered(mapping, value, read):
    server = Deployment(RECORDS, mapping, allow="['pandas', 'pyarrow']")
    server.write(f"{VALUE} = {value}")
    for _ in range(2):
        server.read(read.format(VALUE))
        server.read(read.format(VALUE))
        server.state.load(server.write("shop.accounts[1] = 1"))
    assert not server.notes


@pytest.mark.parametrize("kind", CHANGES)
def test_change_fails_its_read_and_is_dropped(mapping, kind):
    value, read = CHANGES[kind]
    server = Deployment(RECORDS, mapping)
    server.write(f"{VALUE} = {value}")
    before = server.read(f"repr(getattr({VALUE}, 'counts', {VALUE}))")
    with pytest.raises(pc.PyroError, match=r"rolled back: .*Shop\.accounts"):
        server.read(read.format(VALUE))
    assert server.read(f"repr(getattr({VALUE}, 'counts', {VALUE}))") == before


def test_change_fails_a_read_that_raises(mapping):
    server = Deployment(RECORDS, mapping)
    server.write(f"{VALUE} = []")
    with pytest.raises(pc.PyroError, match="has changed"):
        server.read(f"{VALUE}.append(1) or 1 / 0")


def test_cached_property_that_can_be_saved_outlasts_a_write_without_tables(mapping):
    server = Deployment(RECORDS, mapping)
    server.write("shop.owner = Model(balance=2)")
    server.read("shop.owner.doubled")
    server.write("shop.accounts[0] = 1")
    assert server.read("'doubled' in vars(shop.owner)") == (mapping == "dict")


def test_costly_check_covers_the_first_reads_and_then_a_tenth_of_the_time(mapping, monkeypatch):
    server = Deployment(RECORDS, mapping)
    server.write(f"{VALUE} = []")
    ticks = itertools.count()  # Each check takes a second, and so does each question whether one is due.
    for module in "_budget", "_reads":
        monkeypatch.setattr(f"{_budget.__package__}.{module}.perf_counter", lambda: next(ticks))

    def is_refused(method):
        try:
            server.state.call(lambda shop: shop.accounts[0].append(1), True, method=method)
        except pc.PyroError:
            return True
        return False

    for _ in range(8):
        server.read("0")
    assert [is_refused("a method") for _ in range(8)] == [False] * 8
    assert is_refused("a method")
    assert is_refused("a method")
    for _ in range(8):
        server.read("0")
    assert is_refused("another method")


def test_read_that_edits_its_reply_is_advised_to_use_a_copy(mapping):
    server = Deployment(RECORDS, mapping)
    server.write(f"{VALUE} = dict(name='ann', password='secret')")
    with pytest.raises(pc.PyroError, match="only for the reply, make it on a copy"):
        server.read(f"{VALUE}.pop('password')")
    assert server.read(f"{VALUE}.copy().pop('password')") == "secret"
