"""The last release, which records no settings, and today's package take an object over from each other."""

import subprocess
import sys

import pytest
from released import LAST, TODAY, with_package

pytestmark = pytest.mark.releases

PROGRAM = """
import sys
from pyro_cluster.testing import LocalReplica

class Bank:
    def __init__(self, fee):
        self.fee, self.earned = fee, 0

    def pay(self):
        self.earned += self.fee
        return self.earned

with LocalReplica(Bank(int(sys.argv[1])), sys.argv[2] or None) as replica:
    print(replica.proxy().pay())
    replica.save(sys.argv[3])
"""


@pytest.mark.parametrize("creator", [LAST, TODAY])
def test_state_of_the_last_release_loads_with_any_setting(tmp_path, creator):
    source = ""
    for step, (version, fee) in enumerate([(creator, 5), (LAST, 5), (TODAY, 2), (TODAY, 3), (LAST, 4)], start=1):
        target = tmp_path / f"{step}.state"
        command = [sys.executable, "-c", PROGRAM, str(fee), source, target]
        assert int(subprocess.check_output(command, env=with_package(version), cwd=tmp_path)) == 5 * step
        source = target
