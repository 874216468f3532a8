"""The asyncio API."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import ssl
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Literal, Self, cast, overload

from .._interceptor import Interceptor
from .._io._asyncio import AsyncioRuntime
from .._services import _lock, _names, _publish
from .._services._lease import DEFAULT_TTL, AsyncLease, Renewer
from .._services._lock import AsyncLock, Holder
from .._services._names import Change, Watch
from .._services._stream import AsyncStream
from .._services._subscribe import AsyncEvent, Start, subscription
from .._settings import _config
from ._core import DEFAULT_MAX_CONNECTIONS, DEFAULT_TIMEOUT, Client
from ._options import ExceptionClasses, check_options
from ._proxy import AsyncProxy, stub


@overload
def connect(
    address: str | Sequence[str] | None = ...,
    *,
    context: str | None = ...,
    tls: ssl.SSLContext | None = ...,
    secret: str | None = ...,
    timeout: float = ...,
    max_connections: int = ...,
    interceptors: Iterable[Interceptor] = ...,
    lazy: Literal[True],
    zone: str | None = ...,
    multiplex: bool | None = ...,
) -> _LazyCluster: ...


@overload
def connect(
    address: str | Sequence[str] | None = ...,
    *,
    context: str | None = ...,
    tls: ssl.SSLContext | None = ...,
    secret: str | None = ...,
    timeout: float = ...,
    max_connections: int = ...,
    interceptors: Iterable[Interceptor] = ...,
    lazy: Literal[False] = ...,
    zone: str | None = ...,
    multiplex: bool | None = ...,
) -> Coroutine[Any, Any, Cluster]: ...


def connect(
    address: str | Sequence[str] | None = None,
    *,
    context: str | None = None,
    tls: ssl.SSLContext | None = None,
    secret: str | None = None,
    timeout: float = DEFAULT_TIMEOUT,
    max_connections: int = DEFAULT_MAX_CONNECTIONS,
    interceptors: Iterable[Interceptor] = (),
    lazy: bool = False,
    zone: str | None = None,
    multiplex: bool | None = None,
) -> Awaitable[Cluster]:
    """Connect to a cluster from asyncio, and check that a node answers.

    Each setting comes from its argument, then from the variables that the command line uses, and then from the current
    context.

    Args:
        address: The nodes, as a string such as `"n1:9090,n2:9090"` or as a list. The default is `PCLUSTER_NS`, then
            `PYRO_NS_HOST`, then the current context, and then `localhost:9090`.
        context: The name of a context, to use in place of `address`. The default is `PCLUSTER_CONTEXT`, or the current
            context.
        tls: A client-side context for nodes and servers. By default it is made from the `PCLUSTER_TLS_*` files, if any.
        secret: The secret for the nodes. The default is read from the file in `PCLUSTER_SECRET_FILE`, if any.
        timeout: Seconds for each call, retries included. `math.inf` means no limit. If you leave it out, it is
            `PCLUSTER_TIMEOUT`, then the context's timeout, and then 10.
        max_connections: The number of calls that may be in flight to each object. If you leave it out, the limit is 64
            for each member, or 16 in all if a member is a stock Pyro5 server, and `multiplex` can raise it.
        interceptors: Functions that take an `Invocation` and return a plain context manager, which surrounds each call
            of a proxy. They must not block. By default there are none.
        lazy: Whether to open nothing until the first use, so that this function cannot fail in an outage. It then needs
            neither `await` nor an event loop, so you can make the connection and its proxies at import. By default a
            node must answer.
        zone: The zone in which this program runs. Its calls go to the members of a group that have the same `zone`, and
            to the others only if none of those can take them. By default all members are alike.
        multiplex: Which concurrent calls share one connection to a Python server. By default, only calls of `async def`
            methods do that would otherwise wait, and timely replies raise the limit to 1,024 calls for each server.
            With `True`, all calls do, and that limit holds from the start, except while calls time out. With `False`,
            none do. Other servers and replicated objects always have a connection for each call.

    Returns:
        A coroutine that returns the connection, or with `lazy` the connection itself. That belongs to the event loop
        that uses it first. Close it, or use it in `async with`.

    Raises:
        CommunicationError: No node answered within the timeout, or the nodes refused the credentials. With `lazy`, the
            first use raises this instead.
        ValueError: An argument, a variable or the context is invalid, or both `address` and `context` are given.
        TypeError: An argument has the wrong type, or an interceptor has the wrong form.
        OSError: A certificate, a key or the file of the secret cannot be read, or a context is used and the program
            `pyro-cluster` is missing.

    Example:
        ```python
        async with await pc.aio.connect("n1:9090,n2:9090,n3:9090") as cluster:
            print(await cluster.proxy("greeter").greet("Ann"))
        ```
    """

    def new_client() -> Client:
        config = _config.load(address, context=context, tls=tls, secret=secret)
        return Client(
            config,
            AsyncioRuntime(),
            timeout=timeout,
            max_connections=max_connections,
            interceptors=interceptors,
            zone=zone,
            multiplex=multiplex,
        )

    return _LazyCluster(new_client()) if lazy else _connect(new_client)


# Programs may treat connect as a coroutine function. By this mark, mock.patch replaces it with an AsyncMock.
inspect.markcoroutinefunction(connect)


async def _connect(new_client: Callable[[], Client]) -> Cluster:
    executor = ThreadPoolExecutor(1)  # The application may keep the default executor busy.
    loading = executor.submit(new_client)  # loading the settings reads files, and may run a program
    executor.shutdown(wait=False)
    client = await asyncio.wrap_future(loading)
    try:
        await client.read("ping")
    except BaseException:
        await client.close()
        raise
    return Cluster(client)


class Cluster:
    """An asyncio connection to a cluster, which gives you proxies, names, events, locks and leases.

    You get one from `pyro_cluster.aio.connect`, and do not construct it yourself. It belongs to one event loop, whose
    tasks can share it. The end of an `async with` block closes it.

    Example:
        ```python
        async with await pc.aio.connect() as cluster:
            shop = cluster.proxy("shop")
            async with cluster.lock("nightly-report"):
                await cluster.broadcast("reports", await shop.report())
        ```
    """

    def __init__(self, client: Client) -> None:
        """Internal: use `pyro_cluster.aio.connect` to get a `Cluster`."""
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
        max_crashes: int | None = None,
        retry_on: ExceptionClasses = (),
        hedge_after: float | None = None,
        silence_timeout: float | None = None,
    ) -> AsyncProxy: ...

    @overload
    def proxy[T](
        self,
        name: str,
        cls: Callable[..., T],
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
        max_crashes: int | None = None,
        retry_on: ExceptionClasses = (),
        hedge_after: float | None = None,
        silence_timeout: float | None = None,
    ) -> AsyncProxy[T]: ...

    def proxy(
        self,
        name: str,
        cls: object = None,
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
        max_crashes: int | None = None,
        retry_on: ExceptionClasses = (),
        hedge_after: float | None = None,
        silence_timeout: float | None = None,
    ) -> AsyncProxy:
        """Make a proxy whose calls are awaited. It connects when it is first used.

        Args:
            name: The name of the object in the cluster, or a PYRO URI.
            cls: The class of the object, or a Protocol. Values arrive as its hints say. By default
                they are plain data.
            timeout: Seconds for each call, retries included. The default is the connection's timeout.
            serializer: The name of a serializer of Pyro5. The default is Pyro5's setting.
            handshake: A value for the server's handshake validator. By default the proxy sends none of its own.
            max_crashes: A call raises `OutcomeUnknown` once this many members have died while they had its request.
                The default, None, means no limit. See `docs/guide/failures.md#limit-the-damage-of-a-bad-request`.
            retry_on: An exception class, or a tuple of them. If a read-only or idempotent method raises one, the call
                goes to another member. It asks at most five members. By default no exception is retried.
            hedge_after: Seconds after which a read-only call also goes to a second member. The first result wins. By
                default a call that is only slow gets no hedge.
            silence_timeout: Seconds for which a member may answer neither calls nor probes. New calls then avoid it,
                and calls that may be retried also go elsewhere. Set it above the longest time for which a method holds
                the GIL. By default this takes about a second.

        Returns:
            The proxy. Type checkers check its calls in the form `await proxy[Class.method](...)`.

        Raises:
            TypeError: `name` is neither a string nor a URI, `cls` is no class, or it has an unsupported hint.
            ValueError: A duration or `max_crashes` is not positive, `silence_timeout` is below 0.1 s, `retry_on` has a
                `CommunicationError` or `InvalidArgument`, the serializer is unknown, or `name` is neither a name in
                this cluster nor a PYRO URI.
            PyroError: `name` begins like a URI, but is malformed.

        Example:
            ```python
            bank = cluster.proxy("bank", Bank, timeout=5)
            await bank.deposit("joe", 10)
            ```
        """
        options = check_options(retry_on, hedge_after, silence_timeout)
        return AsyncProxy(self._client, name, cls, timeout, serializer, handshake, max_crashes, options)

    def stub[T](
        self,
        name: str,
        cls: Callable[..., T],
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
        max_crashes: int | None = None,
        retry_on: ExceptionClasses = (),
        hedge_after: float | None = None,
        silence_timeout: float | None = None,
    ) -> T:
        """Make a proxy that type checkers see as an instance of a class with `async` methods.

        The server's own methods need not be `async`. You iterate over an async generator of the stub without `await`.

        Args:
            name: The name of the object in the cluster, or a PYRO URI.
            cls: A class or a Protocol whose methods are all `async`. Values arrive as its hints say.
            timeout: Seconds for each call, retries included. The default is the connection's timeout.
            serializer: The name of a serializer of Pyro5. The default is Pyro5's setting.
            handshake: A value for the server's handshake validator. By default the proxy sends none of its own.
            max_crashes: A call raises `OutcomeUnknown` once this many members have died while they had its request.
                The default, None, means no limit. See `docs/guide/failures.md#limit-the-damage-of-a-bad-request`.
            retry_on: An exception class, or a tuple of them. If a read-only or idempotent method raises one, the call
                goes to another member. It asks at most five members. By default no exception is retried.
            hedge_after: Seconds after which a read-only call also goes to a second member. The first result wins. By
                default a call that is only slow gets no hedge.
            silence_timeout: Seconds for which a member may answer neither calls nor probes. New calls then avoid it,
                and calls that may be retried also go elsewhere. Set it above the longest time for which a method holds
                the GIL. By default this takes about a second.

        Returns:
            An `AsyncProxy`, which type checkers see as an instance of `cls`.

        Raises:
            TypeError: `name` is neither a string nor a URI, or `cls` is no class, has a method that is not `async`, or
                has an unsupported hint.
            ValueError: A duration or `max_crashes` is not positive, `silence_timeout` is below 0.1 s, `retry_on` has a
                `CommunicationError` or `InvalidArgument`, the serializer is unknown, or `name` is neither a name in
                this cluster nor a PYRO URI.
            PyroError: `name` begins like a URI, but is malformed.

        Example:
            ```python
            class AsyncBank(Protocol):
                async def deposit(self, name: str, amount: int) -> int: ...

            bank = cluster.stub("bank", AsyncBank)
            balance = await bank.deposit("joe", 10)
            ```
        """
        options = check_options(retry_on, hedge_after, silence_timeout)
        proxy: AsyncProxy = AsyncProxy(self._client, name, cls, timeout, serializer, handshake, max_crashes, options)
        return cast(T, stub(proxy, cls))

    async def lookup(self, name: str) -> str:
        """Look up the URI of a name.

        Args:
            name: The name of an object or of a group.

        Returns:
            The URI that the name has now.

        Raises:
            NamingError: The name is unknown.
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.
        """
        return str(await self._client.read("lookup", name))

    async def members(self, name: str) -> list[_names.Member]:
        """List the members of a group, including those that are dead, unready or drained.

        The list is the nodes' own, so it does not show which members this client avoids. A plain name has one member.
        The members of a replicated Python object are the nodes, which all lead to the same state.

        Args:
            name: The name of a group. The ACL must allow `lookup` for it.

        Returns:
            The members.

        Raises:
            NamingError: The name is unknown.
            TypeError: `name` is not a string.
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.

        Example:
            ```python
            for member in await cluster.members("prices"):
                print(member.id, member.alive, member.reason)
            ```
        """
        return await _names.list_members(self._client, name)

    async def list(self, prefix: str = "", *, regex: str = "", tag: str = "") -> dict[str, str]:
        """List all names, or those that one filter selects.

        The whole list comes in one message, so use a filter if there are very many names.

        Args:
            prefix: Selects the names that begin with this text. By default it selects all.
            regex: Selects the names that match this regular expression. By default there is no such filter.
            tag: Selects the names that have this tag. By default there is no such filter.

        Returns:
            The URIs by name.

        Raises:
            ValueError: More than one filter is given.
            NamingError: The regular expression is invalid.
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.
        """
        return await _names.list_names(self._client, prefix, regex, tag)

    async def register(
        self, name: str, uri: object, *, tags: Iterable[str] = (), safe: bool = False, lease: AsyncLease | None = None
    ) -> None:
        """Give a URI a name.

        Args:
            name: The name to register.
            uri: The URI, as a string or as a `URI` of Pyro5.
            tags: Strings by which `list` and `watch` can select the name. By default it has none.
            safe: Whether to refuse a name that exists. By default the registration replaces an earlier one, and even
                a whole group with its members.
            lease: The name is removed when this lease ends. By default the name stays until somebody removes it.

        Raises:
            NamingError: The name exists and `safe` is set, or the lease has ended.
            TypeError: `tags` is one string, or has an item that is no string.
            PyroError: The URI is malformed.
            NotExecuted: No node took the request within the connection's timeout, so nothing has changed.
            OutcomeUnknown: No reply came within the connection's timeout, so the change may have been made.
            PermissionError: The ACL does not allow the change.
        """
        await _names.register(self._client, name, uri, tags, safe, lease.id if lease else None)

    async def remove(self, name: str) -> bool:
        """Remove a name, or a group with all its members. Members whose servers still run then join again.

        Args:
            name: The name to remove. An unknown name is no error.

        Returns:
            Whether a name was removed.

        Raises:
            NotExecuted: No node took the request within the connection's timeout, so nothing has changed.
            OutcomeUnknown: No reply came within the connection's timeout, so the change may have been made.
            PermissionError: The ACL does not allow the change.
        """
        return bool(await self._client.write("remove", name))

    async def revision(self) -> int:
        """Read the revision of the latest change, which `watch` takes as `after`.

        Returns:
            The revision, a number that grows with each change.

        Raises:
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.
        """
        return int(await self._client.read("revision"))

    def watch(
        self, name: str = "", *, prefix: str = "", tag: str = "", after: int | None = None
    ) -> AsyncStream[Change]:
        """Follow the changes of names and of the members of groups, in order and each once.

        The watch begins when its stream is awaited, entered or first iterated, and errors of the nodes are raised
        there. Reading it raises `NamingError` if the nodes no longer remember the changes that come next.

        Args:
            name: Selects the changes of this name or group. By default there is no such filter.
            prefix: Selects the names that begin with this text. By default there is no such filter.
            tag: Selects the names that have this tag. By default there is no such filter.
            after: The revision after which the changes begin. Discard a stored revision when the cluster is set up
                anew, or the watch skips all changes up to that number. By default they begin when the watch does.

        Returns:
            A stream of `Change`, which ends only when it or the cluster is closed.

        Raises:
            ValueError: More than one filter is given.

        Example:
            ```python
            async for change in cluster.watch(prefix="shop."):
                print(change.action, change.name, change.uri)
            ```
        """
        return AsyncStream(Watch(self._client, name, prefix, tag, after))

    async def create_topic(
        self,
        topic: str,
        *,
        retention: float | None = None,
        max_bytes: int | None = None,
        max_events: int | None = None,
        replace: bool = False,
    ) -> None:
        """Make a topic durable, so that the nodes store its events.

        If the topic is durable already, this changes nothing. It then succeeds if you give no limits or the same ones. A
        limit drops the oldest events whether or not a worker has handled them.

        Args:
            topic: The name of the topic, of 1 to 255 bytes.
            retention: Seconds for which an event is kept. It can stay up to a sixteenth longer. By default its age is
                not limited.
            max_bytes: The size in bytes up to which events are kept. The nodes drop whole files of events, so the topic
                can be up to about 8 MiB smaller or larger. By default the size is not limited.
            max_events: The number of events that are kept. By default the number is not limited.
            replace: Whether to replace all limits of an existing topic. A limit that you leave out is then removed, and
                a lower one drops events at once. By default its limits stay.

        Raises:
            ValueError: The topic exists with other limits, a limit is not positive, or the name is invalid.
            NotExecuted: No node took the request within the connection's timeout, so nothing has changed.
            OutcomeUnknown: No reply came within the connection's timeout, so the change may have been made.
            PermissionError: The ACL does not allow the change.
        """
        await _publish.create_topic(self._client, topic, retention, max_bytes, max_events, replace)

    async def publish(
        self, topic: str, data: object, *, id: str = "", key: str = "", type: object = None, delay: float | None = None
    ) -> bool:
        """Store an event in a durable topic, or raise. One call never stores it twice.

        This returns when a quorum of the nodes has the event on disk. Consumer groups then get it, and so do the
        present subscribers. The topic must exist: see `create_topic`. For an event that need not be stored, use
        `broadcast`. `docs/guide/events.md` is the guide.

        Args:
            topic: The name of a durable topic.
            data: The message. Encoded, it may have 1 MiB. Only consumer groups get one of over 128 KiB.
            id: A unique id of at most 255 bytes, by which the topic ignores duplicates. By default the event has none.
            key: A text of at most 255 bytes that says what the event is about. By default the event has none.
            type: A type hint that `data` must match. By default the data must be plain.
            delay: Seconds from the commit until consumer groups get the event. Ordinary subscribers get it at once. By
                default there is no delay.

        Returns:
            False if the topic has ignored the event because it knew the `id`, and otherwise True.

        Raises:
            TypeError: `topic`, `id` or `key` is not a string, `delay` is no number, or `data` does not match `type`.
            ValueError: There is no such durable topic, a name or the data is too long, or `delay` is negative or
                exceeds the topic's retention.
            SerializeError: The data cannot be encoded in a form that subscribers can read.
            PermissionError: The ACL does not let this client publish to the topic.
            NotExecuted: The event was not published, because the nodes are unreachable, are overloaded, or have no
                room for it. With full disks or too many waiting jobs, the error is also a `ValueError`.
            OutcomeUnknown: The event may have been published. With an `id`, it is safe to publish it again.
            RuntimeError: This runs in a call of a replicated object, which must use `current_call().publish`.

        Example:
            ```python
            await cluster.publish("orders", {"book": 17}, id="order-17")
            ```
        """
        return await self._publisher.publish(topic, data, id, key, type, delay)

    async def broadcast(self, topic: str, data: object, *, type: object = None) -> None:
        """Send an event to the present subscribers of a topic. One call never sends it twice.

        The topic need not be created, and it is no error if nobody subscribes to it. This works without a quorum,
        unless the node knows the topic as durable: it then stores the event too. Use `publish` for an event that must
        be stored. `docs/guide/events.md` is the guide.

        Args:
            topic: The name of the topic, of 1 to 255 bytes.
            data: The message. Encoded, it may have 128 KiB.
            type: A type hint that `data` must match, as in `publish`. By default it must be plain data.

        Raises:
            TypeError: `topic` is not a string, or `data` does not match `type`.
            ValueError: The name of the topic is invalid, or the data is too long.
            SerializeError: The data cannot be encoded in a form that subscribers can read.
            PermissionError: The ACL does not let this client publish to the topic.
            NotExecuted: Nobody got the event, because the nodes are unreachable or overloaded.
            OutcomeUnknown: Subscribers may have got the event.

        Example:
            ```python
            await cluster.broadcast("prices.tea.eur", {"cents": 350})
            ```
        """
        await self._publisher.broadcast(topic, data, type)

    @overload
    def subscribe[T](
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        backoff: float | None = None,
        type: Callable[..., T],
    ) -> AsyncStream[AsyncEvent[T]]: ...

    @overload
    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        backoff: float | None = None,
        type: Any = None,
    ) -> AsyncStream[AsyncEvent]: ...

    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        durable: str | None = None,
        start: Start | None = None,
        ack_wait: float | None = None,
        max_attempts: int | None = None,
        backoff: float | None = None,
        type: object = None,
    ) -> AsyncStream[AsyncEvent]:
        """Subscribe to topics, or join a consumer group as a worker.

        The subscription begins when its stream is awaited, entered or first iterated. Errors of the nodes, such as
        `NotExecuted` and `PermissionError`, are raised there. An ordinary subscription gets each later event at most
        once. In a consumer group, each event comes again until a worker acknowledges it, as `AsyncEvent` shows.

        Args:
            topics: A topic or a list of topics, which may have the wildcards `*` and `>`. A consumer group has exactly
                one durable topic. If that does not exist yet, the stream logs a warning and waits for it.
            durable: The name of the consumer group. By default the subscription is an ordinary one.
            start: Where a new consumer group begins. That is `"first"`, which is the default, `"new"`, or an offset
                from 1.
            ack_wait: Seconds after which an event that is not acknowledged comes again, from 1 to 86400. The default is
                30.
            max_attempts: The number of delivery attempts after which an event moves to the dead-letter topic. By
                default there is no limit.
            backoff: Seconds between a job's first attempt and its second, from 0 to 86400. The delay then doubles, up
                to 300 seconds or `backoff`, whichever is more. The default is 1.
            type: A type hint to which `event.data` is converted. By default that is plain data.

        Returns:
            A stream of `AsyncEvent`, which ends only when it or the cluster is closed.

        Raises:
            ValueError: An option of a consumer group is out of range, or lacks `durable`.
            TypeError: A consumer group is given a list of topics, or `type` is an unsupported hint.

        Example:
            ```python
            async with cluster.subscribe("news") as events:
                async for event in events:
                    print(event.topic, event.data)
            ```
        """
        return AsyncStream(
            subscription(self._client, AsyncEvent, topics, durable, start, ack_wait, max_attempts, backoff, type)
        )

    async def lease(self, ttl: float = DEFAULT_TTL) -> AsyncLease:
        """Take a lease that a task renews for as long as the event loop runs.

        Args:
            ttl: Seconds after which the lease ends if it is not renewed, from 1 second to 30 days. The default is 15.

        Returns:
            The lease, which is granted already. Close it, or use it in `async with`.

        Raises:
            ValueError: `ttl` is out of range.
            NotExecuted: No node took the request within the connection's timeout, so nothing has changed.
            OutcomeUnknown: No reply came within the connection's timeout, so the change may have been made.
            PermissionError: The ACL does not allow the change.
        """
        lease = AsyncLease(self._renewer, ttl, asyncio.Event)
        await lease._open()
        return lease

    def lock(self, name: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> AsyncLock:
        """Make a cluster-wide lock, to use in `async with`.

        If the lock is lost, the end of the block raises `LockLost`. `AsyncLock` shows how to notice a loss sooner, and
        lists what acquiring raises.

        Args:
            name: The name of the lock. These names are separate from those of objects.
            ttl: Seconds after which the lock is free again if its holder dies, from 1 second to 30 days. The default is
                15.
            timeout: Seconds to wait for the lock, after which `async with` raises `TimeoutError`. By default it waits
                without a limit.

        Returns:
            The lock, which is not acquired yet.

        Example:
            ```python
            async with cluster.lock("nightly-report", timeout=60) as lock:
                await write_report(fence=lock.fence)
            ```
        """
        return AsyncLock(self._renewer, asyncio.Event, name, "", ttl, timeout)

    def elect(self, name: str, value: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> AsyncLock:
        """Make a lock for an election, whose winner shows a value to others.

        Unlike `lock`, a candidate without a timeout also waits through an outage that has begun before it asked. Losing
        leadership raises nothing, so watch `lost`.

        Args:
            name: The name of the election. Locks and elections share their names.
            value: The text that `holder` shows while this candidate is elected, such as its address.
            ttl: Seconds after which the lock is free again if its holder dies, from 1 second to 30 days. The default is
                15.
            timeout: Seconds to wait to be elected, after which `async with` raises `TimeoutError`. By default it waits
                without a limit.

        Returns:
            The lock, which is not acquired yet.
        """
        return AsyncLock(self._renewer, asyncio.Event, name, value, ttl, timeout, is_election=True)

    async def holder(self, name: str) -> Holder | None:
        """Find out who holds a lock, or is elected.

        Args:
            name: The name of the lock or the election.

        Returns:
            The holder, or None if the lock is free.

        Raises:
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.
        """
        return await _lock.holder(self._client, name)

    async def close(self) -> None:
        """Close all connections, and end the background tasks.

        Calls in flight fail, and streams end. Open leases and locks are lost, and the nodes end them only after their
        TTL. So close or release those first.
        """
        try:
            await self._renewer.flush()
        finally:
            with contextlib.closing(self._renewer):
                await self._client.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exc_info: object) -> None:
        await self.close()


class _LazyCluster(Cluster):
    """A connection that may be awaited, so that `await connect(...)` is right with and without `lazy`."""

    def __await__(self) -> Generator[Any, None, Cluster]:
        yield from ()
        return self
