"""Lets SIGTERM end the processes that a server or a job forks, which is how multiprocessing stops its workers.

A child inherits its parent's handler, so it would survive the signal. It also inherits the wakeup fd of an event loop,
through which its own signal would stop the parent.
"""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading

# The hook of this module must run after that of _process, in which pc.serve removes its own handler.
from . import _process  # noqa: F401

_guards: dict[object, bool] = {}  # Maps each owner to whether a child keeps the program's handler.


class _Fork(threading.local):
    """The fork that this thread is making. Any thread may fork, and becomes the main thread of the child."""

    is_guarded = False
    keeps_handler = False
    was_blocked = False


_fork = _Fork()


def guard_forks(owner: object, *, keep_handler: bool) -> None:
    """Give forked children the default action for SIGTERM and no wakeup fd, until ``unguard_forks``.

    With ``keep_handler``, they keep a handler that the program has set with ``signal.signal``.
    """
    _guards[owner] = keep_handler


def unguard_forks(owner: object) -> None:
    _guards.pop(owner, None)


def _before() -> None:
    """Block SIGTERM, because Python discards the signals that a child catches before the fork has returned."""
    guards = _guards.copy()
    if sys.platform == "win32" or not guards:
        return
    _fork.keeps_handler = all(guards.values())
    _fork.was_blocked = signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, [])
    _fork.is_guarded = True  # Set this first, since the next call may raise the exception of a signal handler.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])


def _unblock() -> None:
    is_guarded, _fork.is_guarded = _fork.is_guarded, False
    if sys.platform != "win32" and is_guarded and not _fork.was_blocked:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


def _in_child() -> None:
    _guards.clear()  # the servers and the jobs are the parent's
    try:
        if _fork.is_guarded:
            signal.set_wakeup_fd(-1)
            if not _fork.keeps_handler or _is_handler_useless():
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
    finally:
        _unblock()


def _is_handler_useless() -> bool:
    """Report whether the inherited handler could not end this child."""
    handler = signal.getsignal(signal.SIGTERM)
    if not callable(handler):
        return False
    # The handler of an event loop does nothing but wake the parent's loop.
    is_asyncios = getattr(handler, "__module__", None) == "asyncio.unix_events"
    is_uvloops = isinstance(getattr(handler, "__self__", None), asyncio.AbstractEventLoop)
    # A signal that has come already would run the handler within this hook, where Python ignores a SystemExit.
    is_pending = sys.platform != "win32" and signal.SIGTERM in signal.sigpending()
    return is_asyncios or is_uvloops or is_pending


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before, after_in_parent=_unblock, after_in_child=_in_child)
