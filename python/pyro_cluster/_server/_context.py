"""What a method can learn about the call that it serves."""

from __future__ import annotations

import asyncio
import contextvars
import math
import os
import time
from collections.abc import Callable, Coroutine, Generator
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from Pyro5.callcontext import current_context

from .._codec._notes import Notes
from .._services._publish import CHECK_PUBLISH
from ._outbox import CallEvents
from ._stats import UNKNOWN

if TYPE_CHECKING:
    from ._encoder import Encoder


class Identity(NamedTuple):
    """A caller, and the credentials that it has proved."""

    name: str | None
    local: bool = False
    token: bool = False
    certificate: bool = False
    is_node: bool = False  # A node calls on its own behalf, and has checked the permission of whoever asked for that.
    unchecked: Literal["secret", "voucher"] | None = None  # the kind of a token that nobody has verified


class CallInfo:
    """What a served method can learn about its call.

    You get one from `current_call`, and do not construct it yourself.

    Attributes:
        caller: The authenticated user, or None if there is none. With `acl=False`, it is the name in the certificate of
            the client or the router.
    """

    # With __weakref__, a library can keep data for as long as one attempt of a call runs.
    __slots__ = (
        "__weakref__",
        "_began",
        "_deadline",
        "_encoder",
        "_events",
        "_has_ended",
        "_id",
        "_identity",
        "_is_stream",
        "_may_push_back",
        "_member",
        "_notes",
        "_permitted",
        "_reads",
        "_suffix",
        "caller",
    )

    caller: str | None

    def __init__(self, identity: Identity, began: float, deadline: float, id: bytes, suffix: str = "") -> None:
        """Internal: use `current_call` to get a `CallInfo`."""
        self.caller, self._identity = identity.name, identity
        self._began, self._deadline, self._id, self._suffix = began, deadline, id, suffix
        self._member: str | None = UNKNOWN  # the method name in the statistics; None if the call is not counted
        self._permitted = self._reads = self._may_push_back = self._has_ended = False
        self._is_stream = False  # whether its result is an iterator that the client can read
        self._encoder: Encoder | None = None  # None if the call gets no reply
        self._events: CallEvents | None = None  # set when a replicated object runs the call
        self._notes: Notes | None = None  # metadata that the request carries beside its plain arguments

    def __repr__(self) -> str:
        return f"CallInfo(id={self.id!r}, caller={self.caller!r}, time_left={self.time_left!r})"

    @property
    def id(self) -> str:
        """The call id, which is the same in every attempt of this call, and unique otherwise.

        Use it as the key by which a database or another service deduplicates the effects of the call. A call that the
        client's program repeats has a new id, and so has each attempt of a stock client that calls the server directly.
        """
        return self._id.hex() + self._suffix

    @property
    def time_left(self) -> float | None:
        """Seconds that the caller still waits, or None if the server does not know the deadline.

        It is 0 once the deadline has passed. It is None for direct stock calls, one-way calls and replicated objects,
        and in the body of a generator.
        """
        return None if self._deadline == math.inf else max(self._deadline - time.monotonic(), 0.0)

    def publish(
        self, topic: str, data: object, *, id: str = "", key: str = "", type: object = None, delay: float | None = None
    ) -> None:
        """Publish an event to a durable topic if, and only if, this call of a replicated object commits.

        The event commits with the state. It reaches the topic exactly once, in the order of the commits.
        `docs/guide/state.md#publish-events` is the guide.

        Args:
            topic: The name of a durable topic, which must exist already.
            data: The message. It is encoded at once, so later changes have no effect. Encoded, it may have 1 MiB.
            id: A unique id of at most 255 bytes. The topic ignores an event whose id it has seen. By default the event
                has none of your own.
            key: A text of at most 255 bytes that says what the event is about. By default the event has none.
            type: A type hint that `data` must match. By default the data must be plain.
            delay: Seconds from the commit of the call until consumer groups get the event. By default there is none.

        Raises:
            ValueError: The topic is missing or not durable, the event, its id or its key is too large, `delay` is
                negative or exceeds the topic's retention, or too many jobs wait in the topic.
            PermissionError: The ACL does not let this server publish to the topic.
            TypeError: The call is read-only, `topic`, `id` or `key` is not a string, or `data` does not match `type`.
            SerializeError: The data cannot be encoded in a form that subscribers can read.
            BufferError: The events of this call, and those that still wait for their topics, exceed 30 to 40 MiB.
            RuntimeError: The object is not replicated, the call has ended, or the nodes are too old or do not answer.

        Example:
            ```python
            def order(self, item: str) -> int:
                self.count += 1
                pc.current_call().publish("orders", {"number": self.count, "item": item})
                return self.count
            ```
        """
        if self._events is None:
            raise RuntimeError(
                "current_call().publish commits an event with the state, so it works only in a method of an object "
                "that is served with replicated=True: elsewhere use cluster.publish"
            )
        self._events.publish(topic, data, id, key, type, delay)


