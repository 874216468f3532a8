"""The third rule of state/test_upgrade_outcomes.py: what a release has stored or loaded rightly stays so."""

import itertools
import pickle
import subprocess
import sys

import pytest
from class_versions import KINDS, Server, Version, first_state, new_record, upgrades, values
from released import RECORDED, case, with_package
from upgrade_outcomes import check_values

pytestmark = pytest.mark.old_data

each_release = pytest.mark.parametrize("release", [case(release) for release in RECORDED])
each_mapping = pytest.mark.parametrize("mapping", ["dict", "table"])


def in_release(release, function, *args):
    """Call a function of this module in a process that has the package of a release."""
    request = pickle.dumps((function.__name__, args))
    answer = subprocess.check_output([sys.executable, __file__], input=request, env=with_package(release))
    return pickle.loads(answer)


def error_of(function, *args):
    try:
        function(*args)
    except Exception as error:  # noqa: BLE001 - a refusal and a wrong value count alike
        return repr(error)[:250]
    return None


def upgrade(state, old, new, mapping):
    stored = {key: {name: values(key)[name] for name in old.fields} for key in (1, 2)}
    check_values(Server(new.source(), mapping).load(state), new, stored)


def right_upgrades(mapping):
    """Return the upgrades that keep all fields, and after which those have their values."""
    found = []
    for kind in KINDS:
        state, old = first_state(kind, mapping), Version(kind)
        for change, new in upgrades(kind):
            keeps_fields = set(old.fields) <= set(new.fields)
            if keeps_fields and not error_of(upgrade, state, old, new, mapping):
                found.append((state, old, change, new))
    return found


@each_release
@each_mapping
def test_upgrades_still_load(release, mapping):
    upgraded, faults = in_release(release, right_upgrades, mapping), []
    for state, old, change, new in upgraded:
        # Release 0.4 has not recorded the fields of a Struct, so nothing shows that a changed class has kept them.
        is_undecidable = (release, old.kind) == ("0.4", "struct") and new != old
        if not is_undecidable and (error := error_of(upgrade, state, old, new, mapping)):
            faults.append(f"{old.kind} -> {new.kind}, {change}: {error}")
    assert not faults, "\n".join(faults)
    assert len(upgraded) > 2 * len(KINDS)


_SAVE = """
    def __getstate__(self):
        return {{"number": self.number, "balance": {balance}, "tags": self.tags, "extra": {extra}}}
    def __setstate__(self, state):
        Account.__init__(self, number=state["number"], balance={loaded}, tags=state["tags"])
        {more}
"""


def _saving(balance="self.balance", loaded="state['balance']", extra="None", more="pass"):
    return _SAVE.format(balance=balance, loaded=loaded, extra=extra, more=more)


# Code in the body of a class, which leaves the fields of its records as they are.
HABITS = {
    "nothing": "",
    "a property": "    @property\n    def total(self):\n        return sum(self.tags)\n",
    "a cached property": "    @functools.cached_property\n    def total(self):\n        return sum(self.tags)\n",
    "a hash": "    def __hash__(self):\n        return self.number + 1\n",
    "a state of its own": _saving(),
    "a time in its state": _saving(extra="time.perf_counter_ns()"),
    "a nonce in its state": _saving(
        balance="(nonce := secrets.randbits(64), self.balance ^ nonce)", loaded="operator.xor(*state['balance'])"
    ),
    "a time in its state, and a lock": _saving(extra="time.perf_counter_ns()", more="self.lock = threading.Lock()"),
    "the time of its load": _saving(more="self.loaded = time.perf_counter_ns()"),
}
_IMPORTS = "import functools, operator, secrets, threading, time\n"
_INIT = """
    def __init__(self, number, balance, tags):
        self.number, self.balance, self.tags = number, balance, tags
"""
_OWN_DICT = """
    def __init__(self, **fields):
        dict.__init__(self, fields)
        self.__dict__ = self
"""


