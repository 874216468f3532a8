"""A server of the atomic object "shop", whose calls publish events."""

import subprocess
import threading

import pyro_cluster as pc


@pc.atomic
class Shop:
    def __init__(self) -> None:
        self._orders: list[str] = []

    def order(self, topic: str, *items: str) -> None:
        for item in items:
            self._orders.append(item)
            pc.current_call().publish(topic, {"number": len(self._orders), "item": item}, id=item, key="orders")

    def order_and_lose_topic(self, program: str, topic: str, *items: str) -> None:
        """Removes the topic before the call commits, so that its events have to wait."""
        self.order(topic, *items)
        subprocess.run([program, "events", "remove", topic], check=True, stdout=subprocess.DEVNULL)

    @pc.read_only
    def orders(self) -> list[str]:
        return self._orders


if __name__ == "__main__":
    with pc.Server("shop", Shop(), replicated=True, host="127.0.0.1") as server:
        server.ready.wait()
        print("serving", flush=True)
        threading.Event().wait()
