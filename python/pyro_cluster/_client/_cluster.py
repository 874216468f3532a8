"""The blocking API."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any, TypeVar, overload

from .._interceptor import Interceptor
from .._io._blocking import BlockingRuntime
from .._io._runtime import run
from .._services import _lock, _names, _publish
from .._services._lease import DEFAULT_TTL, Lease, Renewer
from .._services._lock import Holder, Lock
from .._services._names import Change, Watch
from .._services._stream import Stream
from .._services._subscribe import Event, Start, subscription
from .._settings import _config
from ._core import DEFAULT_MAX_CONNECTIONS, DEFAULT_TIMEOUT, Client
from ._proxy import Proxy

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
    interceptors: Iterable[Interceptor] = (),
) -> Cluster:
    """Connect to a cluster, and raise a CommunicationError if no node answers within the timeout.

    ``address`` lists nodes, as in ``"n1:9090,n2:9090"``. It, ``tls``, ``secret`` and ``timeout`` default to the
    variables and the context that the command line uses. ``timeout`` is the default for each call in
    seconds, retries included. ``max_connections`` bounds the calls in flight to each object; others wait.
    If it is left out, the bound is 64 for each member, or 16 in all if one is a stock Pyro5 server.
    Each of the ``interceptors`` takes an :class:`Invocation`, and returns a context manager that surrounds a
    proxy's call with all its attempts.
    """
    config = _config.load(address, context=context, tls=tls, secret=secret)
    client = Client(
        config, BlockingRuntime(), timeout=timeout, max_connections=max_connections, interceptors=interceptors
    )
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
        self._renewer = Renewer(client)
        self._publisher = _publish.Publisher(client)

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

        ``cls`` gives type checkers the methods, and its ``read_only`` and ``idempotent`` marks count
        at stock Pyro5 servers. ``timeout`` bounds each call, retries included; ``math.inf`` means
        no bound. ``serializer`` defaults to Pyro5's setting. ``handshake`` goes to the server's validator.
        """
        return Proxy(self._client, name, cls, timeout, serializer, handshake)

    def lookup(self, name: str) -> str:
        """Return the URI of a name, or raise Pyro5's NamingError."""
        return str(run(self._client.read("lookup", name)))

    def list(self, prefix: str = "", *, regex: str = "", tag: str = "") -> dict[str, str]:
        """Return the URIs by name: of all names, or of those that one filter selects."""
        return run(_names.list_names(self._client, prefix, regex, tag))

    def register(
        self, name: str, uri: object, *, tags: Iterable[str] = (), safe: bool = False, lease: Lease | None = None
    ) -> None:
        """Give a URI a name. ``safe`` refuses a name that exists. With a lease, the name ends when that does."""
        run(_names.register(self._client, name, uri, tags, safe, lease.id if lease else None))

    def remove(self, name: str) -> bool:
        """Remove a name, and report whether it existed."""
        return bool(run(self._client.write("remove", name)))

    def revision(self) -> int:
        """Return the revision of the latest change, for :meth:`watch`."""
        return int(run(self._client.read("revision")))

    def watch(self, name: str = "", *, prefix: str = "", tag: str = "", after: int | None = None) -> Stream[Change]:
        """Return the changes from now on, or after a revision: in order, each once, whichever node fails.

        It raises NamingError if the nodes no longer remember the changes that come next.
        """
        return Stream(Watch(self._client, name, prefix, tag, after))

    def create_topic(
        self, topic: str, *, retention: float | None = None, max_bytes: int | None = None, max_events: int | None = None
    ) -> None:
        """Make a topic durable, or replace all of its limits. ``retention`` is in seconds."""
        run(_publish.create_topic(self._client, topic, retention, max_bytes, max_events))

    def publish(self, topic: str, data: object, *, id: str = "", key: str = "", type: object = None) -> None:
        """Publish an event, never twice. For a durable topic, this returns when a quorum has it on disk.

        With ``id`` or ``key``, a topic that is not durable becomes so. It ignores an event whose ``id`` it has seen.
        ``type`` is a hint that the data must match. It is then sent as a typed method's argument would be.
        """
        run(self._publisher.publish(topic, data, id, key, type))

    @overload
    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: Callable[..., T],
    ) -> Stream[Event[T]]: ...

    @overload
    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: Any = None,
    ) -> Stream[Event]: ...

    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        type: object = None,
    ) -> Stream[Event]:
        """Return the events that are published from now on, at most once. Topics may have wildcards.

        ``durable`` names a consumer group of one durable topic instead: its workers share the events, and an
        event comes again unless it is acknowledged within ``ack_wait`` seconds (30). After ``max_attempts``
        it goes to the dead-letter topic. A new group starts at ``"first"`` (default), ``"new"`` or an offset.
        :class:`Event` shows how a worker holds a long job, and retries one that fails.
        A topic that is not durable becomes so. ``type`` is a hint, to which ``event.data`` is converted.
        """
        return Stream(subscription(self._client, Event, topics, durable, start, ack_wait, max_attempts, type))

    def lease(self, ttl: float = DEFAULT_TTL) -> Lease:
        """Return a lease that renews itself, and ends ``ttl`` seconds (at least 1) after this process does."""
        lease = Lease(self._renewer, ttl, threading.Event)
        run(lease._open())
        return lease

    def lock(self, name: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> Lock:
        """Return a lock to use in a ``with`` statement, which raises TimeoutError after ``timeout`` seconds.

        Waiters get the lock in the order in which they asked. It is free ``ttl`` seconds after its holder dies.
        """
        return Lock(self._renewer, threading.Event, name, "", ttl, timeout)

    def elect(self, name: str, value: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> Lock:
        """Like :meth:`lock`, with a value, such as an address, that :meth:`holder` shows to others.

        Without a timeout, it waits through an outage of any length, also one that has begun before the call.
        """
        return Lock(self._renewer, threading.Event, name, value, ttl, timeout, is_election=True)

    def holder(self, name: str) -> Holder | None:
        """Return who holds a lock or is elected, or None."""
        return run(_lock.holder(self._client, name))

    def close(self) -> None:
        """Close all connections. Calls in flight fail. Open leases and locks are lost, and expire after their TTL."""
        try:
            run(self._renewer.flush())
        finally:
            run(self._client.close())
            self._renewer.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