def classes_with_habits():
    heads = {kind: Version(kind).source() for kind in KINDS}
    heads |= {f"subclass of {base}": f"class Account({base}):{_INIT}" for base in ("dict", "list", "set")}
    combinations = itertools.product(heads.items(), HABITS.items())
    classes = {f"{kind} with {name}": _IMPORTS + head + habit for (kind, head), (name, habit) in combinations}
    return classes | {"dict that is its own __dict__": f"class Account(dict):{_OWN_DICT}"}


def store(source, mapping, state=None, saves=1):
    """Take a state over, add a record, and check all of them after another load. Return the new state."""
    server = Server(source, mapping)
    if state:
        server.load(state)

    def fields(key):
        return {"number": key, "balance": 100 + key, "tags": [key]}

    def add(shop):
        key = len(shop.accounts)
        shop.accounts[key] = new_record(**fields(key))
        getattr(shop.accounts[key], "total", None)  # this fills the cache

    def read(shop):
        return [{name: getattr(record, name) for name in fields(0)} for record in shop.accounts.values()]

    server.call(add)
    saved = server.dump()
    for _ in range(saves - 1):
        server.call(read)
        saved = server.dump()
    loaded = Server(source, mapping).load(saved)
    assert loaded.state.call(read, True) == [fields(key) for key in range(2 if state else 1)]
    return saved


def right_states(mapping):
    classes = classes_with_habits()
    return {name: store(source, mapping) for name, source in classes.items() if not error_of(store, source, mapping)}


@each_release
@each_mapping
def test_unchanged_classes_are_still_stored_and_loaded(release, mapping):
    classes, states, faults = classes_with_habits(), in_release(release, right_states, mapping), []
    for name, state in states.items():
        if error := error_of(store, classes[name], mapping, None, 2):
            faults.append(f"{name} is not stored: {error}")
        if error := error_of(store, classes[name], mapping, state, 2):
            faults.append(f"{name} is not taken over: {error}")
    assert not faults, "\n".join(faults)
    assert len(states) > len(classes) // 3


_HEADS = {
    "dataclass": "@dataclass\nclass Account:\n",
    "attrs": "@attrs.define(slots=False)\nclass Account:\n",
}
_IN_CONSTRUCTOR = """
    def __post_init__(self):
        self.total = self.net + 1
    __attrs_post_init__ = __post_init__
"""
_COMPUTATIONS = {
    "by the constructor": _IN_CONSTRUCTOR,
    "beside a __setstate__": _IN_CONSTRUCTOR + "    def __setstate__(self, state):\n        vars(self).update(state)\n",
    "by a cached property": "    @functools.cached_property\n    def total(self):\n        return self.net + 1\n",
}


def totals(shop):
    return [record.total for record in shop.accounts.values()]


def promoted_states(mapping):
    """Return states in which a computed attribute has become a field, each with the source that serves it."""
    found = {}
    for (kind, head), (way, computation) in itertools.product(_HEADS.items(), _COMPUTATIONS.items()):
        first = Server(f"{_IMPORTS}{head}    net: int\n{computation}", mapping)
        first.call(lambda shop: (shop.accounts.update({0: new_record(1)}), totals(shop)))
        source = f"{head}    total: int\n"
        second = Server(source, mapping).load(first.dump())
        second.call(lambda shop: shop.accounts.update({1: new_record(3)}))
        assert second.state.call(totals, True) == [2, 3]
        found[f"{kind}, computed {way}"] = source, second.dump()
    return found


@pytest.mark.parametrize("release", ["0.4", "0.5"])  # release 0.6 has refused this change
@each_mapping
def test_computed_attribute_has_become_a_field(release, mapping):
    for name, (source, state) in in_release(release, promoted_states, mapping).items():
        server = Server(source, mapping).load(state)
        server.call(lambda shop: shop.accounts.update({2: new_record(4)}))
        assert Server(source, mapping).load(server.dump()).call(totals) == [2, 3, 4], name


if __name__ == "__main__":
    name, args = pickle.load(sys.stdin.buffer)
    pickle.dump(globals()[name](*args), sys.stdout.buffer)
