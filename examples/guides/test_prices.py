"""Tests prices.py on a real cluster: pytest test_prices.py"""

from collections.abc import Iterator
from decimal import Decimal

import pyro_cluster as pc
import pytest
from prices import Prices
from pyro_cluster.testing import LocalCluster


@pytest.fixture
def prices(local_cluster: LocalCluster) -> Iterator[Prices]:
    with pc.Server("prices", Prices()), pc.connect() as cluster:
        yield cluster.proxy("prices", Prices)


def test_an_unknown_item_is_refused(prices: Prices) -> None:
    with pytest.raises(LookupError, match="we do not sell cake"):
        prices.total("cake")


def test_calls_survive_the_leader(prices: Prices, local_cluster: LocalCluster) -> None:
    local_cluster.kill_leader()
    assert prices.total("tea", 3) == Decimal("7.50")
