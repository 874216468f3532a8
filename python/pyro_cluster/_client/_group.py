"""The path of a call, for the servers of an object and for the nodes alike.

A call takes a slot, and then makes attempts. Each attempt has three steps: get a connection (_connect.py), send the
request (_route.py), and classify the reply (_outcome.py). If it brings no answer, _retries.py decides what follows.
"""

from __future__ import annotations

import time
from collections.abc import Coroutine
from typing import Any, NoReturn

from Pyro5 import errors
from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_EXCEPTION

from .._codec import _annotations
from .._codec._codes import Code
from .._codec._encoding import NotUnpacked
from .._codec._remote_exceptions import with_remote_traceback
from .._errors import as_received
from .._interceptor import Interceptor, Invocation, arguments, intercept
from .._io._ids import fresh_id
from .._io._process import PerProcess, notice_fork
from .._io._runtime import log
from . import _budget
from ._attempt import Attempt, first_ended
from ._call import DESCRIBE, IN_SERVED_CALL, OUTER_DEADLINE, TIMEOUT, Call, end_to_end
from ._connect import from_pool, from_session, join_session
from ._connection import Connection, Metadata
from ._iterator import AsyncRemoteIterator
from ._keys import Keys
from ._member import TRANSPORT_ERRORS, Dialer, Member
from ._outcome import RAISED, RETURNED, Failed, HandedBack, Outcome, classify
from ._policy import Policy
from ._report import Failures
from ._retries import Retries
from ._route import Route, contract_for, is_offered
from ._slots import Slots

CALLS_PER_OWN_SERVER = 64  # by default; a server of this project has no pool of threads that a few clients could fill

_PATIENCE_WITH_STRANGER = 5.0  # seconds


