"""The stock: a replicated object. Usage: stock.py HTTP_PORT"""

import sys

import pyro_cluster as pc
import telemetry
from pyro_cluster import otel


class Stock:
    def __init__(self) -> None:
        self.items = {"tea": 100}
        self.reserved: set[str] = set()

    def reserve(self, item: str, key: str) -> None:
        """Take one of an item, once for each key."""
        if key not in self.reserved:
            if not self.left(item):
                raise LookupError(f"{item} is sold out")
            self.items[item] -= 1
            self.reserved.add(key)

    @pc.read_only
    def left(self, item: str) -> int:
        return self.items.get(item, 0)


if __name__ == "__main__":
    telemetry.set_up("stock")
    pc.serve("stock", Stock(), replicated=True, http_port=int(sys.argv[1]), interceptors=[otel.server_interceptor])
