"""Python clients that call as the test says. The arguments are "threads", "asyncio" or "stock", and the object's name.

Only asyncio can cancel a call. The other clients let it time out instead.
"""

import asyncio
import os
import sys

import peer
import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc

KIND, NAME = sys.argv[1:]
GENEROUS = 40
SERIALIZER = "msgpack"  # It sends bytes as they are, so a message has the size that the test has chosen.

Arguments = tuple[int, bytes, int]


class Threads:
    def __init__(self) -> None:
        self.cluster = pc.connect(timeout=GENEROUS)

    def call(self, method: str, args: Arguments, timeout: float, is_cancelled: bool) -> object:
        proxy = self.cluster.proxy(NAME, timeout=timeout, serializer=SERIALIZER)
        return getattr(proxy, method)(*args)

    def close(self) -> None:
        self.cluster.close()


class Asyncio:
    def __init__(self) -> None:
        async def connect() -> pc.aio.Cluster:
            return await pc.aio.connect(timeout=GENEROUS)

        self.cluster = peer.on_loop(connect())

    def call(self, method: str, args: Arguments, timeout: float, is_cancelled: bool) -> object:
        async def call() -> object:
            proxy = self.cluster.proxy(NAME, timeout=GENEROUS if is_cancelled else timeout, serializer=SERIALIZER)
            return await asyncio.wait_for(getattr(proxy, method)(*args), timeout if is_cancelled else None)

        return peer.on_loop(call())

    def close(self) -> None:
        peer.on_loop(self.cluster.close())


class Stock:
    def __init__(self) -> None:
        self.idle: list[Pyro5.api.Proxy] = []

    def call(self, method: str, args: Arguments, timeout: float, is_cancelled: bool) -> object:
        try:
            proxy = self.idle.pop()
        except IndexError:
            proxy = Pyro5.api.Proxy(f"PYRO:{NAME}@{os.environ['PCLUSTER_NS']}")
        proxy._pyroClaimOwnership()
        proxy._pyroSerializer = SERIALIZER
        proxy._pyroTimeout = timeout
        try:
            return getattr(proxy, method)(*args)
        finally:
            self.idle.append(proxy)

    def close(self) -> None:
        for proxy in self.idle:
            proxy._pyroClaimOwnership()
            proxy._pyroRelease()


@Pyro5.api.expose
class Control:
    def __init__(self) -> None:
        self._clients: dict[int, Threads | Asyncio | Stock] = {}

    def connect(self, client: int) -> None:
        self._clients[client] = {"threads": Threads, "asyncio": Asyncio, "stock": Stock}[KIND]()

    def call(self, client: int, method: str, call_id: int, size: int, timeout: float, is_cancelled: bool) -> list[str]:
        """Make a call, and return its outcome and the text of its error."""
        data = peer.data_of(call_id, size)
        try:
            reply = self._clients[client].call(method, (call_id, data, peer.mark_of(data)), timeout, is_cancelled)
        except pc.NotExecuted as error:
            return ["not executed", repr(error)]
        except (TimeoutError, Pyro5.errors.CommunicationError) as error:
            return ["unknown", repr(error)]
        except Exception as error:  # noqa: BLE001 - every failure is an outcome
            return ["executed", repr(error)]
        expected = None if method == "oneway" else data
        return ["ok" if reply == expected else "wrong result", ""]

    def close(self, client: int) -> None:
        self._clients.pop(client).close()


peer.obey(Control(), has_stock_clients=KIND == "stock")
