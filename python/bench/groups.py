"""Several servers behind one proxy, in each system that peers.py compares.

With credentials, they are set up as for production: all systems use mutual TLS, with the same certificate. This package
then also has an ACL, metrics, a health check and a limit on concurrency.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import pyro_cluster as pc
from pyro_cluster._settings._config import find_program
from pyro_cluster.testing import LocalCluster
from systems import NO_HTTP_PROXY, Service, ice_servant, start_ice

type Add = Callable[[int, int], int]
type AsyncAdd = Callable[[int, int], Awaitable[int]]

HOST = "127.0.0.1"


@dataclass
class Credentials:
    ca: Path
    certificate: Path
    key: Path
    certificate_and_key: Path


@dataclass
class Site:
    """Where a group runs. Only this package uses the nodes."""

    nodes: str
    credentials: Credentials | None = None


@contextlib.contextmanager
def production_site() -> Iterator[Site]:
    """Make certificates, and run a node that requires them and has an ACL."""

    def tls(*args: str | Path) -> None:
        subprocess.run([find_program(), "tls", *args], check=True, capture_output=True)

    with tempfile.TemporaryDirectory() as directory:
        pki = Path(directory, "pki")
        tls("init", pki)
        tls("issue", pki, "--for", "node", "n1", "--host", HOST)
        tls("issue", pki, "--for", "server", "app", "--host", HOST)
        files = Credentials(pki / "ca.pem", pki / "app.pem", pki / "app.key", pki / "app.both")
        files.certificate_and_key.write_bytes(files.certificate.read_bytes() + files.key.read_bytes())
        rules = Path(directory, "rules.yaml")
        rules.write_text("rules: [{who: app, may: all}]\n")

        args = [f"--tls-cert={pki / 'n1.pem'}", f"--tls-key={pki / 'n1.key'}", f"--acl-file={rules}"]
        args += [f"--tls-ca={files.ca}", f"--tls-client-ca={files.ca}"]
        with LocalCluster(1, args) as nodes:
            yield Site(nodes.address, files)


class Group(Protocol):
    """A system that spreads the calls of one proxy over several servers."""

    def serve(self, site: Site, name: str, add: Add) -> str:
        """Serve ``add`` in the background as one server of the group ``name``, and return the address."""

    def connect(self, site: Site, name: str, addresses: list[str]) -> Add: ...

    async def connect_async(self, site: Site, name: str, addresses: list[str]) -> AsyncAdd: ...


@dataclass
class Package:
    typed: bool = False
    intercepted: bool = False

    def _class(self) -> type[Service]:
        return pc.typed(Service) if self.typed else Service

    def _configure(self, site: Site) -> None:
        os.environ["PCLUSTER_NS"] = site.nodes
        if site.credentials:
            os.environ["PCLUSTER_TLS_CA"] = str(site.credentials.ca)
            os.environ["PCLUSTER_TLS_CERT"] = str(site.credentials.certificate)
            os.environ["PCLUSTER_TLS_KEY"] = str(site.credentials.key)

    def serve(self, site: Site, name: str, add: Add) -> str:
        class Member(Service):
            def add(self, a: int, b: int) -> int:
                return add(a, b)

        self._configure(site)
        options: dict[str, Any] = {}
        if site.credentials:
            options.update(http_port=free_port(), health=lambda: True, max_concurrency=64)
        if self.intercepted:
            options.update(interceptors=[lambda call: contextlib.nullcontext()])
        self.server = pc.Server(name, (pc.typed(Member) if self.typed else Member)(), **options)
        self.server.start()
        self.server.ready.wait()
        return self.server.uri

    def connect(self, site: Site, name: str, addresses: list[str]) -> Add:
        self._configure(site)
        return pc.connect().proxy(name, self._class()).add

    async def connect_async(self, site: Site, name: str, addresses: list[str]) -> AsyncAdd:
        self._configure(site)
        cluster = await pc.aio.connect()
        return cluster.proxy(name, self._class()).add


def free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return int(listener.getsockname()[1])


class Grpc:
    def _read(self, site: Site) -> tuple[bytes, bytes, bytes]:
        files = site.credentials
        assert files is not None
        return files.ca.read_bytes(), files.key.read_bytes(), files.certificate.read_bytes()

    def serve(self, site: Site, name: str, add: Add) -> str:
        import grpc

        messages, services = grpc.protos_and_services("service.proto")
        servicer = services.ServiceServicer()
        servicer.Add = lambda terms, _: messages.Sum(value=add(terms.a, terms.b))
        self.server = grpc.server(ThreadPoolExecutor(10))
        services.add_ServiceServicer_to_server(servicer, self.server)
        port = self._listen(site, self.server)
        self.server.start()
        return f"{HOST}:{port}"

    def _listen(self, site: Site, server: Any) -> int:
        import grpc

        if not site.credentials:
            return int(server.add_insecure_port(f"{HOST}:0"))
        ca, key, certificate = self._read(site)
        credentials = grpc.ssl_server_credentials([(key, certificate)], ca, require_client_auth=True)
        return int(server.add_secure_port(f"{HOST}:0", credentials))

    def _stub(self, site: Site, addresses: list[str], is_async: bool) -> tuple[Any, Any]:
        import grpc

        messages, services = grpc.protos_and_services("service.proto")
        # By default a channel stays with its first server. A list of addresses has no name for certificates to match.
        options = [NO_HTTP_PROXY, ("grpc.lb_policy_name", "round_robin"), ("grpc.ssl_target_name_override", "app")]
        target = "ipv4:" + ",".join(addresses)
        api = grpc.aio if is_async else grpc
        if site.credentials:
            channel = api.secure_channel(target, grpc.ssl_channel_credentials(*self._read(site)), options)
        else:
            channel = api.insecure_channel(target, options)
        return messages, services.ServiceStub(channel)

    def connect(self, site: Site, name: str, addresses: list[str]) -> Add:
        messages, stub = self._stub(site, addresses, is_async=False)
        return lambda a, b: stub.Add(messages.Terms(a=a, b=b)).value

    async def connect_async(self, site: Site, name: str, addresses: list[str]) -> AsyncAdd:
        async def add(a: int, b: int) -> Any:
            return (await stub.Add(messages.Terms(a=a, b=b))).value

        messages, stub = self._stub(site, addresses, is_async=True)
        return add


class ZerocIce:
    def _start(self, site: Site) -> None:
        properties = []
        if site.credentials:
            properties = [
                f"--IceSSL.CAs={site.credentials.ca}",
                f"--IceSSL.CertFile={site.credentials.certificate_and_key}",
                "--IceSSL.VerifyPeer=2",  # a client must have a certificate
            ]
        self.ice, self.module, self.communicator = start_ice(*properties)

    def serve(self, site: Site, name: str, add: Add) -> str:
        self._start(site)
        servant = ice_servant(self.module, add=lambda a, b, _: add(a, b))
        return self._publish(site, name, servant)

    def _publish(self, site: Site, name: str, servant: Any) -> str:
        transport = "ssl" if site.credentials else "tcp"
        adapter = self.communicator.createObjectAdapterWithEndpoints("bench", f"{transport} -h {HOST}")
        adapter.add(servant, self.ice.stringToIdentity(name))
        adapter.activate()
        return str(adapter.getEndpoints()[0])

    def _proxy(self, site: Site, name: str, addresses: list[str]) -> Any:
        self._start(site)
        # By default a proxy stays with its first server. Without that cache it chooses one for each call.
        proxy = self.communicator.stringToProxy(":".join([name, *addresses])).ice_connectionCached(False)
        return self.module.ServicePrx.uncheckedCast(proxy)

    def connect(self, site: Site, name: str, addresses: list[str]) -> Add:
        add: Add = self._proxy(site, name, addresses).add
        return add

    async def connect_async(self, site: Site, name: str, addresses: list[str]) -> AsyncAdd:
        proxy = self._proxy(site, name, addresses)
        wrap_future = self.ice.wrap_future
        return lambda a, b: wrap_future(proxy.addAsync(a, b))


GROUPS: dict[str, Group] = {
    "pyro_cluster": Package(),
    "typed": Package(typed=True),
    "intercepted": Package(intercepted=True),
    "grpcio": Grpc(),
    "Ice": ZerocIce(),
}
