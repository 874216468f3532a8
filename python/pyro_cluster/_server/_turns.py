"""Runs the application's code one piece at a time, as a stock server with ``PYRO_SERVERTYPE=multiplex`` does."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterator
from typing import Any

import Pyro5
from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_BATCH, FLAGS_ONEWAY

from ._runner import frozen


def is_multiplex() -> bool:
    """Report whether stock Pyro5 would run one call at a time here, on which the class may rely."""
    return "multiplex" in (os.environ.get("PYRO_SERVERTYPE"), Pyro5.config.SERVERTYPE)


def has_own_thread() -> bool:
    """Report whether the running call is one-way. Stock Pyro5 runs that beside the others, so that they can stop it."""
    flags = current_context.msg_flags
    return bool(flags & FLAGS_ONEWAY) and not flags & FLAGS_BATCH


class Turns:
    """Lets the steps of streams take turns with the calls. ``max_concurrency=1`` orders only the calls."""

    def __init__(self) -> None:
        self._lock = threading.Lock()

    def take(self, run: Callable[..., Any], *args: Any) -> Any:
        with self._lock:
            result = frozen(run(*args))
        return _Steps(self, result) if isinstance(result, Iterator) else result


class _Steps(Iterator[Any]):
    def __init__(self, turns: Turns, items: Iterator[Any]) -> None:
        self._turns, self._items = turns, items

    def __next__(self) -> Any:
        return self._turns.take(next, self._items)
