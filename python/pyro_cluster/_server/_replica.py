"""A server's copy of a replicated object, which only the current leader of the cluster may call."""

from __future__ import annotations

import contextlib
import itertools
import logging
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import Pyro5.errors
import Pyro5.serializers
import serpent
from Pyro5.callcontext import current_context

from .._codec import _annotations
from .._state._replica_state import MAX_TABLE_BYTES, ReplicaState
from .._state._storing._allowlist import Allowed
from .._state._storing._table import Table
from .._state._storing._table_store import HEADER, PIECE_BYTES
from ._connection import Connection
from ._context import CURRENT
from ._expose import Operation, Surround
from ._outbox import CallEvents, Offer, Outbox
from ._runner import Runner

log = logging.getLogger("pyro_cluster.serve")

ID_BYTES = 8
_LOG_AGAIN_AFTER = 60.0  # seconds between two logs of one error, since the leader tries again and again
_MAX_WHOLE_TABLES = 1 << 20  # the nodes take a state of this size at any --max-message-size

# A table in a result arrives as a dict.
Pyro5.serializers.SerializerBase.register_class_to_dict(Table, lambda table: dict(table._scan(table, keep=False)))


class _Leader(NamedTuple):
    token: str
    term: int


class _Credentials(NamedTuple):
    leader: _Leader
    serial: int  # Connections are numbered in the order of their handshakes.
    offer: Offer | None  # None if the leader takes no events
    commits_reads: bool  # whether the leader commits a batch of reads if set_state asks for that
    takes_held_replies: bool


