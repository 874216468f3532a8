"""What a method can learn about the call that it serves."""

from __future__ import annotations

import contextvars
import math
import time
import types
from collections.abc import Coroutine, Generator
from dataclasses import dataclass
from typing import Any

from Pyro5.callcontext import current_context


@dataclass(frozen=True, slots=True)
class CallInfo:
    """The result of :func:`current_call`."""

    caller: str | None
    """The common name in the peer's verified certificate. For a routed or replicated call, the peer is a node."""
    _deadline: float

    @property
    def time_left(self) -> float | None:
        """Seconds that the caller still waits, or None if it has not said."""
        return None if self._deadline == math.inf else max(self._deadline - time.monotonic(), 0.0)


CURRENT = contextvars.ContextVar[CallInfo]("pyro_cluster.call")


def current_call() -> CallInfo:
    """Return the call that this thread or task serves. Raises RuntimeError outside a served method."""
    if (call := CURRENT.get(None)) is None:
        raise RuntimeError("current_call() works only in a method that is called through a server")
    return call


@types.coroutine
def with_pyro_context(coroutine: Coroutine[Any, Any, Any], values: dict[str, Any]) -> Generator[Any, Any, Any]:
    """Await the coroutine with ``values`` as Pyro's thread-local context during each of its steps."""
    resume: Any = coroutine.send
    value = None
    while True:
        ambient = current_context.to_global()
        current_context.from_global(values)
        try:
            waits_for = resume(value)
        except StopIteration as end:
            return end.value
        finally:
            values.update(current_context.to_global())
            current_context.from_global(ambient)
        try:
            resume, value = coroutine.send, (yield waits_for)
        except BaseException as error:  # noqa: BLE001 - the coroutine gets it
            resume, value = coroutine.throw, error
