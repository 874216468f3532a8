"""Makes deposits at the bank of bank.py. Kill a server or a node meanwhile: each deposit counts once."""

import sys
import time
from decimal import Decimal

import pyro_cluster as pc
from bank import Bank


def main(deposits: int) -> None:
    with pc.connect() as cluster:
        bank = cluster.proxy("bank", Bank)
        for _ in range(deposits):
            print("balance:", bank.deposit("joe", Decimal(10)))
            time.sleep(0.2)


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 100)
