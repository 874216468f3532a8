"""What belongs to one process: connections, idempotency keys, publisher ids, threads and the locks that those hold.

A forked child inherits a copy of all that, and must use none of it. Python's fork hooks tell a child at once that it is
one. uWSGI forks without those hooks, so each operation also calls ``notice_fork`` before it touches such a thing.
"""

from __future__ import annotations

import os
import socket
import threading
import weakref
from collections.abc import Callable
from typing import Any, Protocol


class _Process:
    """Knows the attributes that were made in one process."""

    def __init__(self) -> None:
        self.id = os.getpid()
        self.attributes = weakref.WeakKeyDictionary[object, set[str]]()  # the attribute names, by owner
        self.is_being_left = False
        # Each child has a lock of its own, because a shared one could have been held at the fork.
        self.locks_of_children: dict[int, threading.RLock] = {}

    def leave(self) -> None:
        """Make a child forget what belongs to this process."""
        self.is_being_left = True
        try:
            # The sockets are closed first, so that the finalizers of the dropped values cannot reach them.
            for holder in list(_holders):
                holder.after_fork()
            while self.attributes:
                owner, names = self.attributes.popitem()
                for name in names:
                    vars(owner).pop(name, None)
        finally:
            self.is_being_left = False


class _Holder(Protocol):
    def after_fork(self) -> None: ...


_current = _Process()
_holders = weakref.WeakSet[_Holder]()


class PerProcess[T]:
    """An attribute that each process makes anew, by calling ``make`` with its owner when it first reads it.

    As with ``functools.cached_property``, later reads find the value in the owner, and call nothing. The owner may
    assign another value once it has read one.
    """

    def __init__(self, make: Callable[[Any], T]) -> None:
        self._make = make

    def __set_name__(self, cls: type, name: str) -> None:
        self._name = name

    def __get__(self, owner: object, cls: type | None = None) -> T:
        if owner is None:
            return self  # type: ignore[return-value]  # help() and mocks read the attributes of a class
        notice_fork()
        _current.attributes.setdefault(owner, set()).add(self._name)
        value: T = vars(owner).setdefault(self._name, self._make(owner))  # threads that race get the same value
        return value


def reset_after_fork(holder: _Holder) -> None:
    """Call ``holder.after_fork()`` in each forked child. Use it for resources that a child must close."""
    notice_fork()  # the holder is not the parent's, so an earlier fork must not reset it
    _holders.add(holder)


def process_name() -> str:
    """Return the name under which operators see this process, as a worker or as the holder of a lock."""
    return f"{socket.gethostname()}, pid {os.getpid()}"


def notice_fork() -> None:
    """Drop the state inherited from the parent, once, if this process was forked without Python's fork hooks."""
    parent = _current
    if parent.id == os.getpid():
        return
    with parent.locks_of_children.setdefault(os.getpid(), threading.RLock()):
        # Another thread may have been first, or a finalizer may have interrupted this one.
        if parent is _current and not parent.is_being_left:
            _begin_process()


def _begin_process() -> None:
    global _current
    _current.leave()
    _current = _Process()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_begin_process)
