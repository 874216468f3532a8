"""Keeps an exception of the application from harming more than its own call.

A frame that an exception has passed must not refer to that exception when it ends. The cycle would keep the local
variables of the failed method alive until the garbage collector runs.
"""

from __future__ import annotations

import operator
import sys
from collections.abc import Callable
from typing import Any

from .._codec import _codes
from .._errors import CommunicationError, NamingError, NoRoom, PyroError, Unavailable, is_nested_refusal


class Raised:
    """Carries an exception to the place that raises it, and then lets go of it.

    A Future would keep the exception, and would return None in place of one whose truth value is false.
    """

    def __init__(self, error: Exception) -> None:
        self._errors = [error]

    def take(self) -> Exception:
        return self._errors.pop()


def contain(function: Callable[[Any], Any], argument: object) -> Any:
    """Call the application's code, and replace the exceptions that would fail more than this call."""
    try:
        return function(argument)
    except BaseException as error:
        raise_replacement(error)
        raise


def raise_replacement(error: BaseException) -> None:
    """Raise what the caller gets in place of an exception. Return if the caller may get the exception itself."""
    replacement = _without_false_outcome(as_exception(error))
    try:
        if replacement is not error:
            raise replacement from error
    finally:
        del replacement


def as_exception(error: BaseException) -> Exception:
    """Replace an exception that would end the connection's thread or the event loop. A killed greenlet does end."""
    if isinstance(error, Exception):
        return error
    if isinstance(error, getattr(sys.modules.get("greenlet"), "GreenletExit", ())):
        raise error
    return RuntimeError(f"the remote method raised {error!r}")


def _without_false_outcome(error: Exception) -> Exception:
    """Replace the error of a nested call, which the caller would take for the outcome of its own call.

    A NamingError or Unavailable is replaced only if it has a remote traceback. Otherwise the method has raised it itself.
    """
    if isinstance(error, ExceptionGroup):  # as from a TaskGroup, whose members the caller catches with except*
        members = [_without_false_outcome(each) for each in error.exceptions]
        is_unchanged = all(map(operator.is_, members, error.exceptions))
        group: Exception = error if is_unchanged else error.derive(members)
        return group
    if isinstance(error, NoRoom):
        return ValueError(*error.args)
    is_from_nested_call = isinstance(error, NamingError | Unavailable) and "_pyroTraceback" in vars(error)
    is_refusal_of_stock_proxy = _codes.UNAVAILABLE in vars(error)
    if is_from_nested_call or is_refusal_of_stock_proxy or isinstance(error, CommunicationError):
        return PyroError(f"{type(error).__name__} in the remote method: {error}")
    return TypeError(*error.args) if is_nested_refusal(error) else error
