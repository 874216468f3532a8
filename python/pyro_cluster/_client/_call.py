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
from .._codec._large import Pieces
from .._codec._packed import Kinds
from .._codec._received import outgoing
from .._codec._typing import Typing
from .._contract import Contract
from .._errors import NotExecuted, OutcomeUnknown
from ._attempt import Attempt
from ._connection import Holder
from ._keys import Key
from ._member import PROBE_AFTER, Member
from ._options import NO_OPTIONS, Options
from ._outcome import Pushback
from ._session import Session

GET_ATTRIBUTE = "__getattr__"
SET_ATTRIBUTE = "__setattr__"
DESCRIBE = "<describe>"
"""Sends no request, and returns the metadata of an object that has the member named by the argument."""

TIMEOUT = "timeout"  # the code of a call whose time has run out

OUTER_DEADLINE = contextvars.ContextVar[Callable[[], float] | None]("pyro_cluster.outer_deadline", default=None)
"""Set in a served call that passes its deadline on to the calls that it makes through proxies."""

BLOCKS_OTHER_CALLS = contextvars.ContextVar[bool | None]("pyro_cluster.blocks_other_calls", default=None)
"""Whether the served call is at a server that is replicated or has ``max_concurrency``. None outside a served call."""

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
    """The name of the method or property that the request refers to."""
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
    """The timeout of one attempt, in seconds, on top of ``wait``. None means as long as the member passes probes."""
    queued = True
    """Whether the call counts against the limit of calls in flight."""

    options = NO_OPTIONS
    key_hash: int | None = None
    """The hash of the key that chooses the member, if there is one."""
    check_every = PROBE_AFTER
    """Seconds between two checks of the member of an open attempt."""
    first_wait = PROBE_AFTER
    """Seconds for which the fast path waits for the reply."""

    may_multiplex = False
    """Whether the call's slot allows a lane. By default only an extra slot does, and with ``multiplex=True`` any."""
    has_bulky_reply = False
    """Whether the reply is large, or is an iterator, which takes a thread of the server."""
    needs_plain = False
    """Whether the request must not share a multiplexed connection, because it is large or one-way."""
    has_dumped_arguments = False
    """Whether type hints have made the arguments plain data, or have packed them."""
    kinds: Kinds | None = None
    """The types within the arguments, if hints have found that these can travel as they are."""
    typed = Typing.OFF
    """Unless it is OFF, the result is wanted as plain data, to be converted by type hints."""
    may_pack = True
    encoded: tuple[object, str, bytes | Pieces, Mapping[str, bytes]] | None = None
    """The latest request, cached for retries: the kind of codec, the object id, the payload and its annotations."""

    started = 0.0
    deadline = math.inf
    outer_deadline = math.inf
    """The deadline inherited from the served call that makes this call. It is set only if it shortens ``deadline``."""
    may_be_cycle = False
    """Whether a served method calls another object, which may in turn be waiting for that method."""
    key: Key | None = None
    id = b""
    """The call id, which is set if the call may run twice. With an idempotency key, the servers derive the id."""

    has_raised = has_returned = False
    """Whether the method has raised, or has returned a result that cannot be read. Only a failure sets them."""
    lost_attempts = 0
    """How many attempts have ended without showing whether the method ran."""
    raised: BaseException | None = None
    """The latest exception of the method after which the call has gone on."""
    raised_annotations: Mapping[str, bytes] = _EMPTY
    """The response annotations that came with it."""
    _lost_before_raised = 0
    rounds = 0
    """How often all members have failed."""
    errors: Mapping[str, BaseException] = _EMPTY
    """The last error of each member, by location."""
    waits: Mapping[Member, Pushback] = _EMPTY
    """The members that have pushed back, with their estimated queueing times."""
    queues_at: Member | None = None
    """The member of ``waits`` at which the call has chosen to queue."""

    def __init__(
        self,
        method: Method,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        timeout: float,
        session: Session | None = None,
        max_crashes: float = math.inf,
        holder: Holder | None = None,
    ) -> None:
        self.method = method
        self.args = args
        self.kwargs = kwargs
        self.timeout = timeout
        self.session = session
        self.max_crashes = max_crashes
        self.holder = holder  # None in a call of the nodes' services
        self.attempts: list[Attempt] = []  # the attempts that wait for a reply
        # Read the thread-local dict once, since each attribute access would look it up again.
        context = current_context.__dict__
        self.correlation_id = context["correlation_id"]
        annotations = context["annotations"]
        self.annotations = end_to_end(outgoing(annotations, context["client"])) if annotations else {}

    def apply(self, options: Options) -> None:
        self.options = options
        self.key_hash = options.key_hash
        self.check_every = min(PROBE_AFTER, options.silence_timeout / 3)
        self.first_wait = min(self.check_every, options.hedge_after)

    def may_move_from(self, attempt: Attempt) -> bool:
        """Report whether ``retry_on`` and ``hedge_after`` apply. They need other members that can do the same."""
        connection = attempt.connection
        is_tied = self.key_hash is not None or connection.pinned
        return not (is_tied or attempt.is_at_node or connection.metadata.has_shared_state)

    def add_attempt(self, attempt: Attempt, may_be_hedged: bool) -> None:
        hedge_after = self.options.hedge_after
        if hedge_after < math.inf and may_be_hedged and not self.attempts and self.may_move_from(attempt):
            attempt.late_at = attempt.sent + hedge_after
        self.attempts.append(attempt)

    def note_raised(self, error: BaseException) -> None:
        self.raised, self._lost_before_raised = error, self.lost_attempts

    def take_raised(self) -> BaseException | None:
        """Return the method's exception for a call that ends, unless a later attempt has left the outcome unknown."""
        raised = self.raised
        if raised is None or self.attempts or self.lost_attempts > self._lost_before_raised:
            return None
        self.raised, self.errors = None, _EMPTY  # The exception's traceback will lead back to the call.
        self.has_raised = True
        current_context.response_annotations = dict(self.raised_annotations)
        return raised

    @property
    def name(self) -> str:
        return self.method.name

    @property
    def wants_lane(self) -> bool:
        return self.may_multiplex and not self.needs_plain

    @property
    def maybe_ran(self) -> bool:
        """Whether an attempt is lost or still open. Nothing else decides between NotExecuted and OutcomeUnknown."""
        return bool(self.lost_attempts or self.attempts)

    @property
    def timeout_factor(self) -> int:
        """The multiplier for the timeouts of attempts. It doubles after each round in which all members have failed."""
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
        """Reset the call, so that it is sent again in serpent.

        It needs a new idempotency key, because the nodes would answer the old key with the member's cached refusal.
        """
        self.close_attempts()
        self.lost_attempts += len(self.attempts)
        self.attempts.clear()
        if self.key is not None:
            self.key.finish()
        self.key = None
        self.may_pack = False
        self.encoded = None
        self.annotations.pop(_annotations.IDEMPOTENCY_KEY, None)

    def failure(self, target: str, reason: str, code: str | None = None) -> BaseException:
        """Return the exception for a call that ends without a result."""
        if self.raised is not None and (raised := self.take_raised()) is not None:
            return raised
        details = "".join(f"; {location}: {str(error) or repr(error)}" for location, error in self.errors.items())
        if self.may_be_cycle and code in (TIMEOUT, Code.OVERLOADED):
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

    def timed_out(self, target: str) -> BaseException:
        allowed = self.deadline - self.started
        if self.deadline == self.outer_deadline:
            limit = "the outer call's remaining time"
        elif math.isclose(allowed, self.timeout, abs_tol=1e-6):
            limit = "its timeout"
        else:
            limit = "the server's time limit"
        return self.failure(target, f"no reply within {limit} of {allowed:.3g} s", TIMEOUT)
