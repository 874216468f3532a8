"""A service for HTTP clients. The nodes' gateways expose it, because its name begins with "http."."""

import pyro_cluster as pc

CENTS = {"tea": 250, "coffee": 300}


class Prices:
    @pc.read_only
    def total(self, item: str, count: int) -> int:
        if item not in CENTS:
            raise ValueError(f"we sell no {item}")
        return CENTS[item] * count


if __name__ == "__main__":
    pc.serve("http.prices", Prices())
