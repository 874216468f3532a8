"""The listener of a server: accepts connections, reads their requests, and shuts down gracefully."""

from __future__ import annotations

import contextlib
import errno
import logging
import math
import os
import socket
import ssl
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

from Pyro5 import config, errors, protocol, serializers, socketutil

from .._codec import _annotations, _serpent_cost, _values
from .._codec._encoding import is_packed_call
from .._codec._wire import MAX_HANDSHAKE_BYTES, Message
from .._io._keepalive import keep_alive
from .._io._open_files import max_open_files, raise_file_limit
from .._io._process import reset_after_fork
from ._backlog import Backlog
from ._capacity import ShuttingDown
from ._connection import Connection, reply_to
from ._dispatch import Dispatcher
from ._failures import refusal, serializer_of
from ._fast_path import FastPath, is_possible
from ._guard import GREETING
from ._held_replies import CAN_HOLD, HeldReplies
from ._multiplexer import Host, Multiplexer
from ._on_loop import OnLoop
from ._reactor import REACTOR
from ._stats import NOT_EXECUTED, STATS, UNKNOWN
from ._tls import Knocked, answer_knock, is_unchanged
from ._waking import CROWD

log = logging.getLogger("pyro_cluster.serve")

MAX_CONNECTIONS = 10_000
# The size limit for a caller that may use no member of the object. It suffices for the methods of Pyro.Daemon.
_MAX_STRANGER_BYTES = MAX_HANDSHAKE_BYTES
_HANDSHAKE_TIMEOUT = 10.0
_REFUSAL_TIMEOUT = 1.0  # the handshake timeout of a connection beyond max_connections
_MAX_BACKLOG = 4096  # accepted connections without a thread; further ones wait in the kernel
# Descriptors reserved for the application. They leave room for 1,000 clients within the common limit of 1,024.
_SPARE_FILES = 12
_HEALTH_CHECK_ROOM = 16  # A health check may keep its connection only while this many connections are free.
_MIN_IDLE = 1.0  # Seconds before an idle connection may be closed. Any sooner, a request may be in flight.
_POLL_INTERVAL = 0.05  # seconds between checks during a drain
_NOTICE_INTERVAL = 0.2  # seconds between two drain notices
_QUIET = 0.3  # After this many seconds without a request, a drain assumes that none is in flight.
_GRACE = 1.0  # the longest that clients get to notice that the server has left


