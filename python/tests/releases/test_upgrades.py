"""Every change of every kind of record, from the states of releases. And the way back to the last release."""

import functools
import pickle
import random
import subprocess
import sys

import class_histories
import pytest
from class_versions import KINDS, Server, Version, add_record, first_state, new_record, values
from released import LAST, PACKAGES, case, with_package
from upgrade_outcomes import check_values, wrong_upgrades

pytestmark = pytest.mark.old_data

RELEASE_03, RELEASE_04 = PACKAGES[:2]
STATES = [(RELEASE_03, "dict"), (RELEASE_04, "dict"), (RELEASE_04, "table")]


def in_release(release, function, *args):
    """Call a function of this module in a process that has the package of a release."""
    request = pickle.dumps((function.__name__, args))
    done = subprocess.run(
        [sys.executable, __file__],
        input=request,
        stdout=subprocess.PIPE,
        env=with_package(release),
        check=True,
    )
    return pickle.loads(done.stdout)


def first_states(mapping):
    return {kind: first_state(kind, mapping) for kind in KINDS}


def is_undecidable(release, old, change, new):
    """Report whether a release has recorded too little to tell an upgrade from another, or from none."""
    has_unnamed_values = old.kind == "struct" or (release == RELEASE_03 and old.kind in ("named tuple", "frozen slots"))
    if has_unnamed_values and new.kind == old.kind:
        # Another order of as many fields leaves no trace, and a field at the end is refused like an inserted one.
        return change in ("swapped", "added")
    # A slot that is not set may be new, or an old one. Reading it raises an error.
    return release == RELEASE_03 and new.kind == "plain slots" and len(new.fields) > len(old.fields)


@pytest.mark.parametrize(("release", "mapping"), STATES)
def test_upgrade_from_a_release_has_the_values_or_is_refused(release, mapping):
    wrong = []
    for kind, state in in_release(release, first_states, mapping).items():
        old = Version(kind)
        wrong += wrong_upgrades(state, kind, mapping, skips=functools.partial(is_undecidable, release, old))

        # One commit of this package records what was missing, even if it touches no record.
        server = Server(old.source(), mapping).load(state)
        server.call(lambda shop: None)
        wrong += wrong_upgrades(server.dump(), kind, mapping)
    assert not wrong, f"{len(wrong)} wrong upgrades:\n" + "\n".join(wrong)


def first_states_of(version):
    return {mapping: class_histories.first_state(version, mapping) for mapping in ("dict", "table")}


@pytest.mark.parametrize("steps", [(), ("pass", "pass")], ids=["no hook", "hook"])
@pytest.mark.parametrize("kind", ["dataclass", "plain", "pydantic"])
def test_history_of_migrations_from_a_release(kind, steps):
    version = class_histories.Version(kind, steps=steps, place="helper")
    states = in_release(RELEASE_04, first_states_of, version)
    for seed in range(30):
        class_histories.live_through(random.Random(seed), version, dict(states))


def add_to_each(states, key, mapping):
    """Take the states over, touch all records, and add one."""
    written = {}
    for version, state in states.items():
        server = Server(version.source(), mapping).load(state)
        server.call(lambda shop: (list(shop.accounts.values()), add_record(shop, version, key)))  # noqa: B023
        written[version] = server.dump()
    return written


@pytest.mark.parametrize(("release", "mapping"), [*STATES, case(LAST, "dict"), case(LAST, "table")])
def test_package_goes_back_to_the_last_release_and_forth_again(release, mapping):
    states = {Version(kind): state for kind, state in in_release(release, first_states, mapping).items()}
    states = add_to_each(states, 3, mapping)
    states = in_release(LAST, add_to_each, states, 4, mapping)
    states = add_to_each(states, 5, mapping)
    for version, state in states.items():
        stored = {key: values(key) for key in range(1, 6)}
        check_values(Server(version.source(), mapping).load(state), version, stored)


STRUCT = "class Account(msgspec.Struct):\n    balance: int\n"
LONGER_STRUCT = STRUCT + "    limit: int = 0\n"


def struct_that_has_gained_a_field():
    first = Server(STRUCT, "table")
    first.call(lambda shop: shop.accounts.update(old=new_record(5)))
    second = Server(LONGER_STRUCT, "table").load(first.dump())
    second.call(lambda shop: shop.accounts.update(new=new_record(6, 7)))
    return second.dump()


def test_struct_that_a_release_has_extended_still_loads():
    server = Server(LONGER_STRUCT, "table").load(in_release(RELEASE_04, struct_that_has_gained_a_field))
    assert server.call(lambda shop: [(each.balance, each.limit) for each in shop.accounts.values()]) == [(5, 0), (6, 7)]


# Classes that a release has served, and that today's checks would not admit as new ones.
TOLERATED = {
    "fee": """
class Account(msgspec.Struct):
    balance: int
    def __post_init__(self):
        self.balance += 5
""",
    "counter": """
class Account:
    def __init__(self, balance):
        self.balance, self.loads = balance, 0
    def __setstate__(self, state):
        vars(self).update(state, loads=state["loads"] + 1)
""",
}


