"""Remembers which host names stand for several servers."""

from __future__ import annotations

import math
import time
from collections.abc import Container

from .._io._endpoint import Endpoint
from .._io._runtime import Runtime

_MAX_AGE = 30.0  # seconds


class HostAddresses:
    """The servers behind host names. A name is resolved again after a failure, or when its answer is old."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        # Maps a host name to its addresses and the time of their lookup.
        self._answers: dict[str, tuple[list[str | None], float]] = {}

    def of(self, host: str) -> list[str | None]:
        """Return the IP address of each server. ``[None]`` means a single server, resolved for each new connection."""
        ips, _ = self._answer(host)
        return ips

    def _answer(self, host: str) -> tuple[list[str | None], float]:
        return self._answers.get(host, ([None], -math.inf))

    async def renew(self, host: str, deadline: float, has_failed: bool) -> bool:
        """Resolve a name if that is due, and report whether its servers have changed."""
        known, resolved_at = self._answer(host)
        if not has_failed and time.monotonic() - resolved_at < _MAX_AGE:
            return False
        try:
            endpoints = await Endpoint(host, 0).expand(self._runtime, deadline)
        except OSError, ValueError:
            self._answers[host] = known, -math.inf  # The last answer stands until a lookup succeeds.
            return False
        ips = [endpoint.ip for endpoint in endpoints]
        self._answers[host] = ips, time.monotonic()
        return set(ips) != set(known)

    def keep_only(self, hosts: Container[str]) -> None:
        for host in self._answers.copy():
            if host not in hosts:
                self._answers.pop(host, None)
