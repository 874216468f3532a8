"""The clients of "make test-proxy", and the ledger that compares their results with the servers' journal."""

import collections
import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import Pyro5.api
import pyro_cluster as pc
from proxy_server import Shop
from proxy_testbed import NODE

Client = Callable[[float], contextlib.AbstractContextManager[Any]]


@contextlib.contextmanager
def pooled(timeout: float) -> Iterator[Any]:
    with pc.connect(NODE, timeout=timeout) as cluster:
        yield cluster.proxy("shop", Shop)


@contextlib.contextmanager
def with_block(timeout: float) -> Iterator[Any]:
    with pooled(timeout) as proxy, proxy as session:
        yield session


@contextlib.contextmanager
def routed_stock(timeout: float) -> Iterator[Any]:
    with Pyro5.api.Proxy(f"PYRO:shop@{NODE}") as proxy:
        proxy._pyroTimeout = timeout
        yield proxy


def journal() -> dict[str, list[str]]:
    """Return the members that have started each call."""
    members = collections.defaultdict(list)
    for line in Path("journal").read_text().split("\n")[:-1]:
        call, member = line.split()
        members[call].append(member)
    return members


@dataclass
class Call:
    id: str
    method: str
    began: float
    ended: float | None = None
    member: str | None = None  # the server that has answered
    error: Exception | None = None

    def send(self, shop: Any, delays: dict[str, int]) -> None:
        try:
            self.member = getattr(shop, self.method)(self.id, delays)
        except Exception as error:  # noqa: BLE001 (the ledger evaluates it)
            self.error = error
        self.ended = time.monotonic()


class Ledger:
    def __init__(self, client: Client) -> None:
        self.client = client
        self.writes: list[Call] = []  # the short writes that have ended, in order
        self.long_calls: list[Call] = []
        self.writer: threading.Thread | None = None
        self.stopping = threading.Event()

    def start_writer(self, timeout: float) -> None:
        """Start a client that makes one short write after the other."""

        def write() -> None:
            with self.client(timeout) as shop:
                for number in itertools.count():
                    call = Call(f"write-{number}", "write", time.monotonic())
                    call.send(shop, {})
                    self.writes.append(call)
                    if self.stopping.wait(0.2):
                        return

        self.writer = threading.Thread(target=write, daemon=True)
        self.writer.start()

    def stop_writer(self) -> None:
        self.stopping.set()
        if self.writer:
            self.writer.join()

    def start_long_call(self, method: str, delays: dict[str, int], timeout: float) -> Call:
        """Start a client that makes one call."""
        call = Call(f"long-{len(self.long_calls)}", method, time.monotonic())
        self.long_calls.append(call)

        def send() -> None:
            with self.client(timeout) as shop:
                call.send(shop, delays)

        threading.Thread(target=send, daemon=True).start()
        return call

    def failed_writes(self, since: float) -> list[Call]:
        return [call for call in self.writes if call.error and call.ended > since]

    def recovery(self, fault: float) -> float | None:
        """Return the time since which all writes have succeeded, or None if they still fail."""
        last_failure = max((call.ended for call in self.failed_writes(fault)), default=fault)
        successes = [call for call in self.writes if call.began >= last_failure and not call.error]
        return successes[0].ended if successes else None

    def violations(self, effects: collections.Counter[str]) -> Iterator[str]:
        """Compare the outcome of each write with the number of times that it has taken effect."""
        for call in self.writes + self.long_calls:
            if call.method != "write":
                continue
            if call.member:
                allowed = {1}
            elif isinstance(call.error, pc.NotExecuted):
                allowed = {0}
            else:
                allowed = {0, 1}
            if effects[call.id] not in allowed:
                yield f"{call} took effect {effects[call.id]} times"
