"""A test of table_bank.py that needs no cluster. A plain Bank() would not roll a call back, but LocalReplica does."""

from decimal import Decimal

import pytest
from pyro_cluster.testing import LocalReplica
from table_bank import Bank


def test_a_failed_transfer_costs_nothing():
    with LocalReplica(Bank()) as replica:
        bank = replica.proxy()
        bank.open_accounts({"ann": Decimal(100)})
        with pytest.raises(KeyError):
            bank.transfer("ann", "nobody", Decimal(30))
        assert bank.balance("ann") == 100
