"""A stock whose reservations expire unless they are bought. Start it three times."""

import logging
import time
import uuid
from dataclasses import dataclass

import pyro_cluster as pc


@dataclass
class Reservation:
    item: str
    count: int
    expires: float


class Stock:
    def __init__(self) -> None:
        self.available: pc.Table[str, int] = pc.Table({"tea": 100})
        self.reservations: pc.Table[str, Reservation] = pc.Table()

    def reserve(self, item: str, count: int, seconds: float) -> str:
        if not 0 < count <= self.available[item]:
            raise ValueError(f"cannot reserve {count} of {item}")
        key = uuid.uuid4().hex  # a counter would repeat its numbers after an older state was loaded
        self.available[item] -= count
        self.reservations[key] = Reservation(item, count, time.time() + seconds)
        pc.current_call().publish("expiries", key, delay=seconds)
        return key

    def buy(self, key: str) -> None:
        del self.reservations[key]  # a KeyError tells the caller that it has expired

    def expire(self, key: str) -> None:
        reservation = self.reservations.pop(key, None)
        if reservation is not None:  # otherwise it was bought, or this job runs for the second time
            self.available[reservation.item] += reservation.count

    def publish_again(self) -> None:
        for key, reservation in self.reservations.items():
            pc.current_call().publish("expiries", key, delay=max(reservation.expires - time.time(), 0))

    @pc.read_only
    def count(self, item: str) -> int:
        return self.available[item]


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    with pc.connect() as cluster:
        cluster.create_topic("expiries", retention=7 * 86400)  # longer than any reservation and any outage
    pc.serve("stock", Stock(), replicated=True)
