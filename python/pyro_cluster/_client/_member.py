"""One server of a group: its connections, and its health."""

from __future__ import annotations

import contextlib
import math
import ssl
import time
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Protocol, cast

from Pyro5 import protocol
from Pyro5.core import URI
from Pyro5.errors import CommunicationError

from .._codec import _annotations
from .._codec._codes import Code, code_of
from .._codec._values import Serializer
from .._io._asyncio import AsyncioRuntime
from .._io._endpoint import Endpoint, join_location
from .._io._process import PerProcess
from .._io._runtime import Event, Runtime, is_deadline, log
from .._settings._token import server_token
from ._backoff import MAX_CONNECT_TIMEOUT, Backoffs, Dial, Stage
from ._connection import Connection, Holder, Metadata, Refused
from ._evidence import Evidence, evidence_of
from ._lanes import Lane, MultiplexedConnection
from ._outlier import FailureRate
from ._pool import Pool

TRANSPORT_ERRORS = (OSError, CommunicationError)

CONNECT_TIMEOUT = 0.5
"""Seconds for a connection and its handshake. It doubles with each failure, since the server may only be slow."""

PROBE_AFTER = 0.25
"""Seconds without a reply after which a server is probed."""

_PROBE_INTERVAL = 1.0

_CERTIFICATE_ADVICE = (
    "give this client a certificate, or start a Python server with PCLUSTER_SERVE_CLIENT_CERT=optional"
)


@dataclass(frozen=True)
class Dialer:
    """How to connect. The functions are called for each connection, because credentials rotate."""

    runtime: Runtime
    pool: Pool
    backoffs: Backoffs
    serializer: Serializer
    tls: Callable[[], ssl.SSLContext | None]
    handshake: Callable[[URI], object]
    max_connections: int
    has_default_limit: bool
    secret: Callable[[], str | None]
    is_node: Callable[[str], bool]
    zone: str | None
    multiplex: bool | None
    warned_of: set[str]
    """The subjects of the warnings that a client logs only once. All its dialers share the set."""


def is_denial(error: BaseException) -> bool:
    """Report whether a failure to connect will last until somebody changes credentials or settings."""
    if isinstance(error, Refused):
        is_too_large = str(error).startswith("the message has ")  # from pc.serve, which gives that refusal no code
        return is_too_large or code_of(error) in (Code.ACCESS_DENIED, Code.TLS_REQUIRED)
    return isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL and "EOF" not in str(error)


def is_pool_full(error: BaseException) -> bool:
    return isinstance(error, Refused) and "no free workers" in str(error)


@contextlib.contextmanager
def _dialling(stage: Stage) -> Iterator[Dial]:
    """Record how a stage of connecting ends."""
    dial = stage.begin()
    try:
        yield dial
    except TRANSPORT_ERRORS as error:
        # A refusal may be about these credentials, so it must not keep other proxies away.
        if isinstance(error, Refused) or is_denial(error):
            stage.note_answer(dial)
        elif isinstance(error, OSError):
            stage.note_failure(dial, error)
        raise
    else:
        stage.note_answer(dial)
    finally:
        stage.end(dial)


@dataclass
class SharedDial:
    """An attempt to make a multiplexed connection, for which all calls of a member wait."""

    ended: Event
    error: BaseException | None = None


class _Named(Protocol):
    """All that a member knows of a call."""

    @property
    def name(self) -> str: ...


