"""A program loads what it has written, and age costs nothing. SEEDS=100 tries more lives."""

import os
import random
import sys

import pytest
from class_versions import MODULE, Server, new_record
from object_lives import TRAITS, Life, count_loads
from table_leader import Leader

SEEDS = pytest.mark.parametrize("seed", range(int(os.environ.get("SEEDS", "3"))))
MAPPINGS = pytest.mark.parametrize("mapping", ["dict", "table"])


@MAPPINGS
def test_short_life(mapping):
    Life(0, mapping, TRAITS).live(rounds=1)


@pytest.mark.long
@MAPPINGS
@pytest.mark.parametrize("trait", TRAITS)
def test_life_with_one_kind_of_value(mapping, trait):
    Life(1, mapping, [trait]).live(rounds=2)


@pytest.mark.long
@MAPPINGS
@SEEDS
def test_long_life(mapping, seed):
    Life(seed, mapping, random.Random(seed).sample(TRAITS, 5)).live(rounds=3)


@pytest.mark.long
@SEEDS
def test_change_costs_an_old_object_no_more_than_a_young_one(seed):
    life = Life(seed, "table", ["account", "named tuple", "dropped cache", "library"])
    life.live(rounds=1)
    young_loads, young_bytes = life.cost_of_a_change()
    life.live(rounds=3)
    old_loads, old_bytes = life.cost_of_a_change()
    assert old_loads <= young_loads
    assert old_bytes <= young_bytes


MIGRATING = """
@dataclass
class Account:
    funds: int
    def __setstate__(self, state):
        vars(self).update(state)
"""


@pytest.mark.long
def test_standby_loads_only_the_entries_that_have_arrived():
    primary, standby = Server(MIGRATING, "table").state, Server(MIGRATING, "table").state
    leader = Leader(primary)
    leader.write(primary, lambda shop: shop.accounts.update({key: new_record(0) for key in range(15_000)}))
    leader.resync(standby)
    leader.write(primary, lambda shop: shop.accounts.update({key: new_record(1) for key in range(11_000)}))
    assert 11_000 <= count_loads(lambda: leader.resync(standby)) < 11_100


def calls_to_start(layouts):
    """Count the function calls by which a version with a new field loads entries that each have another layout."""
    source = "".join(f"class Part{number}: ...\n" for number in range(layouts))
    source += "@dataclass\nclass Account:\n    part: object\n"
    old = Server(source, "table")
    parts = [getattr(sys.modules[MODULE], f"Part{number}")() for number in range(layouts)]
    old.call(lambda shop: shop.accounts.update(enumerate(map(new_record, parts))))
    state = old.dump()
    new = Server(source + "    limit: int = 0\n", "table")
    events = []
    sys.setprofile(lambda frame, event, argument: events.append(event))
    try:
        new.load(state)
    finally:
        sys.setprofile(None)
    return events.count("call")


def test_start_is_linear_in_the_layouts():
    assert calls_to_start(80) < 4.4 * calls_to_start(20)
