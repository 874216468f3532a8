"""The blocking API."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Self, overload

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
from ._options import ExceptionClasses, check_options
from ._proxy import Proxy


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
) -> Cluster:
    """Connect to a cluster, and check that a node answers.

    Each setting comes from its argument, then from the variables that the command line uses, and then from the current
    context. One connection is enough for a process, because threads can share it. `docs/guide/calling.md` is the guide.

    Args:
        address: The nodes, as a string such as `"n1:9090,n2:9090"` or as a list. The client learns the other nodes from
            the cluster. The default is `PCLUSTER_NS`, then `PYRO_NS_HOST`, then the current context, and then
            `localhost:9090`.
        context: The name of a context of the command line, to use in place of `address`. The default is
            `PCLUSTER_CONTEXT`, or the current context.
        tls: A client-side context for the connections to nodes and servers. By default it is made from the files in
            `PCLUSTER_TLS_CA`, `PCLUSTER_TLS_CERT` and `PCLUSTER_TLS_KEY`. Without any, connections are in plain text.
        secret: The secret by which the nodes authenticate this client. The default is read from the file in
            `PCLUSTER_SECRET_FILE`. Without any, the client sends no secret.
        timeout: Seconds for each call, retries included, and for this function. `math.inf` means no limit. If you leave
            it out, it is `PCLUSTER_TIMEOUT`, then the context's timeout, and then 10.
        max_connections: The number of calls that may be in flight to each object. Further calls wait. If you leave it
            out, the limit is 64 for each member, or 16 in all if a member is a stock Pyro5 server.
        interceptors: Functions that take an `Invocation` and return a context manager, which surrounds each call of a
            proxy with all its attempts. The first is outermost. By default there are none.
        lazy: Whether to open nothing and start no thread until the first use, so that this function cannot fail in an
            outage. Making a proxy does not count as a use. Set this option if you connect at import. By default a node
            must answer.
        zone: The zone in which this program runs. Its calls go to the members of a group that have the same `zone`, and
            to the others only if none of those can take them. By default all members are alike.

    Returns:
        The connection. Close it, or use it in a `with` block.

    Raises:
        CommunicationError: No node answered within the timeout, or the nodes refused the credentials. With `lazy`, the
            first use raises this instead.
        ValueError: An argument, a variable or the context is invalid, or both `address` and `context` are given.
        TypeError: An argument has the wrong type, or an interceptor has the wrong form.
        OSError: A certificate, a key or the file of the secret cannot be read, or a context is used and the program
            `pyro-cluster` is missing.

    Example:
        ```python
        with pc.connect("n1:9090,n2:9090,n3:9090", timeout=5) as cluster:
            print(cluster.proxy("greeter").greet("Ann"))
        ```
    """
    config = _config.load(address, context=context, tls=tls, secret=secret)
    client = Client(
        config,
        BlockingRuntime(),
        timeout=timeout,
        max_connections=max_connections,
        interceptors=interceptors,
        zone=zone,
    )
    if lazy:
        return Cluster(client)
    try:
        run(client.read("ping"))
    except BaseException:
        run(client.close())
        raise
    return Cluster(client)


class Cluster:
    """A connection to a cluster, which gives you proxies, names, events, locks and leases.

    You get one from `connect`, and do not construct it yourself. It fails over between the nodes by itself. Threads can
    share it, and a forked child can use it. The end of a `with` block closes it.

    Example:
        ```python
        with pc.connect() as cluster:
            shop = cluster.proxy("shop")
            with cluster.lock("nightly-report"):
                cluster.broadcast("reports", shop.report())
        ```
    """

    def __init__(self, client: Client) -> None:
        """Internal: use `connect` to get a `Cluster`."""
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
    ) -> Proxy: ...

    @overload
    def proxy[T](
        self,
        name: str,
        cls: Callable[..., T],  # not type[T], for which type checkers refuse protocols and abstract classes
        *,
        timeout: float | None = None,
        serializer: str | None = None,
        handshake: object = None,
        max_crashes: int | None = None,
        retry_on: ExceptionClasses = (),
        hedge_after: float | None = None,
        silence_timeout: float | None = None,
    ) -> T: ...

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
    ) -> Any:
        """Make a proxy that calls a remote object, and fails over between its servers.

        The proxy connects when it is first used, so an unknown name raises `NamingError` only then. `Proxy` lists what
        its calls raise.

        Args:
            name: The name of the object in the cluster, or a PYRO URI.
            cls: The class of the object, or a Protocol with its methods. Type checkers then check the calls, and
                values arrive as its hints say. Its `read_only` and `idempotent` marks count only at
                stock Pyro5 servers. By default calls are unchecked, and values are plain data. A type checker takes
                the result of an `async` method for a coroutine, so declare it with a plain `def` in a Protocol.
            timeout: Seconds for each call, retries included. `math.inf` means no limit. The default is the connection's
                timeout.
            serializer: The name of a serializer of Pyro5, such as `"msgpack"`. The default is Pyro5's setting, which is
                `"serpent"` unless you change it. Without `cls`, serpent keeps tuples and sets, and delivers a
                `datetime` as a string and an enum as its value. msgpack turns tuples and sets into lists, keeps a naive
                `datetime`, and refuses an aware one and an enum. Both deliver a `Decimal` or a `UUID` as a string.
                In arguments, serpent turns an empty set into `()`, and an `io.BytesIO` into a tuple.
            handshake: A value for the server's handshake validator. By default the proxy sends none of its own.
            max_crashes: A call raises `OutcomeUnknown` once this many members have died while they had its request.
                The default, None, means no limit. See `docs/guide/failures.md#limit-the-damage-of-a-bad-request`.
            retry_on: An exception class, or a tuple of them. If a read-only or idempotent method raises one, the call
                goes to another member. It asks at most five members. By default no exception is retried.
            hedge_after: Seconds after which a read-only call also goes to a second member. The first result wins. By
                default a call that is only slow gets no hedge. Hedges have a budget, so give an object's quick and
                slow methods separate proxies. A value below 20 ms gains little.
            silence_timeout: Seconds for which a member may answer neither calls nor probes. New calls then avoid it,
                and calls that may be retried also go elsewhere. Set it above the longest time for which a method holds
                the GIL. By default this takes about a second.

        Returns:
            A `Proxy`. With `cls`, type checkers see it as an instance of that class.

        Raises:
            TypeError: `name` is neither a string nor a URI, `cls` is no class, or it has an unsupported hint.
            ValueError: A duration or `max_crashes` is not positive, `silence_timeout` is below 0.1 s, `retry_on` has a
                `CommunicationError` or `InvalidArgument`, the serializer is unknown, or `name` is neither a name in
                this cluster nor a PYRO URI.
            PyroError: `name` begins like a URI, but is malformed.

        Example:
            ```python
            bank = cluster.proxy("bank", Bank, timeout=5)
            bank.deposit("joe", 10)
            ```
        """
        options = check_options(retry_on, hedge_after, silence_timeout)
        return Proxy(self._client, name, cls, timeout, serializer, handshake, max_crashes, options)

    def lookup(self, name: str) -> str:
        """Look up the URI of a name.

        To call the object, pass its name to `proxy` instead, because such a proxy follows the servers as they change.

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
        return str(run(self._client.read("lookup", name)))

    def members(self, name: str) -> list[_names.Member]:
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
            for member in cluster.members("prices"):
                print(member.id, member.alive, member.reason)
            ```
        """
        return run(_names.list_members(self._client, name))

    def list(self, prefix: str = "", *, regex: str = "", tag: str = "") -> dict[str, str]:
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

        Example:
            ```python
            for name, uri in cluster.list("shop.").items():
                print(name, uri)
            ```
        """
        return run(_names.list_names(self._client, prefix, regex, tag))

    def register(
        self, name: str, uri: object, *, tags: Iterable[str] = (), safe: bool = False, lease: Lease | None = None
    ) -> None:
        """Give a URI a name.

        `serve` registers its object by itself. Use this method for other servers, such as a stock Pyro5 daemon.
        `docs/guide/names-and-locks.md` is the guide.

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

        Example:
            ```python
            cluster.register("printer", "PYRO:printer@10.0.0.7:7000", tags=["floor-2"], safe=True)
            ```
        """
        run(_names.register(self._client, name, uri, tags, safe, lease.id if lease else None))

    def remove(self, name: str) -> bool:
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
        return bool(run(self._client.write("remove", name)))

    def revision(self) -> int:
        """Read the revision of the latest change.

        Read it before `list`, and pass it to `watch` as `after`, so that you miss no change between the two.

        Returns:
            The revision, a number that grows with each change.

        Raises:
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.
        """
        return int(run(self._client.read("revision")))

    def watch(self, name: str = "", *, prefix: str = "", tag: str = "", after: int | None = None) -> Stream[Change]:
        """Follow the changes of names, and of the members of groups.

        The changes come in order and each once, whichever node fails. Without a filter, the watch reports all names. If
        the nodes no longer remember the changes that come next, reading the stream raises `NamingError`. List the names
        again then, and start a new watch.

        Args:
            name: Selects the changes of this name or group. By default there is no such filter.
            prefix: Selects the names that begin with this text. By default there is no such filter.
            tag: Selects the names that have this tag. By default there is no such filter.
            after: The revision after which the changes begin. Discard a stored revision when the cluster is set up
                anew, or the watch skips all changes up to that number. By default they begin now.

        Returns:
            A stream of `Change`, which ends only when it or the cluster is closed.

        Raises:
            ValueError: More than one filter is given.
            NotExecuted: No node could answer within the connection's timeout.
            OutcomeUnknown: A node got the request, and no reply came within the connection's timeout.
            PermissionError: The ACL does not allow the request.

        Example:
            ```python
            revision = cluster.revision()
            names = cluster.list("shop.")
            for change in cluster.watch(prefix="shop.", after=revision):
                print(change.action, change.name, change.uri)
            ```
        """
        return Stream(Watch(self._client, name, prefix, tag, after))

    def create_topic(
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
        limit drops the oldest events whether or not a worker has handled them. `docs/guide/events.md` is the guide.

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

        Example:
            ```python
            cluster.create_topic("orders", retention=7 * 86400)
            ```
        """
        run(_publish.create_topic(self._client, topic, retention, max_bytes, max_events, replace))

    def publish(
        self, topic: str, data: object, *, id: str = "", key: str = "", type: object = None, delay: float | None = None
    ) -> bool:
        """Store an event in a durable topic, or raise. One call never stores it twice.

        This returns when a quorum of the nodes has the event on disk. Consumer groups then get it, and so do the
        present subscribers. The topic must exist: see `create_topic`. For an event that need not be stored, use
        `broadcast`. `docs/guide/events.md` is the guide.

        Args:
            topic: The name of a durable topic.
            data: The message. Encoded, it may have 1 MiB. Only consumer groups get one of over 128 KiB.
            id: A unique id of at most 255 bytes. The topic ignores an event whose id it has seen. By default the event
                has none, so each call publishes a new event.
            key: A text of at most 255 bytes that says what the event is about, such as the number of an order. By
                default the event has none.
            type: A type hint that `data` must match. The data is then sent as the argument of a `typed` method would
                be. By default it must arrive equal, as plain data does.
            delay: Seconds from the commit until consumer groups get the event. Ordinary subscribers get it at once. By
                default there is no delay.

        Returns:
            False if the topic has ignored the event because it knew the `id`, and otherwise True.

        Raises:
            TypeError: `topic`, `id` or `key` is not a string, `delay` is no number, or `data` does not match `type`.
            ValueError: There is no such durable topic, a name or the data is too long, or `delay` is negative or
                exceeds the topic's retention.
            SerializeError: The data would not arrive equal, or cannot be encoded in a form that subscribers can read.
            PermissionError: The ACL does not let this client publish to the topic.
            NotExecuted: The event was not published, because the nodes are unreachable, are overloaded, or have no
                room for it. With full disks or too many waiting jobs, the error is also a `ValueError`.
            OutcomeUnknown: The event may have been published. With an `id`, it is safe to publish it again.
            RuntimeError: This runs in a call of a replicated object, which must use `current_call().publish`.

        Example:
            ```python
            cluster.publish("orders", {"book": 17}, id="order-17")
            ```
        """
        return run(self._publisher.publish(topic, data, id, key, type, delay))

    def broadcast(self, topic: str, data: object, *, type: object = None) -> None:
        """Send an event to the present subscribers of a topic. One call never sends it twice.

        The topic need not be created, and it is no error if nobody subscribes to it. This works without a quorum,
        unless the node knows the topic as durable: it then stores the event too. Use `publish` for an event that must
        be stored. `docs/guide/events.md` is the guide.

        Args:
            topic: The name of the topic, of 1 to 255 bytes.
            data: The message. Encoded, it may have 128 KiB.
            type: A type hint that `data` must match, as in `publish`. By default it must arrive equal, as plain data does.

        Raises:
            TypeError: `topic` is not a string, or `data` does not match `type`.
            ValueError: The name of the topic is invalid, or the data is too long.
            SerializeError: The data cannot be encoded in a form that subscribers can read.
            PermissionError: The ACL does not let this client publish to the topic.
            NotExecuted: Nobody got the event, because the nodes are unreachable or overloaded.
            OutcomeUnknown: Subscribers may have got the event.

        Example:
            ```python
            cluster.broadcast("prices.tea.eur", {"cents": 350})
            ```
        """
        run(self._publisher.broadcast(topic, data, type))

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
        backoff: float | None = None,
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
        backoff: float | None = None,
        type: object = None,
    ) -> Stream[Event]:
        """Subscribe to topics, or join a consumer group as a worker.

        An ordinary subscription gets the events that are published from now on, each at most once.

        With `durable`, the workers of a consumer group share the events of one durable topic. Each event comes again
        until a worker acknowledges it, as `Event` shows. If the durable topic does not exist yet, this logs a
        warning and returns, and the stream waits for the topic. `docs/guide/events.md` and `docs/guide/jobs.md` are the guides.

        Args:
            topics: A topic or a list of topics. `*` matches one part between dots, and a final `>` matches one or more.
                A consumer group has exactly one topic.
            durable: The name of the consumer group. By default the subscription is an ordinary one.
            start: Where a new consumer group begins. That is `"first"` for the oldest event, which is the default,
                `"new"` for the next event, or an offset from 1. A group that exists goes on where it was, and one
                that has waited for its topic begins with the first event.
            ack_wait: Seconds after which an event that is not acknowledged comes again, from 1 to 86400. The default is
                30.
            max_attempts: The number of delivery attempts after which an event moves to the dead-letter topic,
                `dead.TOPIC.GROUP`. By default the group keeps its limit, and a new one has none.
            backoff: Seconds between a job's first attempt and its second, from 0 to 86400. The delay then doubles, up
                to 300 seconds or `backoff`, whichever is more. The default is 1.
            type: A type hint to which `event.data` is converted. By default that is plain data.

        Returns:
            A stream of `Event`, which waits through outages. It ends only when it or the cluster is closed.

        Raises:
            ValueError: A topic is invalid, or an option of a consumer group is out of range or lacks `durable`.
            TypeError: A consumer group is given a list of topics, or `type` is an unsupported hint.
            PermissionError: The ACL does not let this client subscribe.
            NotExecuted: No node took the subscription within the connection's timeout.

        Example:
            ```python
            with cluster.subscribe(["news", "prices.*.eur"]) as events:
                for event in events:
                    print(event.topic, event.data)
            ```
        """
        return Stream(subscription(self._client, Event, topics, durable, start, ack_wait, max_attempts, backoff, type))

    def lease(self, ttl: float = DEFAULT_TTL) -> Lease:
        """Take a lease that renews itself for as long as this process lives.

        Names that you register with the lease are removed when it ends.

        Args:
            ttl: Seconds after which the lease ends if it is not renewed, from 1 second to 30 days. The default is 15.
                Choose a time that is longer than the pauses of your program.

        Returns:
            The lease, which is granted already. Close it, or use it in a `with` block.

        Raises:
            ValueError: `ttl` is out of range.
            NotExecuted: No node took the request within the connection's timeout, so nothing has changed.
            OutcomeUnknown: No reply came within the connection's timeout, so the change may have been made.
            PermissionError: The ACL does not allow the change.

        Example:
            ```python
            with cluster.lease(ttl=10) as lease:
                cluster.register("printer", uri, lease=lease)
                daemon.requestLoop()
            ```
        """
        lease = Lease(self._renewer, ttl, threading.Event)
        run(lease._open())
        return lease

    def lock(self, name: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> Lock:
        """Make a cluster-wide lock, to use in a `with` block.

        This method neither acquires the lock nor talks to the nodes. Waiters get the lock in the order in which they
        asked. If the lock is lost, the end of the block raises `LockLost`. `Lock` shows how to notice a loss sooner, and
        lists what acquiring raises.

        Args:
            name: The name of the lock. These names are separate from those of objects.
            ttl: Seconds after which the lock is free again if its holder dies, from 1 second to 30 days. The default is
                15.
            timeout: Seconds to wait for the lock, after which the `with` statement raises `TimeoutError`. By default it
                waits without a limit.

        Returns:
            The lock, which is not acquired yet.

        Example:
            ```python
            with cluster.lock("nightly-report", timeout=60) as lock:
                write_report(fence=lock.fence)
            ```
        """
        return Lock(self._renewer, threading.Event, name, "", ttl, timeout)

    def elect(self, name: str, value: str, *, ttl: float = DEFAULT_TTL, timeout: float | None = None) -> Lock:
        """Make a lock for an election, whose winner shows a value to others.

        The candidate is elected while it holds the lock, and `holder` returns its value. Unlike `lock`, a candidate
        without a timeout also waits through an outage that has begun before it asked. Losing leadership raises nothing,
        so watch `lost`.

        Args:
            name: The name of the election. Locks and elections share their names.
            value: The text that `holder` shows while this candidate is elected, such as its address.
            ttl: Seconds after which the lock is free again if its holder dies, from 1 second to 30 days. The default is
                15.
            timeout: Seconds to wait to be elected, after which the `with` statement raises `TimeoutError`. By default
                it waits without a limit.

        Returns:
            The lock, which is not acquired yet.

        Example:
            ```python
            while True:  # run again after a loss
                with cluster.elect("scheduler", "host1:8000") as office:
                    while not office.lost.wait(1):
                        schedule(fence=office.fence)
            ```
        """
        return Lock(self._renewer, threading.Event, name, value, ttl, timeout, is_election=True)

    def holder(self, name: str) -> Holder | None:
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
        return run(_lock.holder(self._client, name))

    def close(self) -> None:
        """Close all connections, and end the background work.

        Calls in flight fail, and streams end. Open leases and locks are lost, and the nodes end them only after their
        TTL. So close or release those first.
        """
        try:
            run(self._renewer.flush())
        finally:
            run(self._client.close())
            self._renewer.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()
