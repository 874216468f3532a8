"""The price of a transfer: a stateless service."""

import logging
from decimal import Decimal

import pyro_cluster as pc


@pc.typed
class Fees:
    @pc.read_only
    def fee(self, amount: Decimal) -> Decimal:
        return amount / 100


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("fees", Fees())
