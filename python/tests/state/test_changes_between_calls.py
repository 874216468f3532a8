"""A change that a thread or a task makes to an entry between calls fails the next read."""

import contextlib
import dataclasses
import functools
import threading

import pyro_cluster as pc
import pytest
from pyro_cluster.testing import LocalReplica

LEFT_BEHIND = []  # what the latest method wants to be done after its call


@dataclasses.dataclass
class Order:
    state: str = "open"

    @functools.cached_property
    def lock(self):
        return threading.Lock()


class Shop:
    def __init__(self):
        self.orders = pc.Table()

    def open_and_load_later(self):
        self.orders["a"] = Order()
        LEFT_BEHIND.append(lambda: self.orders["a"])

    async def open_and_keep(self):
        order = self.orders["a"] = Order()
        LEFT_BEHIND.append(lambda: order)

    def put(self, key: str, order: Order):
        self.orders[key] = order

    def fail(self):
        raise LookupError

    @pc.read_only
    def state(self):
        return self.orders["a"].state


@pytest.fixture(params=["open_and_load_later", "open_and_keep"])
def shop(request):
    with LocalReplica(Shop()) as replica:
        shop = replica.proxy()
        getattr(shop, request.param)()
        yield shop
    LEFT_BEHIND.clear()


@pytest.mark.parametrize(
    "next_call", [lambda shop: None, lambda shop: shop.put("b", Order()), lambda shop: shop.fail()]
)
def test_change_fails_the_next_read(shop, next_call):
    LEFT_BEHIND.pop()().state = "expired"
    with contextlib.suppress(LookupError):
        next_call(shop)
    with pytest.raises(pc.PyroError, match=r"a thread or a task has changed Shop\.orders\['a'\]\.state"):
        shop.state()
    assert shop.state() == "open"


def test_change_is_found_after_other_calls(shop):
    order = LEFT_BEHIND.pop()()
    for key in "bcd":
        shop.put(key, Order())
        assert shop.state() == "open"
    order.state = "expired"
    with pytest.raises(pc.PyroError, match="a thread or a task has changed"):
        shop.state()


def test_thread_may_read_an_entry_that_calls_replace(shop):
    order = LEFT_BEHIND.pop()()
    with order.lock:
        assert shop.state() == order.state
    shop.put("a", Order("paid"))
    assert shop.state() == "paid"


def test_thread_may_send_its_changed_copy_through_a_proxy(shop):
    order = LEFT_BEHIND.pop()()
    order.state = "paid"
    shop.put("a", order)
    assert shop.state() == "paid"
