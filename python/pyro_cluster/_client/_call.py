"""One call, and what is known of it after its attempts so far."""

from __future__ import annotations

import contextvars
import math
import types
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from Pyro5.callcontext import current_context

from .._codec import _annotations
from .._codec._codes import Code, code_of
from .._contract import Contract
from .._errors import NotExecuted, OutcomeUnknown
from ._attempt import Attempt
from ._keys import Key
from ._member import Member
from ._outcome import Pushback
from ._session import Session

GET_ATTRIBUTE = "__getattr__"
SET_ATTRIBUTE = "__setattr__"
DESCRIBE = "<describe>"
"""Sends no request, and returns the metadata of an object that has the member named by the argument."""

TIMEOUT = "timeout"  # the code of a call whose time has run out

OUTER_DEADLINE = contextvars.ContextVar[Callable[[], float] | None]("pyro_cluster.outer_deadline", default=None)
"""Set in a served call that passes its deadline on to the calls that it makes through proxies."""

IN_SERVED_CALL = contextvars.ContextVar("pyro_cluster.in_served_call", default=False)
"""Set in every served call."""

_CYCLE_HINT = "A served method has made this call: look for objects that call each other in a cycle"

_EMPTY: Mapping[Any, Any] = types.MappingProxyType({})


def end_to_end(annotations: Mapping[str, bytes]) -> dict[str, bytes]:
    """Drop the annotations that are about one hop, such as the idempotency key of the call that a server is running."""
    return {key: value for key, value in annotations.items() if _annotations.is_end_to_end(key)}


class Method(NamedTuple):
    """What all calls of one method or property have in common."""

    request: str
    """The method in the message."""
    name: str
    """The member of the object that it is about."""
    declared: Contract
    """The contract that the caller has assumed."""

    @classmethod
    def of(cls, request: str, args: tuple[Any, ...], declared: Contract) -> Method:
        return cls(request, args[0] if request in (GET_ATTRIBUTE, SET_ATTRIBUTE, DESCRIBE) else request, declared)


class Call:
    """A call. It captures the caller's context when it is made, because asyncio tasks share that of their thread.

    Most calls keep the values of the class attributes, and need not spend time on setting them.
    """

    wait = 0.0
    """Seconds for which the server holds a long poll."""
    attempt_timeout: float | None = None
    """Seconds that one member gets on top of that. None means as long as the member passes its probes."""
    queued = True
    """Whether the call counts against the limit of calls in flight."""

    typed = False
    """Whether the result is wanted as plain data, to be converted by type hints."""
    may_pack = True
    encoded: tuple[object, str, bytes, Mapping[str, bytes]] | None = None
    """The kind of codec and the object id of the latest request, with its payload and the annotations of that."""

    started = 0.0
    deadline = math.inf
    outer_deadline = math.inf
    """That of the served call which makes this one, if it is earlier than this one's own."""
    is_nested = False
    """Whether a served method calls another object, which may in turn be waiting for that method."""
    key: Key | None = None
    id = b""
    """Set if the call may run twice. The servers derive that of a call with a key."""

    has_raised = has_returned = False
    """Whether the method has raised, or has returned a result that cannot be read. Only a failure sets them."""
    maybe_ran = False
    rounds = 0
    """How often all members have failed."""
    errors: Mapping[str, BaseException] = _EMPTY
    """The last one of each member, by location."""
    waits: Mapping[Member, Pushback] = _EMPTY
    """The members that have pushed back, with their forecasts."""
    queues_at: Member | None = None
    """The one of them that it has chosen."""

    def __init__(
        self,
        method: Method,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        timeout: float,
        session: Session | None = None,
    ) -> None:
        self.method = method
        self.args = args
        self.kwargs = kwargs
        self.timeout = timeout
        self.session = session
        self.attempts: list[Attempt] = []  # those that wait for a reply
        context = current_context.__dict__  # this thread's; each access of an attribute would look it up again
        self.correlation_id = context["correlation_id"]
        self.annotations = end_to_end(context["annotations"]) if context["annotations"] else {}

    @property
    def name(self) -> str:
        return self.method.name

    @property
    def timeout_factor(self) -> int:
        """When all members were too slow, each gets twice the time."""
        return 1 << min(self.rounds, 5)

    def nest(self, target: str, outer_deadline: float) -> None:
        """Shorten the deadline to that of the served call which makes this one."""
        if outer_deadline <= self.started:
            raise self.failure(target, "the deadline of the outer call has passed", TIMEOUT)
        if outer_deadline < self.deadline:
            self.deadline = self.outer_deadline = outer_deadline

    def note_error(self, member: Member, error: BaseException) -> None:
        self.errors = {**self.errors, member.location: error}

    def close_attempts(self) -> None:
        for attempt in self.attempts:
            attempt.connection.close()  # its reply must not reach the next call
            attempt.member.calls.discard(self)

    def start_over(self) -> None:
        """Become a new call in serpent. The nodes answer the old idempotency key with the member's refusal."""
        self.close_attempts()
        self.attempts.clear()
        if self.key is not None:
            self.key.finish()
        self.key, self.may_pack, self.encoded = None, False, None
        self.annotations.pop(_annotations.IDEMPOTENCY_KEY, None)

    def failure(self, target: str, reason: str, code: str | None = None) -> Exception:
        """Return the exception for a call that ends without a result."""
        details = "".join(f"; {location}: {str(error) or repr(error)}" for location, error in self.errors.items())
        if self.is_nested and code in (TIMEOUT, Code.OVERLOADED):
            details += f". {_CYCLE_HINT}"
        failure: NotExecuted | OutcomeUnknown
        if self.maybe_ran:
            failure = OutcomeUnknown(f"{target}.{self.name} may have run: {reason}{details}")
        else:
            failure = NotExecuted(f"{target}.{self.name} did not run: {reason}{details}")
        latest = failure.__cause__ = next(reversed([*self.errors.values()]), None)
        failure.object, failure.method, failure.errors = target, self.name, dict(self.errors)
        code = code or (latest and code_of(latest)) or None
        failure.code = getattr(code, "value", code)
        return failure

    def timed_out(self, target: str) -> Exception:
        allowed = self.deadline - self.started
        if self.deadline == self.outer_deadline:
            limit = "the outer call's remaining time"
        elif math.isclose(allowed, self.timeout, abs_tol=1e-6):
            limit = "its timeout"
        else:
            limit = "the server's time limit"
        return self.failure(target, f"no reply within {limit} of {allowed:.3g} s", TIMEOUT)
