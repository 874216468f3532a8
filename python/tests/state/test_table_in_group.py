"""A group that is not replicated refuses the tables that nothing would save."""

import types

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica


class Bank:
    def __init__(self, accounts):
        self.name, self.accounts = "bank", accounts

    def count(self):
        return len(self.accounts)


@pytest.mark.parametrize("server", [pc.Server, pc.aio.Server])
@pytest.mark.parametrize(
    "nest", [lambda table: table, lambda table: {"eu": [table]}, lambda table: types.SimpleNamespace(open=table)]
)
def test_table_is_refused(server, nest):
    with pytest.raises(ValueError, match=r"Bank\.accounts has a pc\.Table.*replicated=True"):
        server("bank", Bank(nest(pc.Table())))


def test_table_of_a_class_or_among_the_items_is_refused():
    class Branch(Bank):
        loans = pc.Table()

    class Shelves(dict):
        def count(self):
            return len(self)

    with pytest.raises(ValueError, match=r"Branch\.loans has a pc\.Table"):
        pc.Server("bank", Branch({}))
    with pytest.raises(ValueError, match=r"Shelves has a pc\.Table"):
        pc.Server("shelves", Shelves(top=pc.Table()))


def test_tables_of_a_replica_are_not_those_of_the_group():
    server = pc.Server("bank", Bank(pc.Table()), replicated=True)
    with LocalReplica(Bank(pc.Table({"joe": 1}))) as replica:
        for held in server, replica, replica.snapshot():
            assert pc.Server("reports", Bank([held])).name == "reports"