CURRENT = contextvars.ContextVar[CallInfo]("pyro_cluster.call")
_PYRO_VALUES = contextvars.ContextVar[dict[str, Any]]("pyro_cluster.pyro_context")
_forked_from: set[CallInfo] = set()  # calls that run in an ancestor of this process


def current_call() -> CallInfo:
    """Describe the call that this thread or task serves.

    A task that the call has started, and an iterator that it has returned, keep their call. A thread that the call has
    started does not, since it may belong to a pool that works for later calls. Pass such a thread the values that it
    needs.

    The calls that the method makes do not carry the annotations that it has received, which may be credentials. To pass
    one on, set it again, as in `current_context.annotations["AUTH"] = bytes(current_context.annotations["AUTH"])`.

    Returns:
        The call, with its id, its caller and its remaining time.

    Raises:
        RuntimeError: The code does not run in a method that was called through a server, or it runs in a forked
            process, or in a thread whose call has ended.

    Example:
        ```python
        class Shop:
            @pc.idempotent
            def order(self, item: str) -> None:
                call = pc.current_call()
                log.info("%s orders %s", call.caller, item)
                self.stock.reserve(item, key=call.id)
        ```
    """
    call = CURRENT.get(None)
    if call is None or call in _forked_from:
        raise RuntimeError("current_call() works only in a method that is called through a server")
    if call._has_ended and not _is_in_task():
        raise RuntimeError("the call that has started this thread has ended: pass it what it needs of current_call()")
    return call


def is_serving(call: CallInfo) -> bool:
    """Report whether a call is still in progress, and in this process."""
    return not call._has_ended and call not in _forked_from


def _is_in_task() -> bool:
    try:
        return asyncio.get_running_loop() is not None
    except RuntimeError:
        return False


def _forget_call() -> None:
    """Keep a process that a method has forked, such as the worker of a pool, from acting as that method's caller."""
    if (call := CURRENT.get(None)) is not None:
        _forked_from.add(call)
        CHECK_PUBLISH.set(None)
        type(current_context).__init__(current_context)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_call)


async def with_pyro_context(coroutine: Coroutine[Any, Any, Any], values: dict[str, Any]) -> Any:
    """Await the coroutine with ``values`` as Pyro's context."""
    _PYRO_VALUES.set(values)
    return await _InPyroContext(coroutine, values)


def task_factory(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> asyncio.Task[Any]:
    """Create a task that shares Pyro's context with the call that starts it."""
    if (values := _PYRO_VALUES.get(None)) is not None and asyncio.iscoroutine(coroutine):
        coroutine = _InPyroContext(coroutine, values)
    return asyncio.Task(coroutine, loop=loop, **options)


class _InPyroContext(Coroutine[Any, Any, Any], Generator[Any, Any, Any]):
    """Makes ``values`` Pyro's thread-local context during each step of a coroutine."""

    def __init__(self, coroutine: Any, values: dict[str, Any]) -> None:
        self._coroutine, self._values = coroutine, values

    def __getattr__(self, name: str) -> Any:
        return getattr(self._coroutine, name)  # asyncio and anyio inspect the coroutines of tasks

    def __await__(self) -> Generator[Any, Any, Any]:
        return self

    def send(self, value: Any) -> Any:
        return self._step(self._coroutine.send, value)

    def throw(self, *error: Any) -> Any:
        try:
            return self._step(self._coroutine.throw, *error)
        finally:
            del error  # A cycle through its traceback would keep the locals of the method alive.

    def close(self) -> None:
        self._step(self._coroutine.close)

    def _step(self, resume: Callable[..., Any], *args: Any) -> Any:
        ambient = current_context.to_global()
        current_context.from_global(self._values)
        try:
            return resume(*args)
        finally:
            del args  # This may be an exception, as in throw().
            self._values.update(current_context.to_global())
            current_context.from_global(ambient)
