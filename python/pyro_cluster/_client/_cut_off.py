"""Keeps publishers and streams away from a node that is cut off from its cluster.

Their calls need no quorum, so such a node serves them unless it is asked to refuse. A client asks for that until it
finds that it reaches no better node. It is then *stranded*, and searches in the background.
"""

from __future__ import annotations

import contextlib

from Pyro5.errors import PyroError

from .._codec import _annotations
from .._codec._codes import Code, code_of
from .._codec._event_wire import EVENT_SERVICE, SERIALIZER
from .._io._endpoint import Endpoint
from .._io._periodic import Periodic
from .._io._runtime import Runtime, log
from ._nodes import Nodes

_ASKING = {_annotations.CUT_OFF: b""}
_SEARCH_TIMEOUT = 1.0
_SEARCH_INTERVAL = 3.0  # Each search costs handshakes at nodes that are trying to recover.


def is_cut_off(error: BaseException) -> bool:
    return code_of(error) == Code.CUT_OFF


class CutOffNodes:
    """Knows whether a client has an alternative to nodes that are cut off."""

    def __init__(self, runtime: Runtime, nodes: Nodes) -> None:
        self._runtime, self._nodes = runtime, nodes
        self._is_stranded = False
        self._searcher = Periodic(runtime, "healthy nodes", _SEARCH_INTERVAL, self._search_again)

    def annotations(self) -> dict[str, bytes]:
        """Return the annotations for a call that needs no quorum."""
        if not self._is_stranded:
            return _ASKING
        self._searcher.start()
        return {}

    async def alternative(self, timeout: float = _SEARCH_TIMEOUT) -> Endpoint | None:
        """After a refusal, return a node that is not cut off. If there is none, the next calls are not refused."""
        node = await self._search(min(timeout, _SEARCH_TIMEOUT))
        if node is None and not self._is_stranded:
            log.warning("no reachable node has a leader: events may reach only a part of the cluster")
        self._is_stranded = node is None
        return node

    async def _search_again(self) -> bool:
        if self._is_stranded and await self._search(_SEARCH_TIMEOUT):
            self._is_stranded = False
        return self._is_stranded and not self._runtime.closed

    async def _search(self, timeout: float) -> Endpoint | None:
        """Ask all nodes at once, so that a silent one delays no other."""
        unanswered = set(self._nodes.known())
        healthy: list[Endpoint] = []
        decided = self._runtime.event()

        async def ask(node: Endpoint) -> None:
            if await self._is_healthy(node, timeout):
                healthy.append(node)
            unanswered.discard(node)
            if healthy or not unanswered:
                decided.set()

        for node in unanswered.copy():
            try:
                self._runtime.spawn(ask(node), "healthy nodes")
            except RuntimeError:  # no thread can start, as in an atexit handler
                await ask(node)
        await decided.wait(timeout)
        return healthy[0] if healthy else None

    async def _is_healthy(self, node: Endpoint, timeout: float) -> bool:
        try:
            link = await self._nodes.dial(node, EVENT_SERVICE, timeout, SERIALIZER)
            with contextlib.closing(link):
                await link.call("close_stream", "", timeout=timeout, annotations=_ASKING)
        except PyroError, OSError:
            return False
        return True
