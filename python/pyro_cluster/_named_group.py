"""A group whose members come from the name server."""

from __future__ import annotations

import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

from Pyro5 import errors
from Pyro5.core import URI

from ._call import Call
from ._errors import Closed
from ._group import Group
from ._member import Dialer, Member
from ._runtime import log

Resolver = Callable[[str, int | None, float | None], Awaitable[dict[str, Any]]]
"""Takes a name, the version after which to wait for a change, and a timeout. Returns the result of ``members``."""

_FOLLOW_FOR = 30.0  # seconds after the last call
_REFRESH_TIMEOUT = 0.3  # how long a call waits for a new list if it has an old one
_STALE_LIMIT = 30.0  # a lower version that lasts this long is that of a restored backup, not of a lagging node


class NamedGroup(Group):
    """Follows its members by a long poll while it is in use, and keeps the last list while the nodes are down."""

    def __init__(self, name: str, dialer: Dialer, resolve: Resolver) -> None:
        super().__init__(name, dialer)
        self._resolve = resolve
        self._version = 0
        self._installed = 0.0

    def after_fork(self) -> None:
        super().after_fork()
        self._stale = True
        self._lock = threading.Lock()  # guards _stale and changes of the list; never held across an await

    async def _refresh(self, call: Call) -> None:
        timeout = call.deadline - time.monotonic()
        if self._members:
            timeout = min(timeout / 2, _REFRESH_TIMEOUT)
        try:
            self._install(await self._resolve(self.name, None, timeout))
        except Closed:
            raise
        except errors.PyroError as error:
            if not self._members:
                if not isinstance(error, errors.CommunicationError):
                    raise
                raise call.failure(self.name, f"the name could not be resolved ({error})") from error
        with self._lock:
            was_stale, self._stale = self._stale, False
        if was_stale:
            try:
                self._runtime.spawn(self._follow(), f"members of {self.name}")
            except RuntimeError:  # no thread can start, as in an atexit handler
                self._stale = True

    async def _follow(self) -> None:
        try:
            while time.monotonic() - self._used < _FOLLOW_FOR or any(member.calls for member in self._members):
                try:
                    self._install(await self._resolve(self.name, self._version, None))
                except errors.PyroError as error:
                    log.debug("the members of %s were not renewed: %s", self.name, error)
                    await self._runtime.sleep(0.2)
                await self._runtime.sleep(0.05)  # bounds the rate of polls for a group that changes all the time
            for member in self._members:
                member.trim(1)
        finally:
            self._stale = True

    def _install(self, group: dict[str, Any]) -> None:
        listed = {str(uri): (uri, entry) for entry in group["members"] if (uri := _callable_uri(entry))}
        if not listed:
            # Calls to members that are gone fail as surely as calls to none, and members may only seem gone.
            raise errors.NamingError(f"{self.name} has no member with a PYRO URI")
        with self._lock:
            now = time.monotonic()
            if group["version"] < self._version and now - self._installed < _STALE_LIMIT:
                return
            known = {str(member.uri): member for member in self._members}
            members = []
            for key, (uri, entry) in listed.items():
                member = known.pop(key, None) or Member(uri, self._dialer)
                member.weight, member.alive = max(entry["weight"], 1), entry["alive"]
                members.append(member)
            self._members, self._version, self._installed = members, group["version"], now
        for member in known.values():
            member.retire()


def _callable_uri(entry: dict[str, Any]) -> URI | None:
    if entry.get("standby"):
        return None
    try:
        uri = URI(entry["uri"])
    except errors.PyroError:
        return None
    return uri if uri.protocol == "PYRO" else None
