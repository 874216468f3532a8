"""A shop that commits an event with each order. Start it three times."""

import logging

import pyro_cluster as pc


class Shop:
    def __init__(self) -> None:
        self.orders: pc.Table[int, str] = pc.Table()

    def order(self, item: str) -> int:
        number = len(self.orders) + 1
        self.orders[number] = item
        pc.current_call().publish("orders", {"number": number, "item": item})
        return number


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with pc.connect() as cluster:
        cluster.create_topic("orders", retention=7 * 86400)  # the topic must exist before the first call
    pc.serve("webshop", Shop(), replicated=True)
