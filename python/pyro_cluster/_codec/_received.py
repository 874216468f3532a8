"""Keeps the annotations that a method has received out of the calls that it makes, since they may be credentials.

Pyro has one dict, ``current_context.annotations``, from which a method reads and a proxy sends.
"""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping
from typing import Any, Self

from Pyro5 import protocol
from Pyro5.socketutil import SocketConnection

from ._annotations import END_TO_END


class Received(dict[str, Any]):
    """The annotations of a served call. ``untouched`` has the keys that the program has not set since they arrived."""

    __slots__ = ("untouched",)

    def __init__(self, annotations: Mapping[str, Any], untouched: Iterable[str] | None = None) -> None:
        super().__init__(annotations)
        self.untouched = frozenset(annotations if untouched is None else untouched)

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        self.untouched -= {key}

    def update(self, *args: Any, **kwargs: Any) -> None:
        for key, value in dict(*args, **kwargs).items():
            self[key] = value

    def setdefault(self, key: str, default: Any = None) -> Any:
        if key not in self:
            self[key] = default
        return self[key]

    def copy(self) -> Received:
        return Received(self, self.untouched)

    def __reduce__(self) -> tuple[Any, ...]:
        return Received, (dict(self), self.untouched)

    def __ior__(self, other: Any) -> Self:  # type: ignore[override]
        self.update(other)
        return self

    def __or__(self, other: Any) -> Received:  # type: ignore[override]
        return self.copy().__ior__(other)


def untouched_keys(annotations: object) -> frozenset[str]:
    """Return the keys that were received. A dict that the program has put into the context has none."""
    return annotations.untouched if isinstance(annotations, Received) else frozenset()


def outgoing(annotations: Mapping[str, Any], client: object = None) -> dict[str, Any]:
    """Return what a nested call sends: the annotations that the program has set, and those of a trace.

    ``client`` is the connection of the call that is being served, if there is one.
    """
    received = untouched_keys(annotations)
    if type(client) is SocketConnection:  # A stock daemon leaves views of its request in a plain dict.
        received = frozenset(key for key, value in annotations.items() if isinstance(value, memoryview))
    return {key: value for key, value in annotations.items() if key not in received or key in END_TO_END}


@functools.cache
def withhold_from_stock_proxies() -> None:
    """Apply the rule to Pyro5's own proxies, which have no hook for it. Only messages with a ``Received`` change."""
    initialize = protocol.SendingMessage.__init__

    @functools.wraps(initialize)
    def withholding(message: Any, *args: Any, **kwargs: Any) -> None:
        if isinstance(kwargs.get("annotations"), Received):
            kwargs["annotations"] = outgoing(kwargs["annotations"])
        initialize(message, *args, **kwargs)

    protocol.SendingMessage.__init__ = withholding
