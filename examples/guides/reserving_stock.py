"""A stock whose reservations expire unless they are bought. Start it three times."""

import logging
from dataclasses import dataclass

import pyro_cluster as pc


@dataclass
class Reservation:
    item: str
    count: int


@pc.atomic
class Stock:
    def __init__(self) -> None:
        self.available: pc.Table[str, int] = pc.Table({"tea": 100})
        self.reservations: pc.Table[int, Reservation] = pc.Table()
        self.last_number = 0  # never used twice, so that a late job cannot release another reservation

    def reserve(self, item: str, count: int, seconds: float) -> int:
        if not 0 < count <= self.available[item]:
            raise ValueError(f"cannot reserve {count} of {item}")
        self.available[item] -= count
        self.last_number += 1
        self.reservations[self.last_number] = Reservation(item, count)
        pc.current_call().publish("expiries", self.last_number, delay=seconds)
        return self.last_number

    def buy(self, number: int) -> None:
        del self.reservations[number]  # a KeyError tells the caller that it has expired

    def expire(self, number: int) -> None:
        reservation = self.reservations.pop(number, None)
        if reservation is not None:  # otherwise it was bought, or this job runs for the second time
            self.available[reservation.item] += reservation.count

    @pc.read_only
    def count(self, item: str) -> int:
        return self.available[item]


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with pc.connect() as cluster:
        cluster.create_topic("expiries", retention=7 * 86400)  # longer than any reservation and any outage
    pc.serve("stock", Stock(), replicated=True)
