"""A server within an asyncio program."""

from __future__ import annotations

import asyncio
import contextlib
import time
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from .._client import _aio_cluster, _cluster
from .._client._shared_cluster import shared_cluster
from . import _serve
from ._signals import REPEAT_WINDOW


class Server:
    """Serves within ``async with``. Async methods run on the current event loop, and others in threads.

    The arguments are those of :class:`pyro_cluster.Server`; ``cluster`` may also be an asyncio connection.
    """

    def __init__(
        self,
        name: str,
        obj: object,
        *,
        cluster: _aio_cluster.Cluster | _cluster.Cluster | str | None = None,
        **options: Any,
    ) -> None:
        self.name = name
        self._cluster = cluster
        self._server = _serve.Server(name, obj, **options)
        self.ready = self._server.ready
        """A ``threading.Event`` that is set while the server can take calls."""
        self._stack = contextlib.ExitStack()
        self._thread = ThreadPoolExecutor(1, "pyro-cluster server")  # so a stop follows even a cancelled start
        self._starting: Future[None] | None = None

    @property
    def uri(self) -> str:
        """The address that the server has published."""
        return self._server.uri

    async def __aenter__(self) -> Server:  # noqa: PYI034 (typing.Self needs Python 3.11)
        if self._starting is not None:
            raise RuntimeError("a server can be started only once")
        self._server._runner.borrow(asyncio.get_running_loop())
        self._starting = self._thread.submit(self._start)
        try:
            await asyncio.wrap_future(self._starting)
        except BaseException:
            self._stop()
            raise
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        stopped = asyncio.wrap_future(self._stop())
        ignored_until = time.monotonic() + REPEAT_WINDOW
        cancellation = None
        while not stopped.done():
            try:
                await asyncio.shield(stopped)
            except asyncio.CancelledError as error:
                # A program that cancels its task on SIGTERM may get that twice. Its loop must outlast the calls.
                if time.monotonic() >= ignored_until:
                    raise
                cancellation = error
        if cancellation is not None:
            raise cancellation

    def _start(self) -> None:
        cluster = self._cluster
        if isinstance(cluster, _aio_cluster.Cluster):
            # The lease is renewed in threads, so that a busy loop does not cost the membership.
            cluster = self._stack.enter_context(shared_cluster(cluster._client.config, cluster._client.timeout))
        self._server._cluster = cluster
        self._stack.enter_context(self._server)

    def _stop(self) -> Future[None]:
        stopping = self._thread.submit(self._stack.close)
        self._thread.shutdown(wait=False)
        return stopping