def state_with_one_record(source, mapping):
    server = Server(source, mapping)
    server.call(lambda shop: shop.accounts.update(ann=new_record(100)))
    return server.dump()


@pytest.mark.parametrize("mapping", ["dict", "table"])
@pytest.mark.parametrize("name", TOLERATED)
def test_unstable_record_of_a_release_stops_no_write_and_gets_a_note(name, mapping):
    state = in_release(RELEASE_04, state_with_one_record, TOLERATED[name], mapping)
    for _ in range(2):  # the second server takes over from the first
        server = Server(TOLERATED[name], mapping).load(state)
        assert server.call(lambda shop: shop.accounts["ann"].balance) >= 100
        state = server.dump()
        assert "Account changes each time that it is loaded" in "".join(server.state.notes())


PLAIN = "class Account:\n    def __init__(self, balance):\n        self.balance = balance\n"
LONGER_PLAIN = PLAIN + "        self.limit = 0\n"


def plain_class_that_has_gained_an_attribute():
    second = Server(LONGER_PLAIN, "table").load(state_with_one_record(PLAIN, "table"))
    second.call(lambda shop: shop.accounts.update(joe=new_record(6)))
    return second.dump()


def test_entries_that_a_release_has_served_without_an_attribute_still_load():
    server = Server(LONGER_PLAIN, "table").load(in_release(RELEASE_04, plain_class_that_has_gained_an_attribute))
    assert server.call(lambda shop: vars(shop.accounts["ann"])) == {"balance": 100}


DROPS_A_CACHE = LONGER_PLAIN + "    def __setstate__(self, state):\n        self.balance = state['balance']\n"


def deposit(source, mapping, state):
    server = Server(source, mapping).load(state)
    server.call(lambda shop: setattr(shop.accounts["ann"], "balance", shop.accounts["ann"].balance + 1))
    return server.dump()


@pytest.mark.releases
@pytest.mark.parametrize("mapping", ["dict", "table"])
def test_latest_release_loads_a_state_that_records_dropped_attributes(mapping):
    state = state_with_one_record(DROPS_A_CACHE, mapping)
    assert b'"dropped": ["limit"]' in state
    state = in_release(LAST, deposit, DROPS_A_CACHE, mapping, state)
    assert Server(DROPS_A_CACHE, mapping).load(state).call(lambda shop: shop.accounts["ann"].balance) == 101


HINTED = "@dataclass\nclass Account:\n    balance: int\n"
LONGER_HINTED = HINTED + "    limit: int = 0\n"


@pytest.mark.releases
@pytest.mark.parametrize("mapping", ["dict", "table"])
def test_hints_are_checked_again_after_the_latest_release_has_written(mapping):
    state = in_release(LAST, deposit, HINTED, mapping, state_with_one_record(HINTED, mapping))
    state = deposit(HINTED, mapping, state)
    with pytest.raises(ValueError, match="from int to str, which the stored 102 does not fit"):
        Server(HINTED.replace("int", "str"), mapping).load(state)


def state_with_a_limit():
    server = Server(LONGER_HINTED, "table")
    server.call(lambda shop: shop.accounts.update(ann=new_record(100, 7)))
    return server.dump()


def balance_and_limit(state):
    return Server(LONGER_HINTED, "table").load(state).call(lambda shop: vars(shop.accounts["ann"]))


@pytest.mark.releases
def test_replaced_entry_keeps_a_field_for_the_latest_release():
    server = Server(HINTED, "table").load(in_release(LAST, state_with_a_limit))
    server.call(lambda shop: shop.accounts.update(ann=new_record(shop.accounts["ann"].balance + 1)))
    assert in_release(LAST, balance_and_limit, server.dump()) == {"balance": 101, "limit": 7}


DERIVES_A_LIMIT = (
    LONGER_PLAIN
    + "    def __setstate__(self, state):\n        vars(self).update({'limit': state['balance']} | state)\n"
)


@pytest.mark.releases
def test_latest_release_takes_over_in_the_middle_of_a_rewrite():
    first = Server(PLAIN, "table")
    first.call(lambda shop: shop.accounts.update({key: new_record(5) for key in ["ann", *range(99)]}))
    server = Server(DERIVES_A_LIMIT, "table").load(first.dump())
    assert server.state.rewrite() == {"entries": 100, "left": 92}

    server = Server(DERIVES_A_LIMIT, "table").load(in_release(LAST, deposit, DERIVES_A_LIMIT, "table", server.dump()))
    assert server.state.rewrite()["left"] < 92
    while server.state.rewrite()["left"]:
        pass
    last = Server(LONGER_PLAIN, "table").load(server.dump())
    assert last.call(lambda shop: sum(each.balance + each.limit for each in shop.accounts.values())) == 1001


if __name__ == "__main__":
    name, args = pickle.load(sys.stdin.buffer)
    pickle.dump(globals()[name](*args), sys.stdout.buffer)
