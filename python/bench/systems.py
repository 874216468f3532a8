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
NO_HTTP_PROXY = "grpc.enable_http_proxy", 0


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

            async_stub = services.ServiceStub(grpc.aio.insecure_channel(address, [NO_HTTP_PROXY]))
            return add

        messages, services = grpc.protos_and_services("service.proto")
        stub = services.ServiceStub(grpc.insecure_channel(address, [NO_HTTP_PROXY]))
        records = messages.Records(records=DICTS)  # no Python objects are converted, which favours grpcio
        return Client(
            lambda a, b: stub.Add(messages.Terms(a=a, b=b)).value,
            lambda: stub.EchoRecords(records).records,
            lambda data: stub.EchoData(messages.Data(data=data)).data,
            connect_async,
        )


def start_ice(*properties: str) -> tuple[Any, Any, Any]:
    """Return Ice's own module, that of the service, and a communicator."""
    import Ice

    Ice.loadSlice([str(Path(__file__).with_name("service.ice"))])
    # The size is in KiB. By default, a connection would run only 100 calls at once.
    limits = "--Ice.MessageSizeMax=2048", "--Ice.Connection.Server.MaxDispatches=0"
    communicator = Ice.initialize(["", *limits, *properties])
    return Ice, __import__("Bench"), communicator


def ice_servant(module: Any, **methods: Callable[..., object]) -> Any:
    """Return a servant that has only these methods of the service."""
    members = dict.fromkeys(module.Service.__abstractmethods__) | {
        name: staticmethod(method) for name, method in methods.items()
    }
    return type("Servant", (module.Service,), members)()


class ZerocIce:
    def serve(self) -> str:
        _, module, self.communicator = start_ice()
        servant = ice_servant(
            module, add=lambda a, b, _: a + b, echoRecords=lambda value, _: value, echoData=lambda value, _: value
        )
        adapter = self.communicator.createObjectAdapterWithEndpoints("bench", "tcp -h 127.0.0.1")
        adapter.activate()
        return str(adapter.addWithUUID(servant))

    def connect(self, address: str) -> Client:
        async def connect_async() -> Any:
            return lambda a, b: ice.wrap_future(proxy.addAsync(a, b))

        ice, module, self.communicator = start_ice()
        proxy = module.ServicePrx.uncheckedCast(self.communicator.stringToProxy(address))
        records = [module.Record(**fields) for fields in DICTS]
        return Client(proxy.add, lambda: proxy.echoRecords(records), proxy.echoData, connect_async)


SYSTEMS: dict[str, System] = {
    "pyro_cluster": Package(typed=False),
    "typed": Package(typed=True),
    "Pyro5": Stock(),
    "grpcio": Grpc(),
    "Ice": ZerocIce(),
}
