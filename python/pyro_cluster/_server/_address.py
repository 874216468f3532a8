"""Where a server listens, and the address under which others reach it."""

from __future__ import annotations

import ipaddress
import os
import socket
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import urlsplit

import Pyro5

from . import _variables

_PLACEHOLDER = "{ip}"


class Address(NamedTuple):
    listen: str
    host: str
    port: int | None  # None: the port on which the server listens

    def location(self, listening_port: int) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port or listening_port}"


def choose_address(host: str | None, advertise: str | None, nodes: Iterable[tuple[str, int]]) -> Address:
    """Take the arguments, then our variable, Pyro's settings, ``POD_IP``, and the interface that leads to the nodes."""
    if host is None and (Pyro5.config.HOST != "localhost" or "PYRO_HOST" in os.environ):
        host = Pyro5.config.HOST
    if host is None:
        host = _own_address(nodes)
    else:
        host = host.strip("[]") or "0.0.0.0"
    source = "advertise"
    if advertise is None:
        source, advertise = _variables.ADVERTISE, _variables.advertise()
    if advertise is None:
        return _default_address(host, nodes)
    setting = f"{source} is {advertise!r}"
    if _PLACEHOLDER in advertise:
        own = _default_address(host, nodes).host
        advertise = advertise.replace(_PLACEHOLDER, _with_dashes(own, setting))
    return Address(host, *_split(advertise, setting))


def _with_dashes(ip: str, setting: str) -> str:
    """Spell an address as the DNS of Kubernetes does in the name of a pod."""
    try:
        ipaddress.ip_address(ip)
    except ValueError:
        raise ValueError(f"{setting}: {_PLACEHOLDER} needs an IP address, but the server's is {ip!r}") from None
    return ip.replace(".", "-").replace(":", "-")


def _default_address(host: str, nodes: Iterable[tuple[str, int]]) -> Address:
    if Pyro5.config.NATHOST:
        return Address(host, Pyro5.config.NATHOST, Pyro5.config.NATPORT or None)
    if not is_wildcard(host):
        return Address(host, host, None)
    own = _own_address(nodes)
    _check_family(host, own)
    return Address(host, own, None)


def _check_family(wildcard: str, own: str) -> None:
    """Refuse a wildcard that does not cover the address which the server would publish."""
    is_own_ipv6 = ":" in own
    if is_own_ipv6 == (":" in wildcard):
        return
    if not is_own_ipv6:
        with socket.socket(socket.AF_INET6) as sock:
            if not sock.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
                return  # on this system, the wildcard of IPv6 covers both families
    other = "::" if is_own_ipv6 else "0.0.0.0"
    raise ValueError(
        f"host is {wildcard!r}, which does not cover {own}, the address at which others reach this machine: "
        f"give host={other!r}, or set advertise"
    )


def _split(advertise: str, setting: str) -> tuple[str, int | None]:
    bare_ipv6 = advertise.count(":") > 1 and "[" not in advertise
    try:
        parts = urlsplit(f"//[{advertise}]" if bare_ipv6 else f"//{advertise}")
        if parts.hostname and not is_wildcard(parts.hostname) and not set(advertise) & set("/@?# {}"):
            return parts.hostname, parts.port
    except ValueError:
        pass
    raise ValueError(f"{setting}: want the host or host:port at which others reach this server")


def is_wildcard(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return False


def _own_address(nodes: Iterable[tuple[str, int]]) -> str:
    """Return an address of this machine. It is a loopback address only if no route leads to a remote node."""
    if pod := os.environ.get("POD_IP"):
        return pod
    loopback, failures = None, []
    for host, port in nodes:
        try:
            address = _source_address(host, port)
        except OSError as error:
            failures.append(f"{host}: {error}")
            continue
        if not ipaddress.ip_address(address).is_loopback:
            return address
        loopback = loopback or address
    if loopback is None:
        raise OSError(f"no route to any node ({'; '.join(failures)})")
    return loopback


def _source_address(host: str, port: int) -> str:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_DGRAM)
    family, kind, _, _, target = min(found, key=lambda entry: entry[0] != socket.AF_INET)
    with socket.socket(family, kind) as sock:
        sock.connect(target)  # only looks up the route: UDP sends nothing
        return str(sock.getsockname()[0])
