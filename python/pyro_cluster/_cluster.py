"""The blocking API."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar, overload

from . import _config
from ._blocking import BlockingRuntime
from ._client import DEFAULT_MAX_CONNECTIONS, DEFAULT_TIMEOUT, Client
from ._proxy import Proxy
from ._runtime import run

if TYPE_CHECKING:
    from typing_extensions import Self

T = TypeVar("T")


def connect(
    address: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    tls: ssl.SSLContext | None = None,
    secret: str | None = None,
    timeout: float = DEFAULT_TIMEOUT,
    max_connections: int = DEFAULT_MAX_CONNECTIONS,
) -> Cluster:
    """Connect to a cluster, and raise a CommunicationError if no node answers within the timeout.

    ``address`` lists nodes, as in ``"n1:9090,n2:9090"``. It, ``tls`` and ``secret`` default to the
    variables and the context that the command line uses. ``timeout`` is the default for each call in
    seconds, retries included. ``max_connections`` bounds the calls in flight to each object; others wait.
    """
    config = _config.load(address, context=context, tls=tls, secret=secret)
    client = Client(config, BlockingRuntime(), timeout=timeout, max_connections=max_connections)
    try:
        run(client.read("ping"))
    except BaseException:
        run(client.close())
        raise
    return Cluster(client)


class Cluster:
    """A connection to a cluster, made by :func:`connect`. Threads can share it, and a forked child can use it."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @overload
    def proxy(
        self,
        name: str,
        cls: None = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> Proxy: ...

    @overload
    def proxy(
        self,
        name: str,
        cls: Callable[..., T],  # not type[T], for which type checkers refuse protocols and abstract classes
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> T: ...

    def proxy(
        self,
        name: str,
        cls: object = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
    ) -> Any:
        """Return a proxy for a name or a PYRO URI. It connects when it is first used.

        ``cls`` gives type checkers the methods, and its ``read_only`` and ``idempotent`` marks count even
        if the server announces none. ``timeout`` bounds each call, retries included; ``math.inf`` means
        no bound. ``serializer`` defaults to Pyro5's setting. ``handshake`` goes to the server's validator.
        """
        return Proxy(self._client, name, cls, timeout, serializer, handshake)

    def close(self) -> None:
        """Close all connections. Calls in flight fail."""
        run(self._client.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
