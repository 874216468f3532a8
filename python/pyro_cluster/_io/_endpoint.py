"""The TCP addresses of servers."""

from __future__ import annotations

import ssl
import time
from typing import NamedTuple

from ._runtime import Runtime, Stream, is_shortage
from ._tls import TLSStream


class Endpoint(NamedTuple):
    """One server. Its certificate must name ``host``."""

    host: str
    port: int
    ip: str | None = None
    """One address of a host name that stands for several servers."""

    @property
    def location(self) -> str:
        return join_location(self.ip or self.host, self.port)

    async def expand(self, runtime: Runtime, deadline: float) -> list[Endpoint]:
        """Return an endpoint for each server that has this host name, or raise OSError."""
        ips = dict.fromkeys(await runtime.resolve(self.host, deadline))
        if len(ips) == len({":" in ip for ip in ips}):  # one address of each family is one dual-stack server
            return [self]
        return [self._replace(ip=ip) for ip in ips]

    async def resolve(self, runtime: Runtime, deadline: float) -> list[str]:
        return await runtime.resolve(self.ip or self.host, deadline)

    async def secure(self, stream: Stream, tls: ssl.SSLContext | None, deadline: float) -> Stream:
        """Make the TLS handshake, if there is a context. A failure closes the stream."""
        if tls is None:
            return stream
        try:
            secure = TLSStream(stream, tls, self.host)
            await secure.handshake(deadline)
        except BaseException:
            stream.close()
            raise
        return secure

    async def open(self, runtime: Runtime, ips: list[str], deadline: float) -> Stream:
        """Try the addresses in order. Each gets an equal share of the remaining time."""
        failure: OSError | None = None
        try:
            for i, ip in enumerate(ips):
                now = time.monotonic()
                try:
                    return await runtime.open((ip, self.port), now + (deadline - now) / (len(ips) - i))
                except OSError as error:
                    # On a machine without IPv6, an IPv6 address fails like a lack of ports. That must not hide the
                    # error of an address that was tried.
                    if failure is None or not is_shortage(error):
                        failure = error
            assert failure is not None
            raise failure
        finally:
            del failure  # Its traceback has this frame, and that cycle would keep the caller's locals.


def join_location(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
