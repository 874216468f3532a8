"""The Python clients of events. Each has a topic and a connection of its own.

A message is a label and padding. A subscriber notes what it gets in the journal of its topic, and an event with the
label "long" lasts until the topic's gate exists. event_clients_test.go has the same clients in Go.
"""

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc

TIMEOUT = 40


class UndecodableError(Exception):
    """The message of an event is not what the program expects."""


@dataclass
class Client:
    topic: str
    journal: str
    nodes: list[str]
    group: dict[str, Any]  # the arguments that make a subscriber a worker

    def note(self, **entry: object) -> None:
        with Path(self.journal).open("a") as journal:
            journal.write(json.dumps({"at": time.time_ns(), **entry}) + "\n")

    def handle(self, decode: Callable[[], Any], lost: int) -> None:
        try:
            message = decode()
            label = message.rstrip()
        except Exception as error:
            self.note(undecodable=True, lost=lost)
            raise UndecodableError from error
        self.note(label=label, size=len(message), lost=lost)
        while label == "long" and not Path(self.journal + ".gate").exists():
            time.sleep(0.05)


class Blocking(Client):
    def connect(self) -> None:
        self.cluster = pc.connect(",".join(self.nodes), timeout=TIMEOUT)

    def publish(self, label: str, size: int) -> None:
        self.cluster.publish(self.topic, label.ljust(size))

    def broadcast(self, label: str, size: int) -> None:
        self.cluster.broadcast(self.topic, label.ljust(size))

    def subscribe(self) -> None:
        self.stream = self.cluster.subscribe(self.topic, **self.group)
        threading.Thread(target=self.consume, args=(self.stream,), daemon=True).start()

    def consume(self, stream: Any) -> None:
        try:
            for event in stream:
                self.take(event)
        except Exception as error:  # noqa: BLE001 - the ledger judges it
            self.note(ended=repr(error))

    def take(self, event: Any) -> None:
        with contextlib.suppress(UndecodableError), event if self.group else contextlib.nullcontext():
            self.handle(lambda: event.data, event.lost)

    def unsubscribe(self) -> None:
        self.stream.close()


class Asyncio(Client):
    async def connect(self) -> None:
        self.cluster = await pc.aio.connect(",".join(self.nodes), timeout=TIMEOUT)

    async def publish(self, label: str, size: int) -> None:
        await self.cluster.publish(self.topic, label.ljust(size))

    async def broadcast(self, label: str, size: int) -> None:
        await self.cluster.broadcast(self.topic, label.ljust(size))

    async def subscribe(self) -> None:
        self.stream = await self.cluster.subscribe(self.topic, **self.group).__aenter__()
        self.task = asyncio.create_task(self.consume(self.stream))

    async def consume(self, stream: Any) -> None:
        try:
            async for event in stream:
                await self.take(event)
        except Exception as error:  # noqa: BLE001 - the ledger judges it
            self.note(ended=repr(error))

    async def take(self, event: Any) -> None:
        with contextlib.suppress(UndecodableError):
            async with event if self.group else contextlib.nullcontext():
                await asyncio.to_thread(self.handle, lambda: event.data, event.lost)

    async def unsubscribe(self) -> None:
        await self.stream.close()


class Stock(Client):
    def connect(self) -> None:
        self.service = Pyro5.api.Proxy(f"PYRO:Pyro.EventService@{self.nodes[0]}")
        self.service._pyroTimeout = TIMEOUT

    def call(self, method: str, *args: object) -> None:
        """Call the event service. After a failure, the next call goes to another node."""
        self.service._pyroClaimOwnership()
        try:
            getattr(self.service, method)(self.topic, *args)
        except Pyro5.errors.CommunicationError:
            self.nodes.append(self.nodes.pop(0))
            self.connect()
            raise

    def publish(self, label: str, size: int) -> None:
        self.call("publish", label.ljust(size))

    def publish_undecodable(self, module: str) -> None:
        unknown_class = type("Order", (), {"__module__": module})
        self.call("publish", unknown_class())

    def listen(self, host: str) -> str:
        daemon = Pyro5.api.Daemon(host=host)
        daemon.register(self, "listener")
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        return str(daemon.locationStr)

    @Pyro5.api.expose
    def event(self, event: dict[str, Any]) -> None:
        self.handle(lambda: event["msg"], event.get("lost", 0))


clients: dict[tuple[str, str], Client] = {}


def run(on_loop: Callable[[Callable[[], Awaitable[Any]]], Any], kind: str, topic: str, method: str, *args: Any) -> Any:
    """Call a method of the client of a topic. The method `connect` creates that client."""
    if method == "connect":
        clients[kind, topic] = {"blocking": Blocking, "asyncio": Asyncio, "stock": Stock}[kind](topic, *args)
        args = ()
    function = getattr(clients[kind, topic], method)
    if kind == "asyncio":
        return on_loop(lambda: function(*args))
    return function(*args)
