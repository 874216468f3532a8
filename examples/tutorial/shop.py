"""The shop's stock and orders, which survive their servers."""

import logging
from dataclasses import dataclass

import pyro_cluster as pc


@dataclass
class Order:
    customer: str
    items: dict[str, int]


class Shop:
    def __init__(self) -> None:
        self.stock: pc.Table[str, int] = pc.Table()
        self.orders: pc.Table[int, Order] = pc.Table()

    def restock(self, item: str, count: int) -> None:
        self.stock[item] = self.stock.get(item, 0) + count

    def place(self, order: Order) -> int:
        for item, count in order.items.items():
            if self.stock.get(item, 0) < count:
                raise ValueError(f"not enough {item}")
            self.stock[item] -= count
        number = len(self.orders) + 1
        self.orders[number] = order
        pc.current_call().publish("orders", {"number": number, "customer": order.customer})
        return number

    @pc.read_only
    def in_stock(self) -> dict[str, int]:
        return dict(self.stock)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    with pc.connect() as cluster:
        cluster.create_topic("orders", retention=7 * 86400)
        pc.serve("shop", Shop(), replicated=True, cluster=cluster)
