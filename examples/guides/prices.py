"""A price list. Start it as often as you like: python prices.py"""

import logging
from decimal import Decimal

import pyro_cluster as pc

PRICES = {"tea": Decimal("2.50"), "coffee": Decimal("3.20")}


class Prices:
    @pc.read_only  # a call may be sent again if its reply is lost
    def total(self, item: str, count: int = 1) -> Decimal:
        if item not in PRICES:
            raise LookupError(f"we do not sell {item}")
        return PRICES[item] * count


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("prices", Prices())