class Member:
    """A server. Threads share it without a lock: each step is one atomic operation on a list or a set."""

    calls = PerProcess[set[_Named]](lambda _: set())  # the calls in flight
    streams = PerProcess[dict[object, str]](lambda _: {})  # the method of each open iterator
    _next_probe = PerProcess(lambda _: 0.0)
    _timed_probe = PerProcess(lambda _: (0.0, 0.0))  # the start and the deadline of the latest probe_within
    shared_dial = PerProcess[SharedDial | None](lambda _: None)
    _multiplexed = PerProcess[MultiplexedConnection | None](lambda _: None)  # the one that new calls take

    def __init__(self, uri: URI, dialer: Dialer, ip: str | None = None) -> None:
        self.uri = uri
        self.object_id: str = uri.object
        self.endpoint = None if uri.sockname else Endpoint(uri.host, uri.port, ip)
        self.location: str = join_location(ip, uri.port) if ip else uri.location
        self.backoff = dialer.backoffs.of(self.location, self.object_id)
        self.id = ""  # its id in the group, by which it gets keys
        self.weight = 1
        self.in_other_zone = False  # the client has a zone, and the server is not in it
        self.fallback = False  # the name server suspects it, or it is a node that was not configured
        self.is_drained = False  # an operator has drained it
        self.answered_at = -math.inf  # the time of its latest answer to a handshake, a ping or a request
        self.ejected = False  # it does not answer this client
        self.is_full = False  # its latest ejection was for lack of a free connection
        self.is_only_busy = False  # it is ejected for a timeout or a full pool, and has not missed a probe since
        self.silent_since = math.inf  # the time since which probes have got no answer, not even a refusal
        self.evidence = Evidence.NONE  # what the latest failed probe shows, or else the error that has ejected it
        self.failures = FailureRate()
        self.metadata: Metadata | None = None  # the metadata from the latest handshake
        self.multiplexes: bool | None = None  # its latest answer when asked to multiplex; None if it was never asked
        self._has_fast_path = False  # whether the server supports the fast path, according to the latest handshake
        self.connect_allowance = 0.0  # seconds that a connection may take, judging by the last one
        self._ips: list[str] = []  # the host's addresses when the last connection was opened
        self._dialer = dialer
        self._pool = dialer.pool
        self._ref = weakref.ref(self)
        self._retired = self._has_left_alive = False

    @classmethod
    def at(cls, object_id: str, endpoint: Endpoint, dialer: Dialer) -> Member:
        uri = URI(f"PYRO:{object_id}@localhost:{endpoint.port}")
        uri.host = endpoint.host  # Pyro5 does not parse all IPv6 addresses
        return cls(uri, dialer, endpoint.ip)

    @property
    def is_healthy(self) -> bool:
        return not (self.ejected or self.fallback or self.failures.outlier)

    def has_idle_connection(self, holder: Holder | None) -> bool:
        if self.has_free_lane():
            return True
        idle = self._pool.servers.get(self.location)
        return bool(idle and any(each.owner is self._ref and each.is_for(holder) for each in idle[:]))

    @property
    def is_node(self) -> bool:
        return self._dialer.is_node(self.uri.location)

    @property
    def is_leaving(self) -> bool:
        """Whether it has left the group on purpose or is drained, and so may stop at any time."""
        return self._has_left_alive or self.is_drained

    def load(self, for_stream: bool) -> int:
        """Return how busy this client keeps the member. Streams may be idle, so they steer only further streams."""
        return len(self.calls) + len(self.streams) if for_stream else len(self.calls)

    def is_idle_by_failing(self, method: str, busy: Member) -> bool:
        """Report whether a method keeps raising here, while it keeps another member busy.

        A member that raises at once is always idle. If that won it calls, no peer would get the successes that make
        it an outlier. A peer that is busy with another method proves nothing, since it might raise just the same.
        """
        if not self.failures.keeps_failing(method, busy.failures):
            return False
        runs_call = any(call.name == method for call in busy.calls.copy())
        return runs_call or method in busy.streams.copy().values()

    def is_as_near_as(self, other: Member) -> bool:
        return other.in_other_zone or not self.in_other_zone

    def needs_thread_for(self, method: str) -> bool:
        """Report whether a handshake has shown that the server cannot run a method on a lane without a thread."""
        return self.metadata is not None and method not in self.metadata.threadless

    def has_free_lane(self) -> bool:
        return self._multiplexed is not None and self._multiplexed.is_usable(time.monotonic())

    def take(self, now: float, holder: Holder | None = None, plain: bool = False) -> Connection | None:
        """Return an idle connection that cannot have a session instance, or one that is reserved for ``holder``.

        If the member multiplexes, that is a lane, unless the caller asks for a ``plain`` connection.
        """
        connection: Connection | None
        if self.multiplexes and not plain:
            connection = self._multiplexed.lend(now) if self._multiplexed else None
        else:
            idle = self._pool.servers.get(self.location)
            connection = idle.take(self._ref, now, holder) if idle else None
        if connection and connection.ips != self._ips and self.has_moved(connection):
            connection.trusted_until = connection.backlog_until = 0.0
        return connection

    def take_ready(self, now: float, plain: bool) -> Connection | None:
        """Return the newest idle connection, if it has a fast path, and neither it nor this member needs a check."""
        if self.ejected or not self._has_fast_path:
            return None
        if plain or not self.multiplexes:
            return self._pool.take_ready(self.location, self._ref, self._ips, now)
        lane = self.take(now)
        if lane is not None and now > lane.trusted_until:
            self.release(lane)
            return None
        return lane

    def has_moved(self, connection: Connection) -> bool:
        """Report whether the host name now leads elsewhere, so that probes say nothing about the connection."""
        return connection.ips != self._ips and set(connection.ips).isdisjoint(self._ips)

    def release(self, connection: Connection) -> None:
        """Take back a connection that has no call in flight, unless a session keeps it."""
        if connection.pinned:
            return
        if connection.is_lane:
            lane = cast(Lane, connection)
            lane.shared.take_back(lane)
        else:
            self._pool.put(self.location, connection)
        if self._retired:
            self.close_idle()

    async def connect_multiplexed(self, deadline: float) -> Connection:
        """Like ``connect``, but ask the server to multiplex, and return a lane if it agrees."""
        connection = await self.connect(deadline, multiplex=True)
        self.multiplexes = connection.is_multiplexed
        self.metadata = connection.metadata
        if not connection.is_multiplexed:
            return connection

        if self.has_free_lane():  # Another call has connected meanwhile.
            connection.close()
        else:
            runtime = cast(AsyncioRuntime, self._dialer.runtime)
            self._multiplexed = MultiplexedConnection(runtime, connection, max(CONNECT_TIMEOUT, self.connect_allowance))
            self._pool.keep_multiplexed(self.location, self._multiplexed)
        lane = self.take(time.monotonic())
        if lane is None:
            raise ConnectionResetError("the server has ended the connection right after its handshake")
        return lane

    async def connect(self, deadline: float, multiplex: bool = False) -> Connection:
        """Open a connection, and record the outcome in the backoff. Call ``backoff.wait_for_turn`` first."""
        self._pool.expiry.start()
        self._pool.trim()
        started = time.monotonic()
        with _dialling(self.backoff.transport) as dial:
            ips = await self.endpoint.resolve(self._dialer.runtime, deadline) if self.endpoint else []
            connection = await self._open(ips, deadline, dial)
        try:
            with _dialling(self.backoff.handshake) as dial:
                dial.is_accepted = True
                await self._handshake(connection, deadline, multiplex)
        except BaseException:
            connection.close()
            raise
        self.answered_at = time.monotonic()
        self.connect_allowance = min(2 * (self.answered_at - started), MAX_CONNECT_TIMEOUT)
        return connection

    async def _open(self, ips: list[str], deadline: float, dial: Dial | None = None) -> Connection:
        dialer = self._dialer
        if self.endpoint is None:
            stream = await dialer.runtime.open(self.uri.sockname, deadline)
        else:
            tls = dialer.tls()
            stream = await self.endpoint.open(dialer.runtime, ips, deadline)
            if dial is not None:
                dial.is_accepted = True
            stream = await self.endpoint.secure(stream, tls, deadline)
        connection = Connection(stream, dialer.serializer, self._ref)
        connection.ips = ips
        return connection

    async def _handshake(self, connection: Connection, deadline: float, multiplex: bool = False) -> None:
        dialer = self._dialer
        token = server_token(dialer.secret(), str(self.uri))
        flags = _annotations.MULTIPLEXED if multiplex else 0
        if multiplex and dialer.multiplex is None:
            flags |= _annotations.FOR_EXTRA_CALLS
        try:
            await connection.handshake(self.object_id, dialer.handshake(self.uri), deadline, token, flags)
        except ssl.SSLError as error:
            # With TLS 1.3, a client learns only at its first read that the server has refused it.
            if "certificate required" in str(error) and not self.is_node:
                error.strerror = f"{error.strerror}: {_CERTIFICATE_ADVICE}"
            raise
        connection.is_expendable = connection.metadata.sessionless and not self.is_node
        self._ips = connection.ips
        self._has_fast_path = connection.has_fast_path

    async def ping(self, connection: Connection, deadline: float, if_alive: float) -> None:
        """Check a connection, and close it if that fails. A server that passes its probes has until ``if_alive``."""
        last = max(deadline, if_alive)
        try:
            await connection.send_ping(last)
            while True:
                try:
                    await connection.receive(min(time.monotonic() + PROBE_AFTER, last), protocol.MSG_PING)
                    self.answered_at = time.monotonic()
                    return
                except TimeoutError as error:
                    if not is_deadline(error) or time.monotonic() >= (deadline if self.ejected else last):
                        raise
                if last > deadline:
                    self.probe()
        except BaseException as error:
            connection.close()
            is_given_up_lane = connection.is_lane and not isinstance(error, TRANSPORT_ERRORS)
            if not is_given_up_lane:
                self.close_idle(like=connection)  # the others have been idle for even longer
            raise

    def close_idle(self, like: Connection | None = None) -> None:
        """Close the idle connections. A multiplexed one takes no new calls, and closes after those in flight.

        With ``like``, spare the sessions of other proxies than the one that has used that connection.
        """
        if self._multiplexed is not None:
            self._multiplexed.close()
        if idle := self._pool.servers.get(self.location):
            holder = like.holder() if like and like.holder else None
            idle.close([each for each in idle[:] if each.owner is self._ref and (like is None or each.is_for(holder))])

    def retire(self) -> None:
        """Close idle connections now, and the others when their calls end."""
        self._retired = True
        self._has_left_alive = self.silent_since == math.inf  # A silent member leaves because its lease runs out.
        self.close_idle()

    def eject(self, error: BaseException) -> None:
        """Prefer other members until this one answers a call or a probe."""
        self.is_full = is_pool_full(error)
        may_be_busy = isinstance(error, TimeoutError) or self.is_full
        self.is_only_busy = may_be_busy and (self.is_only_busy or not self.ejected)
        if not self.ejected and not self._dialer.runtime.closed:
            self.ejected = True
            self.evidence = evidence_of(error)
            log.info("%s is ejected: %s", self.uri, error)

    def readmit(self) -> None:
        self.silent_since = math.inf
        if self.ejected:
            self.ejected = False
            log.info("%s is back", self.uri)

    def probe(self) -> None:
        """Check in the background that the server accepts a connection, unless that was just done."""
        now = time.monotonic()
        if now >= self._next_probe and not self._dialer.runtime.closed:
            deadline = now + max(CONNECT_TIMEOUT, self.connect_allowance)
            self._next_probe = deadline + _PROBE_INTERVAL
            self._spawn_probe(deadline)

    def probe_within(self, seconds: float) -> None:
        """Probe with a timeout of the caller's, unless such a probe is still waiting for its answer."""
        now = time.monotonic()
        began, deadline = self._timed_probe
        is_waiting = now < deadline and self.answered_at <= began
        if not is_waiting and not self._dialer.runtime.closed:
            deadline = now + max(seconds, self.connect_allowance)
            self._timed_probe = now, deadline
            self._spawn_probe(deadline)

    def _spawn_probe(self, deadline: float) -> None:
        with contextlib.suppress(RuntimeError):  # no thread can start, as in an atexit handler
            self._dialer.runtime.spawn(self._probe(deadline), f"probe of {self.uri}")

    async def _probe(self, deadline: float) -> None:
        allowed = deadline - time.monotonic()
        try:
            await self.backoff.wait_for_turn(deadline)
            if not self.backoff.is_failing:
                deadline = time.monotonic() + allowed
            # The probe's connection is not pooled, or a caller would take it and get another session instance.
            (await self.connect(deadline)).close()
        except TRANSPORT_ERRORS as error:
            is_unresolved = evidence_of(error) is Evidence.UNRESOLVED
            if is_unresolved and self.calls and self._ips:
                await self._probe_without_dns(error, allowed)
            else:
                self._note_failed_probe(error, allowed)
        else:
            self.readmit()
        self._next_probe = time.monotonic() + _PROBE_INTERVAL

    async def _probe_without_dns(self, lookup_error: BaseException, allowed: float) -> None:
        """Check the server at its last addresses, for the calls that wait there.

        The member stays ejected and its backoff goes on, because a new connection for a call still needs DNS.
        """
        self.eject(lookup_error)
        deadline = time.monotonic() + allowed
        self._next_probe = deadline + _PROBE_INTERVAL
        try:
            with contextlib.closing(await self._open(self._ips, deadline)) as connection:
                await self._handshake(connection, deadline)
        except TRANSPORT_ERRORS as error:
            self._note_failed_probe(error, allowed)
        else:
            self.silent_since = math.inf
            self._note_failed_probe(lookup_error, allowed)

    def _note_failed_probe(self, error: BaseException, allowed: float) -> None:
        if is_deadline(error):
            # The server may only be busy, so the next probe gets more time. Only a quicker handshake lowers the
            # allowance. If replies to calls did, each probe would be as short as the first, and fail again.
            self.connect_allowance = min(2 * allowed, MAX_CONNECT_TIMEOUT)
        evidence = self.evidence = evidence_of(error)
        if evidence in (Evidence.ANSWERED, Evidence.PORT_CLOSED):
            self.silent_since = math.inf
        elif evidence is Evidence.NONE:
            self.silent_since = min(self.silent_since, time.monotonic())
        self.eject(error)
        self.is_only_busy = is_pool_full(error)
