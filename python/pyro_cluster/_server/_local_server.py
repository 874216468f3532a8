"""A replica that no node knows, because its own process plays the leader. ``testing.LocalReplica`` is built on it."""

from __future__ import annotations

import contextlib
import functools
import os
import threading
from typing import Any

from Pyro5.protocol import FLAGS_ONEWAY

from .._codec import _annotations
from .._codec._large import Pieces
from .._contract import announce
from ._connection import Connection
from ._context import CallInfo
from ._daemon import Daemon
from ._dispatch import Dispatcher
from ._outbox import Event
from ._replica import ID_BYTES, Replica
from ._serve import Server

_HOST = "127.0.0.1"
_EVENT_ROOM = 30 << 20  # bytes for the events of one call; real nodes grant this much when no events are waiting


class LocalLeader:
    """Keeps in memory what the nodes would commit for a replica. Each call is a batch of its own."""

    def __init__(self, replica: Replica) -> None:
        self.lock = threading.Lock()
        """Makes one step of a call and its commit."""
        self.parts: list[bytes] = []
        """The committed state: a snapshot, and the deltas after it. Joined, they are a snapshot again."""
        self.events: list[Event] = []
        self._replica = replica
        self._token = replica.new_token()
        self._latest_delta = b""
        self._callers: dict[int, str] = {}  # by the serial of the connection
        replica.may_publish = lambda token, topic, delay: _EVENT_ROOM
        replica.state.leader_commits_reads = True

    def handshake(self, caller: str | None) -> dict[str, object]:
        """Return the handshake of a leader, for a connection whose calls all come from one user."""
        return {"token": self._token, "term": 1, "outbox": [], "caller": caller or ""}

    def admit(self, handshake: Any) -> object:
        credentials = self._replica.admit(handshake)
        if credentials is not None:
            self._callers[credentials.serial] = handshake["caller"]
        return credentials

    def name_caller(self, connection: Connection, request: Any) -> None:
        credentials: Any = connection.credentials
        if credentials is not None:
            is_local = b"L"
            request.annotations[_annotations.CALLER] = is_local + self._callers[credentials.serial].encode()

    def load(self, state: bytes) -> None:
        """Give the replica a state as the committed one. Raises ValueError if the replica refuses it."""
        self._replica.state.load(state)
        self.parts = [state]
        if self._replica.state.needs_commit:
            self.commit()

    def commit(self) -> None:
        """Commit the changes and the events of a call."""
        events = self._replica.outbox.take()
        delta_id = os.urandom(ID_BYTES)
        change = self._replica.state.delta(delta_id, self._latest_delta)
        data, is_snapshot = (change, True) if isinstance(change, bytes) else change[:2]
        if is_snapshot:
            self.parts = []
        self.parts.append(data)
        self._latest_delta = delta_id
        self.events += events

    def rewrite(self) -> None:
        """Rewrite all entries of the tables. Other calls may run between two batches."""
        is_done = False
        while not is_done:
            with self.lock:
                is_done = not self._replica.state.rewrite()["left"]
                self.commit()


class _CommittingDispatcher(Dispatcher):
    """Has each call committed before its reply leaves."""

    def __init__(self, leader: LocalLeader, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.fast_methods = set()  # The fast path would bypass dispatch.
        self._leader = leader
        self._may_have_written = False

    def dispatch(self, connection: Connection, request: Any) -> bytes | Pieces:
        self._leader.name_caller(connection, request)
        request.flags &= ~FLAGS_ONEWAY  # Otherwise the call would run in another thread, after its commit.
        with self._leader.lock:
            self._may_have_written = False
            reply = super().dispatch(connection, request)
            if self._may_have_written:
                self._leader.commit()
            return reply

    def execute(self, call: CallInfo, *args: Any, **kwargs: Any) -> Any:
        self._may_have_written |= not call._reads
        return super().execute(call, *args, **kwargs)


class LocalServer(Server):
    """Serves on a loopback port, to those who have a handshake of its leader. It never contacts a node."""

    def __init__(self, obj: object, **options: Any) -> None:
        super().__init__(type(obj).__name__, obj, replicated=True, acl=False, **options)
        assert self._replica is not None
        self.leader = LocalLeader(self._replica)

    def serve(self, state: bytes | None) -> contextlib.ExitStack:
        """Load a state, or else the initial object, and serve until the result is closed."""
        assert self._replica is not None
        with contextlib.ExitStack() as stack:
            stack.callback(self._runner.close)
            stack.callback(self._replica.close)
            self.leader.load(self._replica.state.dump() if state is None else state)
            daemon = Daemon(
                _HOST,
                0,
                dispatcher=self._dispatcher(new=functools.partial(_CommittingDispatcher, self.leader)),
                contracts=announce(type(self._object)),
                validate=self.leader.admit,
                deadlines=False,
            )
            stack.callback(daemon.close)
            daemon.start()
            self.uri = f"PYRO:{self.name}@{_HOST}:{daemon.port}"
            return stack.pop_all()
