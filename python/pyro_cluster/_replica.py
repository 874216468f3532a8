"""A server's copy of a replicated object, which only the current leader of the cluster may call."""

from __future__ import annotations

import logging
import secrets
import threading
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import Pyro5.errors
import serpent
from Pyro5.callcontext import current_context

from ._allowlist import Allowed
from ._expose import Operation
from ._runner import Runner
from ._state import StateCodec

log = logging.getLogger("pyro_cluster.serve")


class _Leader(NamedTuple):
    token: str
    term: int


class Replica:
    """Runs one call at a time, and saves and loads the object for the nodes."""

    def __init__(self, name: str, initial: object, runner: Runner, allow: Iterable[Allowed] = ()) -> None:
        self._name = name
        self._runner = runner
        self._codec = StateCodec(initial, allow)
        self._call_lock = threading.Lock()  # guards the object and the codec
        # Even the first member works on a copy, so that it behaves like one that has taken over.
        self._object = self._codec.load(self._codec.dump(initial))
        self._leader_lock = threading.Lock()  # a lock of its own, so that a slow call delays no handshake
        self._leader = _Leader(self.new_token(), 0)

    def new_token(self) -> str:
        """Return the token to join with. The one before admits no more connections.

        The leader's connection stays valid until the new token is used, so that a call which has cost the server
        its lease can still be committed.
        """
        with self._leader_lock:
            self._token = secrets.token_urlsafe(32)
            return self._token

    def admit(self, handshake: Any) -> _Leader | None:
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
            return self._leader

    def run(self, operation: Operation) -> Any:
        with self._call_lock:
            self._check_caller()
            result = self._runner.run(operation, self._object)
        if isinstance(result, Iterator):
            raise TypeError(
                "a method of a replicated object cannot return an iterator, which would stay on one server: return a list"
            )
        return result

    def get_state(self) -> bytes:
        with self._call_lock:
            self._check_caller()
            try:
                return self._codec.dump(self._object)
            except TypeError as error:
                log.error("%s: %s", self._name, error)
                raise

    def set_state(self, state: Any) -> None:
        with self._call_lock:
            self._check_caller()
            try:
                loaded = self._codec.load(bytes(serpent.tobytes(state)))
                self._codec.discard(self._object)
                self._object = loaded
            except ValueError as error:
                log.error("%s: %s", self._name, error)
                raise

    def _check_caller(self) -> None:
        connection = current_context.client
        if connection.credentials is None:
            raise Pyro5.errors.SecurityError(
                f"this server is a member of a replicated object, and only nodes may call it: call {self._name!r} by its name"
            )
        if connection.credentials != self._leader:
            # An exception could be taken for the answer of the method. A lost connection cannot.
            connection.hang_up()
            raise Pyro5.errors.ConnectionClosedError("the caller is no longer the leader")
