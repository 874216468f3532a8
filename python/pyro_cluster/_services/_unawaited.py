"""Finds the calls of an object's async methods that nobody has awaited."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Coroutine
from typing import Any


class _Watched(functools.partial[Coroutine[Any, Any, None]]):
    """Wraps an async method, and keeps its coroutines. It is a partial so that ``inspect`` still sees it as async."""

    calls: list[Coroutine[Any, Any, None]]

    def __call__(self, /, *args: Any, **kwargs: Any) -> Coroutine[Any, Any, None]:
        coroutine = super().__call__(*args, **kwargs)
        self.calls.append(coroutine)
        return coroutine


def watch(target: object, *methods: str) -> None:
    """Watch methods of one object. Its class keeps plain async functions, which mocks and type checkers rely on."""
    for name in methods:
        watched = _Watched(getattr(target, name))
        watched.calls = []
        vars(target)[name] = watched


def end_watch(target: object) -> list[str]:
    """Stop watching, close the calls that have not begun, and return the names of their methods."""
    unawaited = []
    for name, watched in vars(target).copy().items():
        if not isinstance(watched, _Watched):
            continue
        del vars(target)[name]
        for call in watched.calls:
            if inspect.getcoroutinestate(call) == inspect.CORO_CREATED:
                call.close()
                unawaited.append(name)
    return unawaited
