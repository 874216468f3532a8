"""Takes payments, in a way that must not be retried and in a way that may."""

import logging
from decimal import Decimal

import provider
import pyro_cluster as pc


class Payments:
    def charge(self, customer: str, amount: Decimal) -> None:
        provider.charge(customer, amount)

    @pc.idempotent
    def charge_once(self, customer: str, amount: Decimal) -> None:
        provider.charge(customer, amount, key=pc.current_call().id)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    pc.serve("payments", Payments())
