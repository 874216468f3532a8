"""The application's health check, and how the nodes learn its result."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
import math
import threading
import time
from collections.abc import Callable

import Pyro5.errors

from .._io._runtime import run
from .._signatures import signature_of
from ._guard import Guard
from ._registration import GroupMember, Standing
from ._runner import Runner

log = logging.getLogger("pyro_cluster.serve")

INTERVAL = 1.0
_TIMEOUT = 5.0
_REPORT_TIMEOUT = 3.0
_MAX_REASON = 200  # characters


def check_function(function: Callable[[], object]) -> None:
    try:
        signature_of(function).bind()
    except ValueError:
        pass  # it has no signature
    except TypeError:
        raise TypeError(f"health is {function!r}: want a function without arguments") from None


class Health:
    """Calls the function at intervals, always in the same thread, so that it can keep a database connection."""

    def __init__(self, function: Callable[[], object], runner: Runner) -> None:
        self._function, self._runner = function, runner
        self._result = self._overdue = f"the health check has not returned within {_TIMEOUT:g} s"
        self._due = math.inf  # the deadline of the check in progress
        self._checked, self._closed = threading.Event(), threading.Event()

    def start(self) -> None:
        """Start checking, and wait for the first result or its timeout."""
        threading.Thread(target=self._repeat, name="pyro-cluster health", daemon=True).start()
        self._checked.wait(_TIMEOUT)

    def close(self) -> None:
        self._closed.set()

    @property
    def problem(self) -> str:
        return self._overdue if time.monotonic() > self._due else self._result

    def _repeat(self) -> None:
        while not self._closed.is_set():
            self._due = time.monotonic() + _TIMEOUT
            result = self._check()[:_MAX_REASON]
            self._result = result or (self._overdue if time.monotonic() > self._due else "")
            self._due = math.inf
            self._checked.set()
            self._closed.wait(INTERVAL)

    def _check(self) -> str:
        try:
            result = self._runner.run(_bounded, self._function)
            return "" if result is None or result else f"the health check returned {result!r}"
        except BaseException as error:  # noqa: BLE001 - that is the result
            with contextlib.suppress(Exception):  # A repr that raises must not end the checks.
                return f"the health check raised {error!r}"
            return f"the health check raised {type(error).__name__}"


def _bounded(function: Callable[[], object]) -> object:
    """Cancel an async check that hangs, so that the next can succeed. A thread cannot be cancelled."""
    result = function()
    return asyncio.wait_for(result, _TIMEOUT) if inspect.isawaitable(result) else result


class CheckedMember:
    """The role of a group's member, which is unready while its health check or its guard has a problem."""

    def __init__(self, member: GroupMember, health: Health | None, guard: Guard | None) -> None:
        self._member, self._health, self._guard = member, health, guard
        self._may_be_listed_unready = False

    def join(self, lease: str) -> None:
        problem = self._problem()
        self._may_be_listed_unready |= bool(problem)
        self._member.join(lease, problem)
        if problem is not None:  # Nodes with an older log format list each new member as ready.
            self._report(problem)

    def check(self) -> Standing:
        problem = self._problem()
        if problem is None:
            return self._member.check()
        standing = self._report(problem)
        may_be_member = standing is None or standing.member
        if problem and may_be_member:
            return Standing(True, problem)
        return self._member.check() if standing is None else standing

    def obstacle(self) -> str | None:
        return self._member.obstacle()

    def leave(self, timeout: float) -> None:
        self._member.leave(timeout)

    def _problem(self) -> str | None:
        """Return what to report, which is empty for a ready member. None means that there is nothing to report."""
        if self._guard and self._guard.problem:
            return self._guard.problem[:_MAX_REASON]
        if self._health:
            return self._health.problem
        return "" if self._may_be_listed_unready else None

    def _report(self, problem: str) -> Standing | None:
        """Return what the nodes answer, or None if they do not take the report."""
        member = self._member
        self._may_be_listed_unready = True
        report = member.client.read("report", member.name, member.uri, {"unready": problem}, timeout=_REPORT_TIMEOUT)
        try:
            answer = run(report)
            self._may_be_listed_unready = bool(problem)
            return member.standing_of(answer)
        except Pyro5.errors.PyroError as error:
            log.debug("%s: cannot report the health: %s", member.name, error)
        return None
