"""A load test of the shop of slow_shop.py."""

import pyro_cluster as pc
from pyro_cluster import load

shop = pc.connect().proxy("shop")


@load.task
def order() -> None:
    shop.order("tea")
