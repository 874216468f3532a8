"""What the shop's customers do, and what must be true afterwards."""

import random
from collections.abc import Generator
from typing import Any

import pyro_cluster as pc
from pyro_cluster import load
from shop import Order, Shop

shop = pc.connect().proxy("shop", Shop)


@load.task(weight=3)
def browse(rng: random.Random) -> None:
    assert shop.in_stock()["tea"] >= 0


@load.task(weight=1, expected=[ValueError])
def buy(rng: random.Random) -> None:
    item = rng.choice(["tea", "tea", "pot"])  # there are no pots
    shop.place(Order("ann", {item: 1}))


@load.around
def each_order_takes_one_packet() -> Generator[None, Any]:
    shop.restock("tea", 10_000)
    before = shop.in_stock()["tea"]
    run = yield
    sold = before - shop.in_stock()["tea"]
    assert run["buy"].ok <= sold <= run["buy"].ok + run["buy"].unknown, f"{sold} packets are gone"
