"""Every kind of record, changed in every way. releases/test_upgrades.py does the same from released states."""

import random

import class_histories
import pytest
from class_versions import KINDS, first_state
from upgrade_outcomes import wrong_upgrades


@pytest.mark.parametrize("mapping", ["dict", "table"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.long
def test_upgrade_has_the_values_or_is_refused(kind, mapping):
    wrong = wrong_upgrades(first_state(kind, mapping), kind, mapping)
    assert not wrong, f"{len(wrong)} wrong upgrades:\n" + "\n".join(wrong)


@pytest.mark.parametrize("place", ["inline", "helper", "registry"])
@pytest.mark.parametrize("kind", ["dataclass", "plain", "pydantic"])
@pytest.mark.long
def test_table_reads_like_a_dict_through_a_history_of_migrations(kind, place):
    version = class_histories.Version(kind, place=place)
    states = {mapping: class_histories.first_state(version, mapping) for mapping in ("dict", "table")}
    for seed in range(30):
        class_histories.live_through(random.Random(seed), version, dict(states))