class Group:
    """Interchangeable servers of one object."""

    interceptors: tuple[Interceptor, ...] = ()
    _keys = PerProcess(lambda _: Keys())
    _stale = PerProcess(lambda _: False)
    failures = PerProcess(lambda _: Failures())

    def __init__(self, name: str, dialer: Dialer, policy: Policy) -> None:
        self.name = name
        self.policy = policy
        self.members: list[Member] = []  # replaced, never changed
        self.metadata: Metadata | None = None  # of the member that was called last
        self.serializer_id: int = dialer.serializer.serializer_id
        self.runtime = dialer.runtime
        self.used = 0.0
        self.calls = 0  # so far; threads may lose a count
        self.retry_budget, self.hedge_budget = _budget.for_retries(), _budget.for_hedges()
        self._dialer = dialer
        self._overruled: set[str] = set()  # the methods whose marks have had their warning

    @PerProcess
    def slots(self) -> Slots:
        may_grow = self._dialer.has_default_limit and not self.policy.calls_nodes
        return Slots(self.runtime, self._dialer.max_connections, self._most_calls if may_grow else None)

    def _most_calls(self) -> int:
        """Return the limit of calls in flight. It stays low until a handshake has shown what the servers are."""
        known = [member.metadata.is_own_server for member in self.members if member.metadata is not None]
        return CALLS_PER_OWN_SERVER * len(self.members) if known and all(known) else 0

    async def _refresh(self, call: Call) -> None:
        """Renew a list of members that is stale."""

    async def refresh_if_stale(self, call: Call) -> None:
        if self._stale:
            await self._refresh(call)

    def suspect_list(self) -> None:
        """Note that a member has failed, perhaps because the list is out of date."""

    def call(self, call: Call) -> Coroutine[Any, Any, Any]:
        """Return the result of the call, or raise the method's exception, NotExecuted or OutcomeUnknown."""
        return self._intercept(call) if self.interceptors and call.method.request != DESCRIBE else self._call(call)

    async def _intercept(self, call: Call) -> Any:
        args = arguments(call.method.request, call.args)
        # This annotation is a part of the arguments, which interceptors cannot change.
        unset = call.annotations.pop(_annotations.UNSET_FIELDS, None)
        with intercept(self.interceptors, Invocation(self.name, call.name, args, call.kwargs, call.annotations)):
            if unset:
                call.annotations[_annotations.UNSET_FIELDS] = unset
            return await self._call(call)

    async def _call(self, call: Call) -> Any:
        notice_fork()
        self.used = call.started = time.monotonic()
        self.calls += 1
        call.deadline = call.started + call.timeout
        # Calls of the nodes are exempt, so that a cancelled method can still release its locks.
        if (outer_deadline := OUTER_DEADLINE.get()) and not self.policy.calls_nodes:
            call.nest(self.name, outer_deadline())
        call.is_nested = IN_SERVED_CALL.get() and not self.policy.calls_nodes
        try:
            if call.session:
                await join_session(self, call, call.session)
            if call.queued and not self.slots.enqueue(call):
                await self._wait_for_slot(call)
            result = await self._make_attempts(call)
            self._finish(call)  # not in a finally clause, where Ctrl-C could skip it
        except BaseException as error:
            self._finish(call)
            self.failures.count(call, error)
            for attempt in call.attempts:
                self.policy.note_failure(attempt, self.members)
                self.note_cancellation(call, attempt.member)
            raise
        return result

    def _finish(self, call: Call) -> None:
        if call.attempts:
            call.close_attempts()
        self.slots.release(call)
        if call.session:
            call.session.leave(call)
        if call.key is not None:
            call.key.finish()

    def note_cancellation(self, call: Call, member: Member) -> None:
        """Check a member at which a call was cancelled. The caller's own timeout may be shorter than all of ours."""
        member.probe()
        if call.attempt_timeout is not None and not call.wait and self.policy.preferred == member.location:
            self.policy.preferred = None  # a node that is cut off from the others passes its probes

    async def take_slot(self, call: Call) -> None:
        """Take a slot again, after the call has given up its first one."""
        if call.queued and not self.slots.enqueue(call):
            await self._wait_for_slot(call)

    async def _wait_for_slot(self, call: Call) -> None:
        deadline = call.deadline
        if self.metadata and call.name in self.metadata.time_limits:
            deadline = min(deadline, call.started + self.metadata.time_limits[call.name])
        if await self.slots.wait_in_queue(call, call.name, deadline):
            return
        now = time.monotonic()
        reason = (
            f"all {self.slots.permits} connections (max_connections) were busy for {now - call.started:.3g} s, "
            f"which leaves too little of its timeout of {deadline - call.started:.3g} s"
        )
        raise call.failure(self.name, reason, TIMEOUT if now >= deadline else Code.OVERLOADED)

    async def _make_attempts(self, call: Call) -> Any:
        retries, member = None, None
        if self._stale:
            await self._refresh(call)  # it may use up the time, which the retries check
        elif call.session is None and not self.runtime.closed:
            member = self.members[0] if len(self.members) == 1 else self.policy.pick(self.members)

        while True:
            ended = None
            try:
                if member is not None and (metadata := await self._send(call, member)):
                    return metadata if call.method.request == DESCRIBE else None
                if call.attempts and (ended := await first_ended(call.attempts)):
                    member = ended.member
                    return self._conclude(call, ended, retries)
            except Failed as failed:
                assert member is not None
                retries = retries or Retries(self, call)
                await retries.note_failure(member, ended, failed)
            except HandedBack as handed_back:
                assert member is not None
                call.waits = {**call.waits, member: handed_back.with_traceback(None)}
            except NotUnpacked as refusal:
                if not call.may_pack:
                    raise refusal.error from None
                call.start_over()
            retries = retries or Retries(self, call)
            member = await retries.next_member()

    async def _send(self, call: Call, member: Member) -> Metadata | None:
        """Add an attempt to the call. If it needs no reply, return the member's metadata instead."""
        now = time.monotonic()
        connection, is_sent, has_attempt = None, False, False
        try:
            member.calls.add(call)
            route = None
            if call.session is None and (connection := member.take(now)):
                needs_check = member.ejected or now > connection.trusted_until
                route = None if needs_check else connection.metadata.routes.get(call.method)
            if route is None:
                idle, connection = connection, None
                connection = await self._connect(call, member, idle)
                if connection is None:
                    return None
                route, now = self._route(call, member, connection), time.monotonic()
            assert connection is not None
            self.metadata = connection.metadata
            if call.method.request == DESCRIBE:
                return self.metadata

            request, limit = self._request(call, member, connection, route, now)
            is_sent = True
            try:
                if route.oneway:
                    await connection.stream.send(request, limit)
                else:
                    connection.begin(request)
            except TRANSPORT_ERRORS as error:
                raise Failed(error, may_have_run=True, repeatable=route.repeatable) from None
            if route.oneway:
                is_sent = False  # nothing is left of it on the connection
                return connection.metadata
            call.attempts.append(Attempt(member, connection, route.repeatable, now, limit))
            has_attempt = True
            return None
        finally:
            if not has_attempt:
                self._give_up(call, member, connection, is_reusable=not is_sent)

    def _give_up(self, call: Call, member: Member, connection: Connection | None, is_reusable: bool) -> None:
        member.calls.discard(call)
        if connection is not None and is_reusable:
            member.release(connection)
        elif connection is not None:
            connection.close()

    async def _connect(self, call: Call, member: Member, idle: Connection | None) -> Connection | None:
        if call.session is None:
            return await from_pool(self, call, member, idle)
        return await from_session(self, call, member, call.session)

    def _route(self, call: Call, member: Member, connection: Connection) -> Route:
        """Work out how the calls of a method go over a connection."""
        method, metadata = call.method, connection.metadata
        if route := metadata.routes.get(method):
            return route
        self.metadata = metadata
        member.metadata = metadata
        self.slots.resize()

        if not is_offered(method, metadata):
            missing = AttributeError(f"remote object '{self.name}' has no exposed attribute or method '{call.name}'")
            if not connection.pinned and self._others_may_offer(call, member):
                raise Failed(missing)
            self._reject(call, member, missing)

        contract = contract_for(method, metadata, self._server_decides(member, metadata))
        if method.declared and not contract and method.name not in self._overruled:
            self._overruled.add(method.name)
            log.warning(
                "%s.%s is marked %s in this client's class, but not at %s. The server decides, so it is not repeated",
                *(self.name, method.name, method.declared.name.lower(), member.uri),
            )
        route = metadata.routes[method] = Route(method, metadata, member.object_id, contract)
        return route

    def _server_decides(self, member: Member, metadata: Metadata) -> bool:
        """Report whether a server announces all its contracts. A node may only forward the calls to a stock server."""
        if self.policy.calls_nodes:
            return False
        is_go_server = metadata.max_request > 0 and not self._dialer.is_node(member.uri.location)
        return metadata.sessionless or is_go_server

    def _others_may_offer(self, call: Call, lacking: Member) -> bool:
        """Report whether another member may have the method, as during a rolling upgrade."""
        if not self.policy.spreads_calls or call.name.startswith("__"):
            return False
        return any(_may_offer(call, member) for member in self.members if member is not lacking)

    def _request(
        self, call: Call, member: Member, connection: Connection, route: Route, now: float
    ) -> tuple[bytes, float]:
        """Return the message for an attempt, and when the attempt times out."""
        if route.contract:
            self._identify(call, route)
        elif call.maybe_ran:
            raise Failed(errors.ProtocolError("this server does not allow the call to be repeated"))

        if route.time_limit is not None:
            call.deadline = min(call.deadline, call.started + route.time_limit)
        limit = call.deadline
        if call.attempt_timeout is not None:
            limit = min(limit, now + call.wait + call.attempt_timeout * call.timeout_factor)

        hand_back = route.hands_back and not connection.pinned and self._may_go_elsewhere(call, member)
        try:
            return route.request(call, connection, limit, hand_back), limit
        except errors.ProtocolError as error:
            self._reject(call, member, error)

    def _identify(self, call: Call, route: Route) -> None:
        """Give a call that may be sent again what lets the servers recognize it."""
        if call.key is not None:
            return
        if route.is_numbered:
            call.key = self._keys.next()
            call.annotations[_annotations.IDEMPOTENCY_KEY] = call.key.annotation
        elif not call.id:
            call.id = fresh_id()

    def _may_go_elsewhere(self, call: Call, member: Member) -> bool:
        """Report whether a member should hand the call back if it is busy. Each is asked once, the last one too."""
        if member in call.waits or not self.policy.spreads_calls:
            return False
        return any(each is not member and each.is_healthy for each in self.members)

    def _conclude(self, call: Call, attempt: Attempt, retries: Retries | None) -> Any:
        """Return the result of an attempt that has ended, and give up its connection."""
        member, connection = attempt.member, attempt.connection
        member.calls.discard(call)
        call.attempts.remove(attempt)
        if attempt.error is not None:
            connection.close()
            self.slots.observe_failure(call.name, time.monotonic() - attempt.sent)
            raise Failed(attempt.error, may_have_run=True, repeatable=attempt.repeatable)

        reply, keeps_connection = attempt.reply, False
        try:
            try:
                value = connection.decode(reply, call.typed)
            except NotUnpacked:
                raise
            except Exception:
                call.has_raised = bool(reply.flags & FLAGS_EXCEPTION)
                call.has_returned = not call.has_raised
                raise
            outcome = classify(reply.flags, reply.annotations, value)
            if outcome is RETURNED:
                self.policy.note_result(attempt)
            elif outcome is RAISED:
                self.policy.note_exception(attempt, self.members)
            elif outcome is Outcome.ITERATOR:
                value, keeps_connection = self._iterator(call, attempt), True
            else:
                self._fail(call, attempt, outcome, value)
            self._note_answer(call, attempt, retries)
        finally:
            if not keeps_connection:
                member.release(connection)
        if outcome is RAISED:
            call.has_raised = True
            raise with_remote_traceback(as_received(value, call.name), member.location)
        return value

    def _iterator(self, call: Call, attempt: Attempt) -> AsyncRemoteIterator:
        stream = attempt.reply.annotations.pop(_annotations.STREAM, None)
        if not stream:
            raise errors.ProtocolError("the result is an iterator, but the server does not allow streaming")
        self.policy.note_result(attempt)
        stream_id = bytes(stream).decode()
        items = AsyncRemoteIterator(attempt.member, attempt.connection, call.session, stream_id, call.timeout)
        items.heeds_outer_deadline = not self.policy.calls_nodes
        return items

    def _note_answer(self, call: Call, attempt: Attempt, retries: Retries | None) -> None:
        now = time.monotonic()
        self.slots.admission.observe(call.method.name, now - attempt.sent, now)
        if attempt.member.ejected:
            attempt.member.readmit()
        if retries is not None:
            retries.note_answer()
            for other in call.attempts:
                if other.sent < attempt.sent:
                    self.policy.note_failure(other, self.members)

        annotations = attempt.reply.annotations
        if _annotations.LEADER in annotations:
            self.policy.note_leader(bytes(annotations[_annotations.LEADER]).decode(errors="replace"), self.members)
        current_context.response_annotations = end_to_end(annotations) if annotations else {}

    def _fail(self, call: Call, attempt: Attempt, outcome: Outcome, error: Exception) -> NoReturn:
        """End an attempt whose reply is no answer of the method."""
        match outcome:
            case Outcome.HANDED_BACK:
                attempt.member.readmit()
                raise HandedBack(attempt.reply.annotations[_annotations.HAND_BACK])
            case Outcome.BUSY | Outcome.UNAVAILABLE:
                raise Failed(error)
            case Outcome.UNKNOWN:
                raise Failed(error, may_have_run=True, repeatable=attempt.repeatable)
            case Outcome.KEY_EXPIRED:
                call.maybe_ran = True
        self._reject(call, attempt.member, error)

    def _reject(self, call: Call, member: Member, error: Exception) -> NoReturn:
        """End a call that no member would take. An earlier attempt may have run, though, or may still be answered."""
        if call.attempts:
            raise Failed(error) from None
        if not call.maybe_ran:
            raise error from None
        call.note_error(member, error)
        raise call.failure(self.name, "its repetition was rejected")


def _may_offer(call: Call, member: Member) -> bool:
    """Report whether a call should wait for a member that may have its method. One that is slow is not dead."""
    error = call.errors.get(member.location)
    if member.fallback or not (error is None or isinstance(error, TimeoutError)):
        return False
    if error is None and not member.ejected:
        return True
    if member.metadata is not None:
        return is_offered(call.method, member.metadata)
    # It has never answered a handshake. The method may as well be misspelt, so the patience is limited.
    return time.monotonic() - call.started < min(call.timeout / 2, _PATIENCE_WITH_STRANGER)