class Daemon:
    """Serves each connection in a thread of its own, from ``start`` until ``close``.

    A connection to which ``validate`` gives credentials is exempt from both limits, and never closed as idle.
    With ``on_loop``, a client may ask for a multiplexed connection.
    """

    def __init__(
        self,
        host: str,
        port: int,
        *,
        dispatcher: Dispatcher,
        contracts: bytes,
        tls: Callable[[], ssl.SSLContext | None] = lambda: None,
        validate: Callable[[Any], object] = lambda _: None,
        deadlines: bool = True,
        max_connections: int = MAX_CONNECTIONS,
        max_request_bytes: int | None = None,
        max_handshake_bytes: int = MAX_HANDSHAKE_BYTES,
        on_loop: OnLoop | None = None,
    ) -> None:
        # On Windows, SO_REUSEADDR would let two servers share the port, and a restart does not need it.
        reuses = config.SOCK_REUSE and sys.platform != "win32"
        self._listener: socket.socket = socketutil.create_socket(bind=(host, port), reuseaddr=reuses, noinherit=True)
        self.port: int = self._listener.getsockname()[1]
        self._dispatcher = dispatcher
        self._activity, self._iterators = dispatcher.activity, dispatcher.iterators
        self._deadlines = deadlines
        self._max_connections, self._max_request_bytes = max_connections, max_request_bytes
        self._max_handshake_bytes = max_handshake_bytes
        self._admitting = threading.Lock()
        self._contracts = contracts
        self._tls = tls
        self._id = os.urandom(16)  # tells a health check that a new connection has reached this server
        self._validate = validate
        self._connections: set[Connection | Multiplexer] = set()
        self._lanes: set[Connection] = set()  # the calls of multiplexed connections that count as connections
        self._host = None if on_loop is None else self._new_host(on_loop)
        # Under a lowered limit of connections, most extra calls would only be refused.
        invites_extra_calls = on_loop is not None and max_connections >= MAX_CONNECTIONS
        self._threadless = "\n".join(sorted(on_loop.methods)).encode() if on_loop and invites_extra_calls else b""
        self._draining_since = 0.0
        self._next_notice = math.inf  # when the next drain notices are due
        self._highest_fd = 0
        self._backlog = Backlog()
        self._accept_fails = False
        reset_after_fork(self)

    def _new_host(self, on_loop: OnLoop) -> Host:
        return Host(
            dispatcher=self._dispatcher,
            on_loop=on_loop,
            answer=self._answer,
            refuse=self._refuse,
            release_iterators=self._release_iterators,
            admit=self._admit_lane,
            dismiss=self._lanes.discard,
        )

    def after_fork(self) -> None:
        """Close the child's copies of the sockets, or clients would not notice the death of the parent."""
        self._listener.close()
        self._backlog.close()
        for connection in self._connections:
            connection.sock.close()  # no shutdown: the parent goes on using it

    def start(self) -> None:
        self._listener.listen(socket.SOMAXCONN)
        REACTOR.watch(self._listener, self._accept)

    def drain(self, deadline: float) -> bool:
        """Refuse new calls, and report whether all calls and iterators ended before the deadline."""
        self._wait_until_quiet(min(deadline, time.monotonic() + _GRACE))
        self._stop_accepting()
        for capacity in self._dispatcher.capacities:
            capacity.drain()
        return self._wait_until_quiet(deadline)

    def close(self) -> None:
        try:
            self._stop_accepting()
            had_waiting_calls = [capacity.close() for capacity in self._dispatcher.capacities]
            if any(had_waiting_calls):
                time.sleep(_QUIET)  # Give the refusals time to be sent.
            self._iterators.close_all()  # first, so that generators clean up in this thread, before the process exits
        finally:
            self._hang_up()

    def _hang_up(self) -> None:
        for connection in self._connections.copy():
            connection.send_drain_notice()
            connection.hang_up()

    def _stop_accepting(self) -> None:
        self._draining_since = time.monotonic()
        self._activity.is_draining = True
        self._send_drain_notices()
        REACTOR.unwatch(self._listener)

    def _send_drain_notices(self) -> None:
        """Show the waiting clients that this server lives. Their probes are refused, so they would hedge otherwise."""
        self._next_notice = time.monotonic() + _NOTICE_INTERVAL
        for connection in self._connections.copy():
            connection.send_drain_notice()

    def _wait_until_quiet(self, deadline: float) -> bool:
        began = time.monotonic()
        while self._iterators.readers() or self._activity.quiet_for(began) < _QUIET:
            if time.monotonic() >= deadline:
                return False
            if time.monotonic() >= self._next_notice:
                self._send_drain_notices()
            time.sleep(_POLL_INTERVAL)
        return True

    def _accept(self) -> bool:
        """Begin to serve one new connection, and report whether more are waiting."""
        if self._activity.is_draining:
            self._backlog.close()  # The kernel drops the connections in its own backlog too.
            return False
        try:
            self._fill_backlog()
        except OSError as error:
            if not self._backlog:  # A backlog may itself be using up the descriptors, so it is served first.
                self._make_room(error)

        arrival = self._backlog.take()
        if arrival is None:
            return False
        sock, peer = arrival.sock, arrival.peer
        try:
            self._keep_files_free(sock.fileno())
            # start() waits until the thread runs. So a server that lacks CPU begins fewer handshakes.
            threading.Thread(
                target=self._serve, args=[sock, peer], name=f"pyro-cluster client {peer[0]}", daemon=True
            ).start()
            self._accept_fails = False
        except RuntimeError as error:
            sock.close()
            self._make_room(error)
        return bool(self._backlog)

    def _fill_backlog(self) -> None:
        with contextlib.suppress(BlockingIOError):
            while len(self._backlog) < _MAX_BACKLOG:
                if self._backlog and self._is_short_of_files():
                    break
                sock, peer = self._listener.accept()
                self._highest_fd = max(self._highest_fd, sock.fileno())
                self._backlog.add(sock, peer)
            self._backlog.make_room()  # This is skipped if all new connections have found room.

    def _make_room(self, error: OSError | RuntimeError) -> None:
        """Deal with a lack of files or threads."""
        out_of_files = isinstance(error, OSError) and error.errno == errno.EMFILE
        if self._activity.is_draining or (out_of_files and raise_file_limit()):
            return
        self._accept_fails = True
        log.warning("cannot accept a connection: %s", error)
        if out_of_files or isinstance(error, RuntimeError):
            self._close_idlest()
        time.sleep(0.1)  # Blocking the reactor does no harm: its other listeners would fail too.

    def _is_short_of_files(self) -> bool:
        """Report whether the highest descriptor seen is near the limit. The kernel always assigns the lowest free."""
        return 0 < _usable_files() <= self._highest_fd

    def _keep_files_free(self, newest: int) -> None:
        """Close idle connections if necessary, so that the application can still open files."""
        if not self._is_short_of_files() or raise_file_limit():
            return
        most = _usable_files()
        try:
            excess = len(os.listdir("/dev/fd")) - most
        except OSError:
            excess = _SPARE_FILES if newest >= most else 1
        for _ in range(excess):
            self._close_idlest()

    def _close_idlest(self) -> bool:
        """Close the connection that has been idle longest, and report whether there was one.

        Idle connections are closed only to make room, because stock proxies do not reconnect.
        """
        latest = time.monotonic() - _MIN_IDLE
        idle = {
            connection: since
            for connection in self._connections.copy() - self._iterators.readers()
            if connection.credentials is None and (since := connection.idle_since) is not None and since <= latest
        }
        if idle:
            idlest = min(idle, key=idle.__getitem__)
            self._connections.discard(idlest)
            idlest.hang_up()
        return bool(idle)

    def _admit(self, connection: Connection) -> bool:
        with self._admitting:
            # A lane's client can wait or go elsewhere, while a stock proxy would not survive the loss of its connection.
            if self._count_free_connections() <= 0 and (connection.is_lane or not self._close_idlest()):
                return False
            (self._lanes if connection.is_lane else self._connections).add(connection)
            return True

    def _admit_lane(self, lane: Connection) -> Exception | None:
        # Extra calls leave half of the connections, or they could keep out the ordinary calls of other clients.
        has_room = not lane.is_for_extra_calls or self._count_free_connections() > self._max_connections // 2
        return None if has_room and self._admit(lane) else self._refusal_when_full()

    def _count_free_connections(self) -> int:
        return self._max_connections - len(self._connections) - len(self._lanes)

    def _refusal_when_full(self) -> Exception:
        """Count a refusal, and return its error. The message begins like that of a full Pyro5 daemon."""
        STATS.count_connection("refused")
        error: Exception = errors.DaemonError(f"no free workers: all {self._max_connections} connections are in use")
        return error

    def _serve(self, sock: socket.socket, peer: object) -> None:
        end, plain = "failed", False
        try:
            with sock, self._open(sock, peer) as connection:
                try:
                    if self._handshake(connection):
                        end, plain = "closed", connection.sock is sock
                        STATS.count_connection("opened", plain)
                        connection.settimeout(None)
                        self._answer_all(connection)
                finally:
                    connection.end_drain_notices()
                    self._connections.discard(connection)
                    self._release_iterators(connection)
        except Knocked:
            end = ""
        except ssl.SSLError as error:
            was_closed = end == "closed" and isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError)
            was_reset_before_handshake = error.errno == errno.ENOTCONN
            is_hang_up = was_closed or was_reset_before_handshake
            log.log(logging.DEBUG if is_hang_up else logging.WARNING, "TLS with %s: %s", peer, error)
        except (OSError, errors.CommunicationError) as error:
            log.debug("connection from %s ended: %s", peer, error)
        finally:
            if end:
                STATS.count_connection(end, plain)

    def _release_iterators(self, connection: Connection) -> None:
        """Deal with the iterators of a connection that has ended, in the thread that has run their steps."""
        if connection.may_resume:
            self._iterators.detach(connection)
        elif connection.iterators:
            self._activity.begin()  # A drain must wait for the cleanup, or the process could exit in the midst of it.
            try:
                self._iterators.close_those_of(connection)
            finally:
                self._activity.end()

    def _open(self, sock: socket.socket, peer: object) -> Connection:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)  # nodes send several requests at once
        keep_alive(sock)
        sock.settimeout(_HANDSHAKE_TIMEOUT)
        if context := self._tls():
            answer_knock(sock, self._id)
            sock = context.wrap_socket(sock, server_side=True)
        return Connection(sock, peer)

    def _handshake(self, connection: Connection) -> bool:
        admitted = self._admit(connection)
        if not admitted:
            connection.settimeout(_REFUSAL_TIMEOUT)
        request = connection.read_header(protocol.MSG_CONNECT)
        try:
            connection.read_body(request, self._max_handshake_bytes)
            _check_tokens(request)
            serializer = serializer_of(request)
            hello = _values.loads_from_stranger(serializer, request.data)
            connection.credentials = self._validate(hello["handshake"])
            if not admitted:
                if connection.credentials is None:
                    raise self._refusal_when_full()
                self._connections.add(connection)
            meta = self._dispatcher.metadata(hello["object"])
            greeting = "hello"
            if guard := self._dispatcher.guard:
                if guard.identifies or _annotations.GREETING_REQUEST in request.annotations:
                    greeting = GREETING
                token = bytes(request.annotations.get(_annotations.SERVER_TOKEN, b""))
                connection.identity = guard.authenticate(connection, hello["object"], token)
            payload = serializer.dumps({"handshake": greeting, "meta": meta})
        except Exception as error:  # noqa: BLE001 - the client gets the reason
            if request.serializer_id not in serializers.serializers_by_id:
                request.serializer_id = serializers.MarshalSerializer.serializer_id
            connection.send(reply_to(request, serializer_of(request).dumps(str(error)), kind=protocol.MSG_CONNECTFAIL))
            return False
        annotations = {_annotations.CONTRACTS: self._contracts, _annotations.NO_SESSION: b""}
        if _annotations.PACKED in request.annotations:
            annotations[_annotations.PACKED] = b""
            connection.packs = True
        elif connection.credentials is not None and isinstance(hello["handshake"], dict):
            connection.packs = "packed" in hello["handshake"]  # the leader, in primary mode
        if CAN_HOLD and getattr(connection.credentials, "takes_held_replies", False):
            annotations[_annotations.SERVICE_TIME] = b""
            connection.held = HeldReplies(connection.sock)
        connection.is_ours = _annotations.ABILITIES in request.annotations
        # The clients of this project never read on after they have lost a connection, but one behind a router may.
        connection.may_resume = not connection.is_ours or _annotations.FORWARDED in request.annotations
        if connection.is_ours:
            abilities = (request.annotations[_annotations.ABILITIES] or b"\0")[0]
            if abilities & _annotations.MULTIPLEXED and self._host is not None:
                annotations[_annotations.ABILITIES] = bytes([_annotations.MULTIPLEXED])
                connection.is_multiplexed = True
                connection.is_for_extra_calls = bool(abilities & _annotations.FOR_EXTRA_CALLS)
            if abilities & _annotations.TAKES_DRAIN_NOTICES or connection.is_multiplexed:
                connection.allow_drain_notices(request.serializer_id)
            annotations[_annotations.CALL_ID] = b""
            if self._threadless:
                annotations[_annotations.THREADLESS] = self._threadless
            if self._deadlines:
                annotations[_annotations.DEADLINE] = b""
            if self._dispatcher.has_limit:
                annotations[_annotations.PUSHBACK] = b""
            if self._dispatcher.cancels_abandoned:
                annotations[_annotations.CANCEL] = b""
        connection.send(reply_to(request, payload, annotations, kind=protocol.MSG_CONNECTOK))
        return True

    def _answer_all(self, connection: Connection) -> None:
        fast_path = None
        if is_possible(self._dispatcher, connection, self._max_request_bytes):
            fast_path = FastPath(self._dispatcher, connection)
        if connection.is_multiplexed:
            self._multiplex(connection, fast_path)
            return
        while self._answer(connection):
            if connection.iterators and len(self._iterators) > CROWD:
                connection.await_request_in_turn()
            if fast_path:
                fast_path.answer_while_eligible()

    def _multiplex(self, connection: Connection, fast_path: FastPath | None) -> None:
        assert self._host is not None
        multiplexer = Multiplexer(connection, self._host, fast_path)
        with self._admitting:
            self._connections.add(multiplexer)
            self._connections.discard(connection)
        try:
            multiplexer.serve()
        finally:
            self._connections.discard(multiplexer)

    def _answer(self, connection: Connection) -> bool:
        """Serve the next request, and report whether the connection stays open."""
        request = connection.read_header(protocol.MSG_INVOKE, protocol.MSG_PING)
        if request.type == protocol.MSG_PING:
            self._answer_ping(connection, request)
            return True
        oneway = request.flags & protocol.FLAGS_ONEWAY
        if oneway and self._activity.is_draining:
            self._send_steady_caller_away(connection)
        connection.idle_since = None
        self._activity.begin()
        try:
            # The caller's rights limit the body's size, and the cluster may be closed while a slow body arrives.
            was_identified = self._is_identified(connection)
            objection = self._read_request(connection, request)
            if not (was_identified and self._is_identified(connection)):
                reason = errors.ConnectionClosedError("the cluster now restricts calls: connect again")
                self._refuse(connection, request, reason)
                return False
            if objection is not None:
                self._refuse(connection, request, objection)
            elif oneway:
                self._dispatcher.dispatch(connection, request)
            elif self._activity.is_draining and not connection.iterators:
                reason = errors.ConnectionClosedError(str(ShuttingDown()))
                self._refuse(connection, request, reason)
                return False
            else:
                connection.owes_reply = True
                connection.send_reply(self._dispatcher.dispatch(connection, request))
        finally:
            connection.idle_since = self._activity.end()
        return True

    def _is_identified(self, connection: Connection) -> bool:
        """Report whether the guard knows enough about the client. Otherwise that must connect again."""
        guard = self._dispatcher.guard
        return guard is None or not guard.needs_verdict(connection.identity) or guard.verify_late(connection)

    def _read_request(self, connection: Connection, request: Message) -> Exception | None:
        """Read the body of a request. If it exceeds the limits of its sender, return the error to refuse it with."""
        limit = self._max_request_bytes if connection.credentials is None else None
        denial = None
        may_be_large = request.size > _MAX_STRANGER_BYTES or request.flags & protocol.FLAGS_COMPRESSED
        if may_be_large and (denial := self._dispatcher.refusal_for_stranger(connection)):
            limit = min(limit or _MAX_STRANGER_BYTES, _MAX_STRANGER_BYTES)

        try:
            connection.read_body(request, limit)
            if may_be_large:
                _check_tokens(request)
        except errors.MessageTooLargeError as error:
            return denial or error.with_traceback(None)  # The traceback would keep the request in a cycle.
        return None

    def _answer_ping(self, connection: Connection, request: Message) -> None:
        connection.read_body(request, MAX_HANDSHAKE_BYTES)
        annotations = {}
        objects = request.annotations.get(_annotations.HEALTH_CHECK)
        if objects is None:
            # A client pings before it calls, so a drain should wait for it. It need not wait for a health check.
            self._activity.begin()
            connection.idle_since = self._activity.end()
        elif self._confirms_health(bytes(objects)):
            annotations[_annotations.HEALTH_CHECK] = b""
            if _annotations.SAME_TLS in request.annotations and is_unchanged(self._tls, connection.sock):
                annotations[_annotations.SAME_TLS] = self._id
        connection.send(reply_to(request, b"pong", annotations, kind=protocol.MSG_PING))

    def _confirms_health(self, objects: bytes) -> bool:
        """Report whether a health check may keep its connection, since a new one would tell it nothing more."""
        is_accepting = not self._activity.is_draining and not self._accept_fails
        has_room = self._count_free_connections() >= _HEALTH_CHECK_ROOM
        has_objects = all(map(self._dispatcher.serves, objects.decode(errors="replace").splitlines()))
        return is_accepting and has_room and has_objects

    def _send_steady_caller_away(self, connection: Connection) -> None:
        """Half-close a connection that keeps sending new one-way calls, or the drain would last until its timeout.

        Routers and the clients of this project notice that before their next call. What they have sent is still read.
        """
        if connection.idle_since is not None:
            connection.drain_pauses += time.monotonic() - max(connection.idle_since, self._draining_since)
        needs_replies = connection.credentials is not None or bool(connection.iterators)
        if connection.drain_pauses > _GRACE and not needs_replies:
            connection.hang_up(socket.SHUT_WR)

    def _refuse(self, connection: Connection, request: Any, reason: Exception) -> None:
        STATS.count_call(self._dispatcher.name, UNKNOWN, NOT_EXECUTED, 0.0, request.size, 0)
        if request.flags & protocol.FLAGS_ONEWAY:
            log.warning("dropped a one-way call from %s: %s", connection.peer, reason)
        else:
            connection.send(refusal(request, reason))


def _check_tokens(request: Message) -> None:
    if request.serializer_id == _values.SERPENT and not is_packed_call(request.data):
        _serpent_cost.check_request(request.data)


def _usable_files() -> int:
    """Return how many files the process may have open before it runs short, or 0 if descriptors do not show that."""
    if sys.platform == "win32":
        return 0
    return max_open_files() - _SPARE_FILES
