"""A group whose members come from the name server."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

from Pyro5 import errors
from Pyro5.core import URI

from .._codec._codes import may_return
from .._errors import Closed
from .._io._process import PerProcess
from .._io._runtime import log
from .._io._semaphore import Semaphore
from ._call import Call
from ._group import Group
from ._host_addresses import HostAddresses
from ._member import Dialer, Member
from ._policy import Balanced

Resolver = Callable[[str, int | None, float | None, bytes], Awaitable[dict[str, Any]]]
"""Takes a name, the version after which to wait for a change, a timeout, and a report of failures that may be empty.

Returns the result of ``members``.
"""

_Listed = dict[str, tuple[URI, dict[str, Any]]]
"""The URI and the nodes' description of each member that can be called, by the URI in its normal form."""

_FOLLOW_FOR = 30.0  # seconds for which the long poll continues after the last call
_REFRESH_TIMEOUT = 0.3  # how long a call waits for a new list if it has an old one
_MAX_POLLS = 8  # Each long poll takes a connection to a node, and a thread or task.
_MAX_AGE = 1.0  # seconds for which a member list is cached if the group has no long poll
_OUTAGE_PAUSE = 3.0  # seconds for which calls use the cached member list after a lookup has reached no node
_LOST_NAME_PAUSE = 0.25  # seconds between lookups of a missing name that may be registered again
# Seconds for which a list with a lower version is ignored, since it may come from a lagging node. If the lower version
# lasts longer, a backup has been restored.
_STALE_LIMIT = 30.0


class Directory:
    """What the named groups of a client share."""

    polling = PerProcess[set["NamedGroup"]](lambda _: set())
    # The lock guards ``polling``, and is never held across an await. It is reentrant, since a finalizer may take it.
    lock = PerProcess(lambda _: threading.RLock())

    def __init__(self, resolve: Resolver) -> None:
        self.resolve = resolve
        self.down_until = -math.inf


