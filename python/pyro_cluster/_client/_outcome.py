"""What a reply says about its call."""

from __future__ import annotations

import enum
import operator
import re
from collections.abc import Container

from Pyro5 import errors
from Pyro5.protocol import FLAGS_EXCEPTION, FLAGS_ITEMSTREAMRESULT

from .._codec import _annotations
from .._codec._codes import Code, code_of
from .._errors import NamingError, PyroError, is_unavailable

# By these errors of agents/servant.go, a host says that the agent has not run, and is to be looked up again.
_OF_AGENT_HOST = re.compile(r"the agent \S+ is not here|there is no agent \S+|the host \S+ has no lease now: try again")


class Outcome(enum.Enum):
    RETURNED = "the method has returned the value"
    RAISED = "the method has raised the value"
    ITERATOR = "the method has returned an iterator"

    PUSHED_BACK = "it did not run, since no worker is free; it may queue here if no other member has one"
    BUSY = "it did not run, since the server cannot take it now"
    UNAVAILABLE = "it did not run, since the server cannot serve now"
    DECLINED = "it had no effect, since the method has raised Unavailable"
    REJECTED = "it did not run, and no other member would take it either"

    UNKNOWN = "it may have run"
    GIVEN_UP = "it may have run, and must not be retried: its result is forgotten, or it ends its servers"


# Every call uses these aliases, because a member of an enum is slow to look up.
RETURNED, RAISED = Outcome.RETURNED, Outcome.RAISED


def classify(flags: int, annotations: Container[str], value: object) -> Outcome:
    """Classify a reply, given the result or the exception in it."""
    if flags & FLAGS_ITEMSTREAMRESULT:
        return Outcome.ITERATOR
    if not flags & FLAGS_EXCEPTION:
        return RETURNED
    assert isinstance(value, BaseException)

    if code_of(value) in (Code.KEY_EXPIRED, Code.TOO_MANY_CRASHES):
        return Outcome.GIVEN_UP
    # By Pyro's convention, a CommunicationError is about the server. DEADLINE says that time has run out there.
    is_cut_off = is_unavailable(value) or _annotations.DEADLINE in annotations
    did_not_run = _annotations.NOT_EXECUTED in annotations or _is_unknown_object(value)
    if not did_not_run:
        return Outcome.UNKNOWN if is_cut_off else Outcome.RAISED
    if _annotations.PUSHBACK in annotations:
        return Outcome.PUSHED_BACK
    if code_of(value) == Code.UNAVAILABLE:
        return Outcome.DECLINED
    if is_cut_off:
        return Outcome.UNAVAILABLE
    return Outcome.BUSY if isinstance(value, errors.DaemonError | TimeoutError) else Outcome.REJECTED


def _is_unknown_object(error: BaseException) -> bool:
    """Report whether a stock daemon says that it lacks the object, and not that a call made by the method did."""
    if not isinstance(error, errors.DaemonError) or error.args != ("unknown object",):
        return False
    traceback = "".join(getattr(error, "_pyroTraceback", None) or ())
    return traceback.count('File "') == 1


def without_naming_error(error: BaseException, object_id: str) -> BaseException:
    """Replace a NamingError that a method has raised, since its caller would conclude that the method has not run."""
    if isinstance(error, ExceptionGroup):  # The caller catches its members with except*.
        parts = [without_naming_error(each, object_id) for each in error.exceptions]
        if all(map(operator.is_, parts, error.exceptions)):
            return error
        group = error.derive(parts)
        group.__cause__ = error.__cause__
        return group
    if not isinstance(error, NamingError):
        return error
    is_of_name_server = object_id.startswith("Pyro.")  # or of another service of the nodes
    is_about_own_name = error.args == (f"{object_id} is no replicated object",)  # as a node says of one that ended
    if is_of_name_server or is_about_own_name or _OF_AGENT_HOST.fullmatch(str(error)):
        return error
    replacement = PyroError(f"NamingError in the remote method: {error}")
    replacement.__cause__ = error
    return replacement


def is_denied_call(error: BaseException) -> bool:
    """Report whether the ACL has refused a call."""
    return type(error) is PermissionError and " may not call:" in str(error)


class Failed(Exception):
    """An attempt has failed, and another member may do better."""

    def __init__(self, error: BaseException, *, may_have_run: bool = False, repeatable: bool = True) -> None:
        # The call keeps the error. Its traceback leads back to the call, and that cycle would keep the arguments.
        error.__traceback__ = error.__context__ = None
        self.error, self.may_have_run, self.repeatable = error, may_have_run, repeatable


class Declined(Exception):
    """A live member has answered with an exception, and another member may do better."""

    def __init__(self, error: BaseException, *, has_run: bool) -> None:
        self.error, self.has_run = error, has_run


class Pushback(Exception):
    """The member has no free worker. That is no failure."""

    def __init__(self, annotation: bytes) -> None:
        self.wait = int.from_bytes(annotation[:4], "big") / 1000
        """Seconds that the call would probably queue there."""
        self.step = int.from_bytes(annotation[4:8], "big") / 1000
        """Seconds that each queued call of the same method adds to ``wait``, or 0 if the member does not know."""
        self.runs_same_method = annotation[8:9] == b"\x01"
        """Whether only calls of the same method keep the member busy."""
