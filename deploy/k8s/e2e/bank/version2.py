"""The next version of the example's bank, with a new attribute and a new method."""

import logging

import bank
import pyro_cluster as pc


class Bank(bank.Bank):
    def __init__(self) -> None:
        super().__init__()
        self._currency = "EUR"

    @pc.read_only
    def currency(self) -> str:
        return self._currency


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("bank", Bank(), replicated=True, http_port=8080)
