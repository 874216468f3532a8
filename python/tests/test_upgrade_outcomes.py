"""Every kind of record, changed in every way. releases/test_upgrades.py does the same from released states."""

import pytest
from class_versions import KINDS, first_state
from upgrade_outcomes import wrong_upgrades


@pytest.mark.parametrize("mapping", ["dict", "table"])
@pytest.mark.parametrize("kind", KINDS)
def test_upgrade_has_the_values_or_is_refused(kind, mapping):
    wrong = wrong_upgrades(first_state(kind, mapping), kind, mapping)
    assert not wrong, f"{len(wrong)} wrong upgrades:\n" + "\n".join(wrong)
