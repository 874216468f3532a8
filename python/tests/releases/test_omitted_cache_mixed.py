"""A version that omits a cache, and the previous version that stores it, take over from each other."""

import subprocess
import sys

import pytest
from released import LAST, TODAY, with_package

pytestmark = pytest.mark.releases

PROGRAM = """
import sys
import pyro_cluster as pc
from pyro_cluster.testing import LocalReplica

class Shop:
    def __init__(self):
        self.orders, self.cache, self.count, self.offer = pc.Table(), {}, 0, "first"

    if sys.argv[1] == "omits":
        def __getstate__(self):
            return {name: value for name, value in vars(self).items() if name not in ("cache", "count")}

        def __setstate__(self, state):
            vars(self).update(state, cache={}, count=len(state["orders"]))

    def order(self):
        self.orders[len(self.orders)] = vars(self).pop("offer", None)
        self.cache.clear()
        return self.orders[len(self.orders) - 1], hasattr(self, "count")

with LocalReplica(Shop(), sys.argv[2] or None) as replica:
    print(*replica.proxy().order())
    replica.save(sys.argv[3])
"""


@pytest.mark.parametrize("previous", [LAST, TODAY])
def test_previous_version_gets_an_empty_cache_but_no_deleted_or_computed_attribute(tmp_path, previous):
    source, answers = "", []
    for step, (version, kind) in enumerate([(previous, "stores"), (TODAY, "omits")] * 2):
        target = tmp_path / f"{step}.state"
        command = [sys.executable, "-c", PROGRAM, kind, source, target]
        answers.append(subprocess.check_output(command, env=with_package(version), cwd=tmp_path, text=True).strip())
        source = target
    assert answers == ["first True", "None True", "None False", "None True"]
