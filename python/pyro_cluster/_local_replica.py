"""A replicated object without nodes, for unit tests, queries and rehearsals."""

import contextlib
import math
import os
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, cast, overload

from Pyro5.errors import PyroError

from ._client._cluster import Cluster
from ._client._core import Client
from ._codec._hints import Hint
from ._interceptor import Interceptor
from ._io._blocking import BlockingRuntime
from ._server._local_server import LocalServer
from ._server._outbox import Event
from ._services._subscribe import BaseEvent
from ._settings._config import Config
from ._state._replica_state import MAX_TABLE_BYTES, ReplicaState
from ._state._state_file import damage_of, is_damaged, read_state, write_state
from ._state._storing._allowlist import Allowed


@dataclass(frozen=True)
class Published[D]:
    """An event that a call has committed. You get it from `LocalReplica.published`.

    Attributes:
        data: The message, as a subscriber would get it.
        id: The id that the method has given the event, or `""`.
        key: The key that the method has given the event, or `""`.
        delay: The seconds after which a worker would get the event, or 0.
    """

    data: D
    id: str
    key: str
    delay: float


class LocalReplica[T]:
    """A replicated object within this process, for which no node runs.

    The real server code converts the arguments, runs the calls, rolls them back, and checks a stored state. What the
    nodes would commit stays in memory. The object is served from the constructor until `close`, or until the end of a
    `with` block. `docs/guide/testing.md` is the guide, and says what only a real cluster checks.

    A method that calls the same replica waits for ever. A method that calls `connect` reaches the real cluster that
    your settings name. All changes and events stay in memory, so this class does not suit millions of calls.

    Args:
        obj: The instance that you would pass to `serve`. Calls run on a copy.
        state: The path of a file that `pyro-cluster replicate state --file` or `save` has written. It is only read.
            It holds pickles, so open only files that you trust. By default the state is that of `obj`.
        allow: As for `serve`.
        state_version: As for `serve`.
        tolerate: As for `serve`.
        max_table_bytes: As for `serve`.
        interceptors: As for `serve`.
        own_packages: As for `serve`.

    Raises:
        ValueError: The class refuses the state, with the message that a server would log. Or the file is a backup,
            is damaged, or has no state of `serve`.
        TypeError: `serve` would refuse `obj` or an argument.
        OSError: The file cannot be read.

    Example:
        ```python
        with LocalReplica(Bank(), "production.state") as replica:
            replica.proxy(caller="ann").transfer("ann", "joe", Decimal(1))
            [event] = replica.published("transfers", Transfer)
            assert replica.snapshot().accounts["joe"].balance > 0
            replica.save("upgraded.state")
        ```
    """

    def __init__(
        self,
        obj: T,
        state: str | os.PathLike[str] | None = None,
        *,
        allow: Iterable[Allowed] = (),
        state_version: int = 0,
        tolerate: Iterable[type] = (),
        max_table_bytes: int = MAX_TABLE_BYTES,
        interceptors: Iterable[Interceptor] = (),
        own_packages: Iterable[str] = (),
    ) -> None:
        if isinstance(obj, str | os.PathLike):
            raise TypeError(f"the object comes first, as in LocalReplica(Bank(), {str(obj)!r})")
        stored = None if state is None else read_state(Path(state))
        self._initial = obj
        self._is_closed = False
        self._state_options: dict[str, Any] = {
            "allow": _reusable(allow),
            "state_version": state_version,
            "tolerate": _reusable(tolerate),
            "max_table_bytes": max_table_bytes,
        }
        self._server = LocalServer(obj, interceptors=interceptors, own_packages=own_packages, **self._state_options)
        self._leader = self._server.leader
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(self._server.serve(stored))
            except ValueError as refusal:
                if state is not None and stored is not None and is_damaged(stored):
                    raise damage_of(Path(state)) from refusal
                raise
            # Calls have no timeout, so that a method can stop at a breakpoint.
            client = Client(Config(nodes=()), BlockingRuntime(), timeout=math.inf)
            self._cluster = stack.enter_context(Cluster(client))
            self._cleanup = stack.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def proxy(self, *, caller: str | None = None) -> T:
        """Make a proxy for the object. Its calls have no timeout, and return when they are committed.

        A one-way call returns before it has run, so wait for its effect before you read `published` or `snapshot`.

        Args:
            caller: The user that `current_call().caller` names in its calls. By default there is none.

        Returns:
            A `Proxy`, which type checkers see as an instance of your class.

        Raises:
            TypeError: `caller` is not a string.
        """
        if not isinstance(caller, str | None):
            raise TypeError(f"caller is {caller!r}: want the name of a user")
        return self._cluster.proxy(self._server.uri, type(self._initial), handshake=self._leader.handshake(caller))

    @overload
    def published[D](self, topic: str, type: Callable[..., D]) -> list[Published[D]]: ...

    @overload
    def published(self, topic: str, type: object = None) -> list[Published[Any]]: ...

    def published(self, topic: str, type: object = None) -> list[Published[Any]]:
        """List the events that calls have committed with `current_call().publish`.

        Args:
            topic: The name of the topic. As in a cluster, its case does not matter.
            type: The class or type hint to which the data is converted, as in `subscribe`. By default the data is
                plain.

        Returns:
            All events of the topic since this replica was made, oldest first, also those with a delay. Each has the
            attributes `data`, `id`, `key` and `delay`.

        Raises:
            SerializeError: The data of an event does not match `type`.
            TypeError: `type` is not supported.
        """
        hint = None if type is None else Hint.of(type, "data")
        with self._leader.lock:
            events = self._leader.events.copy()
        return [_decode(event, hint) for event in events if event[0].lower() == topic.lower()]

    def snapshot(self) -> T:
        """Load a copy of the committed object, as a server would that takes over now.

        Read its attributes directly, such as the entries of its tables. Each call loads the whole state again.

        Returns:
            An instance of your class. Later calls do not change it. Nothing that you do to it is saved. Its tables
            refuse assignments, and give a new copy of a record at each lookup.

        Raises:
            ValueError: The class refuses the state that it has written.
        """
        successor = ReplicaState(self._server.name, self._initial, **self._state_options)
        if self._is_closed:
            successor.close()  # It would otherwise keep the tables of the initial object read-only for ever.
        successor.load(b"".join(self._committed()))
        return cast(T, successor.loaded_object)

    def rewrite(self) -> None:
        """Store all entries of the tables in the form of today's classes, as `pyro-cluster replicate rewrite` does.

        `docs/guide/class-changes.md#rewrite-all-entries` says when that is needed.

        Raises:
            ValueError: The object has no table, an entry cannot be loaded or saved, or the replica is closed.
        """
        if self._is_closed:
            raise ValueError("this replica is closed: rewrite its entries within the with block")
        try:
            self._leader.rewrite()
        except PyroError as error:
            raise ValueError(str(error)) from error

    def save(self, file: str | os.PathLike[str]) -> None:
        """Write the committed state to a new file, which `LocalReplica` and `pyro-cluster replicate load` can open.

        Args:
            file: The path of the file. Only its owner can read it.

        Raises:
            FileExistsError: The file exists, and stays as it is.
            OSError: The file cannot be written.
        """
        write_state(Path(file), self._committed())

    def close(self) -> None:
        """Stop serving. `published`, `snapshot` and `save` still work.

        The end of a `with` block calls this for you.
        """
        self._is_closed = True
        self._cleanup.close()

    def _committed(self) -> list[bytes]:
        with self._leader.lock:
            return self._leader.parts.copy()


def _reusable[T](items: Iterable[T]) -> Iterable[T]:
    """Return what can be iterated again. A mistaken value, such as one string, stays for the server to refuse."""
    return tuple(items) if isinstance(items, Iterator) else items


def _decode(event: Event, hint: Hint | None) -> Published[Any]:
    topic, id, key, encoded, *delay = event
    received = BaseEvent[Any](topic, time=0.0, lost=0, _codec=encoded[0], _message=encoded[1:], _hint=hint)
    return Published(received.data, id, key, delay[0] if delay else 0.0)
