"""What a thread reads from a table between calls is its own copy, and no caller suffers if it changes that."""

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica

HANDED_OVER = []  # what the latest call has left for a thread


class Shop:
    def __init__(self):
        self.orders = pc.Table()

    def open(self):
        self.orders["a"] = {"state": "open"}
        HANDED_OVER[:] = [self]

    def put(self, order: dict):
        self.orders["a"] = order

    @pc.read_only
    def get(self):
        return self.orders["a"]


@pytest.fixture
def shop():
    with LocalReplica(Shop()) as replica:
        shop = replica.proxy()
        shop.open()
        yield shop


def test_export_may_add_a_column_to_its_rows(shop):
    for key, row in HANDED_OVER.pop().orders.items():
        row["key"] = key
    assert shop.get() == {"state": "open"}


def test_read_succeeds_before_a_thread_sends_its_changed_copy(shop):
    order = HANDED_OVER.pop().orders["a"]
    order["state"] = "paid"
    assert shop.get() == {"state": "open"}
    shop.put(order)
    assert shop.get() == {"state": "paid"}
