"""The shop's price list. It keeps no state, so any number of servers can answer."""

import logging
from decimal import Decimal

import pyro_cluster as pc

PRICES = {"tea": Decimal("4.50"), "pot": Decimal("32.00")}


class Catalog:
    @pc.read_only
    def price(self, item: str) -> Decimal:
        if item not in PRICES:
            raise LookupError(f"we do not sell {item}")
        return PRICES[item]


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("catalog", Catalog())
