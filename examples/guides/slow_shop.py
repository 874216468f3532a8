"""A shop whose database answers 20 queries a second: python slow_shop.py [MAX_CONCURRENCY]"""

import sys
import threading
import time

import pyro_cluster as pc

database = threading.Lock()  # stands for a pool with one connection


class Shop:
    def order(self, item: str) -> None:
        with database:
            time.sleep(0.05)


if __name__ == "__main__":
    limit = int(sys.argv[1]) if len(sys.argv) > 1 else None
    pc.serve("shop", Shop(), max_concurrency=limit)
