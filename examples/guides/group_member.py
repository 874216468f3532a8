"""One member of the group "prices". Start it twice: python group_member.py"""

import pyro_cluster as pc

CENTS = {"tea": 350, "coffee": 420}


class Prices:
    @pc.read_only
    def price(self, item: str) -> int:
        return CENTS[item]


if __name__ == "__main__":
    pc.serve("prices", Prices())