class Replica:
    """Runs one call at a time, and saves and loads the object for the nodes.

    The nodes reach ``state`` and ``outbox`` through ``get_state`` and ``set_state``. A ``LocalLeader`` uses them
    directly, between calls.
    """

    may_publish: Callable[[str, str, float], int]
    """Asks the nodes for permission before the first event for a topic. The server sets it before it joins."""

    def __init__(
        self,
        name: str,
        initial: object,
        runner: Runner,
        atomic: Mapping[str, bool],
        allow: Iterable[Allowed] = (),
        max_table_bytes: int = MAX_TABLE_BYTES,
        state_version: int = 0,
        tolerate: Iterable[type] = (),
        converted: str | None = None,
    ) -> None:
        self._name = name
        self._runner, self._atomic = runner, atomic
        self._call_lock = threading.Lock()  # guards the next six
        self.state = ReplicaState(name, initial, allow, max_table_bytes, state_version, tolerate, converted)
        self._last_resync = 0  # the serial of the connection that last called set_state
        self.outbox = Outbox(name, lambda token, topic, delay: self.may_publish(token, topic, delay))
        self._reported_notes: list[str] = []
        self._has_joined_state = False  # it has run a call, or has loaded the object's state
        self._was_offered_state = False
        self._logged_error, self._logged_at = "", 0.0
        self._leader_lock = threading.Lock()  # a lock of its own, so that a slow call delays no handshake
        self._serials = itertools.count()
        self._leader = _Leader(self.new_token(), 0)

    def new_token(self) -> str:
        """Return a new token to join with. The previous token admits no more connections.

        The leader's connection stays valid until the new token is used, so that a call which has cost the server
        its lease can still be committed.
        """
        with self._leader_lock:
            self._token = secrets.token_urlsafe(32)
            return self._token

    def admit(self, handshake: Any) -> _Credentials | None:
        """Check the handshake of a connection. Without a token it may connect, as health checks do, but not call."""
        if not isinstance(handshake, dict) or "token" not in handshake:
            return None
        token, term = handshake["token"], handshake.get("term")
        with self._leader_lock:
            if not secrets.compare_digest(str(token).encode(), self._token.encode()):
                raise Pyro5.errors.SecurityError("wrong token")
            if not isinstance(term, int):
                raise Pyro5.errors.SecurityError(f"the term is {term!r}: want an integer")
            if token == self._leader.token and term < self._leader.term:
                raise Pyro5.errors.SecurityError(f"the leader of term {term} was deposed in term {self._leader.term}")
            self._leader = _Leader(token, term)
            offer = Offer(token, frozenset(handshake["outbox"])) if "outbox" in handshake else None
            commits_reads, takes_held_replies = (
                bool(handshake.get("commits_reads")),
                bool(handshake.get("held_replies")),
            )
            return _Credentials(self._leader, next(self._serials), offer, commits_reads, takes_held_replies)

    def read(self, operation: Operation) -> Any:
        return self._call(lambda obj: self._execute(operation, obj))

    def write(self, operation: Operation, surround: Surround) -> Any:
        return self._call(lambda obj: surround(lambda: self._execute(operation, obj)))

    def _call(self, run: Callable[[Any], Any]) -> Any:
        call = CURRENT.get()
        member = call._member or "a method"
        with self._call_lock:
            self._check_caller()
            self._has_joined_state = True
            offer = current_context.client.credentials.offer
            has_no_commit = call._reads or (offer is not None and member in offer.reads)
            events = call._events = CallEvents(self.outbox, offer, has_no_commit)

            def run_method(obj: object) -> Any:
                try:
                    return run(obj)
                finally:
                    events.close()  # Close before the object is saved, since saving runs application code too.

            try:
                return self.state.call(run_method, has_no_commit, self._atomic.get(member, True), member)
            finally:
                if not self.state.rolled_back:
                    events.keep()

    def _execute(self, operation: Operation, obj: object) -> Any:
        result = self._runner.run(operation, obj)
        if isinstance(result, Iterator):
            raise TypeError(
                "a method of a replicated object cannot return an iterator, which would stay on one server: return a list"
            )
        return result

    def close(self) -> None:
        self.state.close()

    def get_state(self, step: str | None = None, *args: Any, rewrite: bool = False) -> Any:
        """Return the state or a delta, or run a step of chain_member.go or rewrite.go in internal/node/conductor."""
        connection = current_context.client
        with self._locked():
            if rewrite:
                return self.state.rewrite()
            if step == "begin":
                return self.outbox.begin(*args)
            if step == "next":
                return _next_piece(connection.snapshot)
            if step == "dump":
                return self._dump(connection, *args)
            if step == "snapshot":
                mark, connection.snapshot = self.state.snapshot(*args)
                return mark
            if asked := bytes(current_context.annotations.get(_annotations.DELTA, b"")):
                return self._end_batch(asked[:ID_BYTES], asked[ID_BYTES:])
            return self.state.dump()

    def _dump(self, connection: Connection, unless_initial: bool = False) -> bytes | bool | None:
        """Return the state that the object starts with, or None if it has large tables, which then follow in pieces.

        With ``unless_initial``, return False if this server has nothing of an earlier life of the object.
        """
        if not (self._has_joined_state and self.state.is_loaded):
            if unless_initial:
                return False
            if self._was_offered_state:
                raise ValueError(  # the nodes take a TypeError for a getter without arguments
                    "this server has not loaded the object's state, which another one may still have: "
                    "start a server that has it, or restart this one to begin with its initial object"
                )
        state = self.state.dump()
        if len(state) <= _MAX_WHOLE_TABLES or not state.startswith(HEADER):
            return state
        connection.snapshot = (state[start : start + PIECE_BYTES] for start in range(0, len(state), PIECE_BYTES))
        return None

    def _end_batch(self, delta_id: bytes, committed: bytes) -> Any:
        """Return the change of the state, with the events and the notes if the leader takes them."""
        events = self.outbox.take()
        change = self.state.delta(delta_id, committed)
        notes = self.state.notes()
        has_news = bool(events) or notes != self._reported_notes
        if not has_news or current_context.client.credentials.offer is None:
            return change
        self._reported_notes = notes
        return [change, events, notes]

    def set_state(self, state: Any, *args: Any) -> Any:
        """Replace the state. With more arguments, the first one names a step of following the deltas."""
        with self._locked():
            self._last_resync = current_context.client.credentials.serial
            self.outbox.take()  # Discard the events, since their batch is rolled back.
            self._was_offered_state = True
            self.state.leader_commits_reads = current_context.client.credentials.commits_reads
            if not args:
                self._has_joined_state = False  # a load that fails keeps an object which is outdated now
                self.state.load(bytes(serpent.tobytes(state)))
            elif state == "rewind":
                return self.state.rewind(*args)
            else:
                self.state.apply(*args)
            self._has_joined_state |= self.state.is_loaded
            self._reported_notes = self.state.notes()
            return *self.state.sizes(), self._reported_notes, self.state.needs_commit

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        with self._call_lock:
            self._check_caller()
            try:
                yield
            except (TypeError, ValueError) as error:
                now = time.monotonic()
                if str(error) != self._logged_error or now - self._logged_at >= _LOG_AGAIN_AFTER:
                    self._logged_error, self._logged_at = str(error), now
                    log.error("%s: %s", self._name, error)
                raise

    def _check_caller(self) -> None:
        connection = current_context.client
        if connection.credentials is None:
            raise Pyro5.errors.SecurityError(
                f"this server is a member of a replicated object, and only nodes may call it: call {self._name!r} by its name"
            )
        # A connection that the leader has abandoned may still have buffered calls. The leader has rolled them back, so
        # they must not run.
        if connection.credentials.leader != self._leader or connection.credentials.serial < self._last_resync:
            # An exception could be taken for the answer of the method. A lost connection cannot.
            connection.hang_up()
            raise Pyro5.errors.ConnectionClosedError("the caller is no longer the leader")


def _next_piece(frames: Iterator[bytes]) -> bytes:
    piece = b""
    while len(piece) < PIECE_BYTES and (frame := next(frames, None)):
        piece += frame
    return piece
