"""The same service in each system that peers.py compares, with that system's default options."""

from __future__ import annotations

import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import Pyro5.api
import pyro_cluster as pc
import serpent


@dataclass
class Record:
    id: int
    name: str
    price: float
    paid: bool


RECORDS = [Record(i, f"customer {i}", 1.5 * i, i % 2 == 0) for i in range(100)]
DICTS = [dict(vars(record)) for record in RECORDS]
MEBIBYTE = os.urandom(1 << 20)


@dataclass
class Client:
    """``connect_async`` returns the asyncio form of ``add``."""

    add: Callable[[int, int], int]
    echo_records: Callable[[], Any]
    echo_bytes: Callable[[bytes], bytes]
    connect_async: Callable[[], Awaitable[Callable[[int, int], Awaitable[int]]]] | None = None


class System(Protocol):
    def serve(self) -> str:
        """Serve in the background, and return the address."""

    def connect(self, address: str) -> Client: ...


class Group(Protocol):
    """A system that spreads the calls of one proxy over several servers."""

    def serve_member(self, name: str, add: Callable[[int, int], int]) -> str:
        """Serve ``add`` in the background as one server of the group ``name``, and return the address."""

    def connect_group(self, name: str, addresses: list[str]) -> Callable[[int, int], int]: ...


class Service:
    def add(self, a: int, b: int) -> int:
        return a + b

    def records(self, records: list[Record]) -> list[Record]:
        return records

    def data(self, data: bytes) -> bytes:
        return data


@dataclass
class Package:
    typed: bool

    def _class(self) -> type[Service]:
        return pc.typed(Service) if self.typed else Service

    def serve(self) -> str:
        self.server = pc.Server(f"bench{os.getpid()}", self._class()())
        self.server.start()
        return self.server.name

    def connect(self, address: str) -> Client:
        async def connect_async() -> Any:
            return (await pc.aio.connect()).proxy(address, cls).add

        cls = self._class()
        proxy: Any = pc.connect().proxy(address, cls)
        return Client(proxy.add, lambda: proxy.records(RECORDS if self.typed else DICTS), proxy.data, connect_async)

    def serve_member(self, name: str, add: Callable[[int, int], int]) -> str:
        class Member(Service):
            def add(self, a: int, b: int) -> int:
                return add(a, b)

        self.server = pc.Server(name, (pc.typed(Member) if self.typed else Member)())
        self.server.start()
        self.server.ready.wait()
        return self.server.uri

    def connect_group(self, name: str, addresses: list[str]) -> Callable[[int, int], int]:
        return self.connect(name).add


class Stock:
    def serve(self) -> str:
        daemon = Pyro5.api.Daemon("127.0.0.1")
        threading.Thread(target=daemon.requestLoop, daemon=True).start()
        return str(daemon.register(Pyro5.api.expose(Service)()))

    def connect(self, address: str) -> Client:
        proxy = Pyro5.api.Proxy(address)
        return Client(proxy.add, lambda: proxy.records(DICTS), lambda data: serpent.tobytes(proxy.data(data)))


class Grpc:
    def serve(self) -> str:
        import grpc

        messages, services = grpc.protos_and_services("service.proto")
        servicer = services.ServiceServicer()
        servicer.Add = lambda terms, _: messages.Sum(value=terms.a + terms.b)
        servicer.EchoRecords = servicer.EchoData = lambda message, _: message
        self.server = grpc.server(ThreadPoolExecutor(10))
        services.add_ServiceServicer_to_server(servicer, self.server)
        port = self.server.add_insecure_port("127.0.0.1:0")
        self.server.start()
        return f"127.0.0.1:{port}"

    def connect(self, address: str) -> Client:
        import grpc

        async def connect_async() -> Any:
            async def add(a: int, b: int) -> Any:
                return (await async_stub.Add(messages.Terms(a=a, b=b))).value

            async_stub = services.ServiceStub(grpc.aio.insecure_channel(address, no_proxy))
            return add

        messages, services = grpc.protos_and_services("service.proto")
        no_proxy = [("grpc.enable_http_proxy", 0)]
        stub = services.ServiceStub(grpc.insecure_channel(address, no_proxy))
        records = messages.Records(records=DICTS)  # no Python objects are converted, which favours grpcio
        return Client(
            lambda a, b: stub.Add(messages.Terms(a=a, b=b)).value,
            lambda: stub.EchoRecords(records).records,
            lambda data: stub.EchoData(messages.Data(data=data)).data,
            connect_async,
        )


class ZerocIce:
    def _load(self) -> Any:
        import Ice

        Ice.loadSlice("", [str(Path(__file__).with_name("service.ice"))])
        self.communicator = Ice.initialize(["", "--Ice.MessageSizeMax=2048"])  # KiB
        return Ice, __import__("Bench")

    def serve(self) -> str:
        _, module = self._load()
        servant = module.Service()
        servant.add = lambda a, b, _: a + b
        servant.echoRecords = servant.echoData = lambda value, _: value
        return str(self._listen().addWithUUID(servant))

    def _listen(self) -> Any:
        adapter = self.communicator.createObjectAdapterWithEndpoints("bench", "tcp -h 127.0.0.1")
        adapter.activate()
        return adapter

    def connect(self, address: str) -> Client:
        async def connect_async() -> Any:
            return lambda a, b: ice.wrap_future(proxy.addAsync(a, b))

        ice, module = self._load()
        proxy = module.ServicePrx.uncheckedCast(self.communicator.stringToProxy(address))
        records = [module.Record(**fields) for fields in DICTS]
        return Client(proxy.add, lambda: proxy.echoRecords(records), proxy.echoData, connect_async)

    def serve_member(self, name: str, add: Callable[[int, int], int]) -> str:
        ice, module = self._load()
        servant = module.Service()
        servant.add = lambda a, b, _: add(a, b)
        adapter = self._listen()
        adapter.add(servant, ice.stringToIdentity(name))
        return str(adapter.getEndpoints()[0])

    def connect_group(self, name: str, addresses: list[str]) -> Callable[[int, int], int]:
        _, module = self._load()
        # By default a proxy stays with its first server. Without that cache it chooses one for each call.
        proxy = self.communicator.stringToProxy(":".join([name, *addresses])).ice_connectionCached(False)
        add: Callable[[int, int], int] = module.ServicePrx.uncheckedCast(proxy).add
        return add


SYSTEMS: dict[str, System] = {
    "pyro_cluster": Package(typed=False),
    "typed": Package(typed=True),
    "Pyro5": Stock(),
    "grpcio": Grpc(),
    "Ice": ZerocIce(),
}
GROUPS: dict[str, Group] = {
    "pyro_cluster": Package(typed=False),
    "typed": Package(typed=True),
    "Ice": ZerocIce(),
}
