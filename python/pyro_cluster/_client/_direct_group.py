"""Groups whose members are given by their addresses."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence

from Pyro5.core import URI

from .._io._endpoint import Endpoint
from .._io._process import PerProcess
from ._call import Call
from ._group import Group
from ._member import CONNECT_TIMEOUT, Dialer, Member
from ._policy import ForNodes, Sticky


class DirectGroup(Group):
    """One object at several endpoints. Calls stick to one endpoint for as long as it answers."""

    def install(self, preferred: Sequence[Endpoint], fallback: Sequence[Endpoint] = ()) -> None:
        known = {member.endpoint: member for member in self.members}
        members = []
        for endpoint in (*preferred, *fallback):
            member = known.pop(endpoint, None) or Member.at(self.name, endpoint, self.dialer)
            member.fallback = endpoint in fallback
            members.append(member)
        self.members = members
        if known:
            self.retire(known.values())


class NodeGroup(DirectGroup):
    """A service of the nodes."""

    def __init__(self, name: str, dialer: Dialer, on_failure: Callable[[], None]) -> None:
        super().__init__(name, dialer, ForNodes())
        self._on_failure = on_failure

    def suspect_list(self) -> None:
        self._on_failure()

    def prefer(self, node: Endpoint) -> None:
        """Send the next calls to a node that has just answered."""
        for member in self.members:
            if member.endpoint == node:
                member.close_idle()  # Behind a load balancer, the old connections may lead to another node.
                member.readmit()
                self.policy.preferred = member.location


class URIGroup(DirectGroup):
    """The servers behind the host name of a PYRO URI."""

    is_stale = PerProcess(lambda _: True)

    def __init__(self, uri: URI, dialer: Dialer) -> None:
        super().__init__(uri.object, dialer, Sticky())
        self.members = [Member(uri, dialer)]
        self._endpoint = self.members[0].endpoint

    def suspect_list(self) -> None:
        self.is_stale = True

    async def refresh(self, call: Call) -> None:
        try:
            if self._endpoint is not None:
                deadline = min(time.monotonic() + CONNECT_TIMEOUT * call.timeout_factor, call.deadline)
                with contextlib.suppress(OSError):  # the attempt to connect reports it
                    self.install(await self._endpoint.expand(self.runtime, deadline))
                    self.policy.preferred = self.policy.preferred or self.members[0].location
        finally:
            self.is_stale = False  # The flag is cleared last, so that concurrent calls also wait for DNS.