class NamedGroup(Group):
    """Follows its members while it is in use, and keeps the last list while the nodes are down.

    A few groups get a long poll. In the others, a call renews a list that is too old.
    """

    is_stale = PerProcess(lambda _: True)
    _renewal = PerProcess(lambda self: Semaphore(self.runtime, 1))
    _lock = PerProcess(lambda _: threading.RLock())  # guards changes of the list; never held across an await

    def __init__(self, name: str, dialer: Dialer, directory: Directory) -> None:
        super().__init__(name, dialer, Balanced())
        self._directory = directory
        self._resolve = directory.resolve
        self._checked = -math.inf
        self._version = 0
        self._installed = 0.0
        self._listed: _Listed = {}
        self._members_from: _Listed = {}  # the list that the members were last made from
        self._parsed: dict[str, tuple[str, URI] | None] = {}  # the result of _parse for each URI in the last answer
        self._addresses = HostAddresses(self.runtime)

    def suspect_list(self) -> None:
        if any(member.endpoint and member.endpoint.ip for member in self.members):  # no poll reports a change in DNS
            self.is_stale = True

    def _is_due(self) -> bool:
        return not self.members or time.monotonic() >= max(self._checked + _MAX_AGE, self._directory.down_until)

    async def _renew(self, call: Call) -> None:
        """Fetch the list, or wait for the call that does."""
        with self._renewal.ticket() as ticket:
            await self._renewal.acquire(ticket, (time.monotonic() + call.deadline) / 2)
            if self._is_due():
                try:
                    await self._look_up(call)
                    await self._expand(min((call.deadline - time.monotonic()) / 2, _REFRESH_TIMEOUT))
                finally:
                    # A cancelled lookup counts too. Otherwise, during an outage, callers that cancel early would never
                    # get to use the cached list.
                    self._checked = time.monotonic()

    async def refresh(self, call: Call) -> None:
        if self._is_due():
            await self._renew(call)
        directory = self._directory
        with directory.lock:
            if self in directory.polling:
                self.is_stale = False
                return
            if len(directory.polling) >= _MAX_POLLS:
                return
            directory.polling.add(self)
            self.is_stale = False
        try:
            self.runtime.spawn(self._follow(), f"members of {self.name}", self._unfollow)
        except RuntimeError:  # no thread can start, as in an atexit handler
            self._unfollow()

    def _unfollow(self) -> None:
        with self._directory.lock:
            self.is_stale = True
            self._directory.polling.discard(self)

    async def _look_up(self, call: Call) -> None:
        timeout = call.deadline - time.monotonic()
        if self.members:
            timeout = min(timeout / 2, _REFRESH_TIMEOUT * call.timeout_factor)
        try:
            self._accept(await self._await_name(timeout))
        except Closed:
            raise
        except errors.PyroError as error:
            if not self.members:
                if not isinstance(error, errors.CommunicationError):
                    raise
                raise call.failure(self.name, f"the name could not be resolved ({error})") from error
            if isinstance(error, errors.CommunicationError):
                self._directory.down_until = time.monotonic() + _OUTAGE_PAUSE

    async def _await_name(self, timeout: float) -> dict[str, Any]:
        """Fetch the list. Without an earlier one, wait for a name whose only server may just be busy."""
        deadline = time.monotonic() + timeout
        lost: errors.NamingError | None = None
        while True:
            try:
                return await self._resolve(self.name, None, deadline - time.monotonic(), self.failures.take_report())
            except errors.NamingError as error:
                has_time = deadline - time.monotonic() > _LOST_NAME_PAUSE
                if self.members or not may_return(error) or not has_time:
                    raise
                lost = error
            except Closed:
                raise
            except errors.CommunicationError as error:
                if lost is None:
                    raise
                raise lost from error  # the deadline has cut the last lookup short
            await self.runtime.sleep(_LOST_NAME_PAUSE)

    async def _follow(self) -> None:
        while time.monotonic() - self.used < _FOLLOW_FOR or any(each.calls or each.streams for each in self.members):
            try:
                self._accept(await self._resolve(self.name, self._version, None, self.failures.take_report()))
            except errors.PyroError as error:
                log.debug("the members of %s were not renewed: %s", self.name, error)
                await self.runtime.sleep(0.2)
            await self._expand(_REFRESH_TIMEOUT)
            await self.runtime.sleep(0.05)  # bounds the rate of polls for a group that changes all the time

    def _callable(self, entries: list[dict[str, Any]]) -> _Listed:
        """Return the members that can be called. Only the URIs of new members are parsed."""
        earlier = self._parsed
        parsed: dict[str, tuple[str, URI] | None] = {}
        listed: _Listed = {}
        for entry in entries:
            text = entry["uri"]
            address = parsed[text] = earlier.get(text) or _parse(text)
            if address and not entry.get("standby"):
                normal_form, uri = address
                listed[normal_form] = uri, entry
        self._parsed = parsed
        return listed

    def _accept(self, group: dict[str, Any]) -> None:
        listed = self._callable(group["members"])
        if not listed:
            # Keep the old list. Its members may only seem to be gone, and an empty list would fail every call.
            error = errors.NamingError(f"{self.name} has no member with a PYRO URI")
            # Mark the error as remote, like an answer of the nodes, so that no served method forwards it as its own.
            error._pyroTraceback = []
            raise error
        with self._lock:
            now = time.monotonic()
            if group["version"] < self._version and now - self._installed < _STALE_LIMIT:
                return
            self._listed, self._version, self._installed = listed, group["version"], now
            if listed == self._members_from:
                return
        self._install()

    async def _expand(self, timeout: float) -> None:
        """Make a member of each address of the listed hosts. In a large group, only those of the subset count."""
        deadline = time.monotonic() + timeout
        in_use = [member for member in self.subset.members or self.members if member.endpoint]
        failing = {member.uri.host for member in in_use if member.ejected}
        for host in {member.uri.host for member in in_use}:
            has_changed = await self._addresses.renew(host, deadline, has_failed=host in failing)
            if has_changed:
                self._install()

    def _install(self) -> None:
        zone = self.dialer.zone
        with self._lock:
            known = {(str(each.uri), each.endpoint.ip if each.endpoint else None): each for each in self.members}
            members = []
            for normal_form, (uri, entry) in self._listed.items():
                for ip in self._addresses.of(uri.host):
                    member = known.pop((normal_form, ip), None) or Member(uri, self.dialer, ip)
                    member.id = entry.get("id") or normal_form
                    member.weight = max(entry["weight"], 1)
                    member.fallback = not entry["alive"]
                    member.is_drained = (entry.get("reason") or "").startswith("drained")
                    member.in_other_zone = bool(zone) and entry.get("zone") != zone
                    members.append(member)
            self.members = members
            self.subset.update(members)
            self._addresses.keep_only({member.uri.host for member in members})
            self._members_from = self._listed
        if known:
            self.retire(known.values())


def _parse(text: str) -> tuple[str, URI] | None:
    """Return a PYRO URI in its normal form and as an object, or None for any other text."""
    try:
        uri = URI(text)
    except errors.PyroError:
        return None
    return (str(uri), uri) if uri.protocol == "PYRO" else None
