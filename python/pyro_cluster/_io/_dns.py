"""Resolves host names within a deadline, which getaddrinfo() lacks: one lost datagram blocks it for 5 s."""

from __future__ import annotations

import contextlib
import ipaddress
import math
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

from ._hosts import check_thread_may_start
from ._process import PerProcess
from ._runtime import time_left

_KEEP_LATE_ANSWER = 5.0  # seconds


class LookupTimeout(TimeoutError):
    """DNS has not answered before the deadline."""


def _addresses_of(found: Iterable[tuple[Any, ...]]) -> list[str]:
    """Return the IP addresses in a result of getaddrinfo(), with their IPv6 zones."""
    return [f"{ip}%{rest[2]}" if any(rest[2:]) and "%" not in ip else ip for *_, (ip, *rest) in found]


def _check_name(host: str) -> None:
    """Raise OSError for a name such as "a..b". The UnicodeError of getaddrinfo() would cause no failover."""
    try:
        host.encode("idna")
    except UnicodeError as error:
        raise socket.gaierror(socket.EAI_NONAME, f"{host!r} is no valid host name: {error}") from None


class Lookup(threading.Thread):
    def __init__(self, host: str) -> None:
        super().__init__(name=f"pyro_cluster: lookup of {host}", daemon=True)
        self._host = host
        self.answer: list[str] | Exception | None = None
        self.expires = math.inf
        self.listeners: set[Callable[[], None]] = set()  # The lookup's thread calls these once it has an answer.

    def run(self) -> None:
        try:
            found = socket.getaddrinfo(self._host, None, type=socket.SOCK_STREAM)
            self.answer = _addresses_of(found)
        except Exception as error:  # noqa: BLE001 (resolve raises it)
            self.answer = error
        self.expires = time.monotonic() + _KEEP_LATE_ANSWER
        for listener in self.listeners.copy():
            listener()


class HostResolver:
    """A lookup that outlasts its caller serves the next one, so retries succeed even if DNS is always slow."""

    _late = PerProcess[dict[str, Lookup]](lambda _: {})

    async def resolve(
        self, host: str, deadline: float, join: Callable[[Lookup, float | None], Awaitable[None]]
    ) -> list[str]:
        """Return the IP addresses of a host, or raise OSError."""
        with contextlib.suppress(ValueError):
            return [str(ipaddress.ip_address(host))]
        _check_name(host)
        self._drop_expired()
        lookup = self._late.get(host)
        if lookup is None:
            lookup = Lookup(host)
            try:
                check_thread_may_start(lookup.name)
                lookup.start()
            except RuntimeError:  # no thread can start, as in an atexit handler; connect() resolves the name
                return [host]
        await join(lookup, time_left(deadline))
        if lookup.answer is None:
            self._late[host] = lookup
            raise LookupTimeout(f"the DNS lookup of {host} timed out")
        self._late.pop(host, None)
        if isinstance(lookup.answer, Exception):
            raise lookup.answer
        return lookup.answer

    def _drop_expired(self) -> None:
        now = time.monotonic()
        for host, lookup in self._late.copy().items():
            if lookup.expires < now:
                self._late.pop(host, None)
