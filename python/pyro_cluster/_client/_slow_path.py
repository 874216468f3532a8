"""The slow path, which handles every kind of call, server and failure.

Each attempt has three steps: get a connection (_connect.py), send the request (_route.py), and classify the reply
(_outcome.py). If it brings no answer, _retries.py decides what follows.
"""

from __future__ import annotations

import functools
import time
from typing import Any, NoReturn

from Pyro5 import errors
from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_EXCEPTION

from .._codec import _annotations
from .._codec._encoding import NotUnpacked
from .._codec._large import Pieces
from .._codec._remote_exceptions import with_remote_traceback
from .._codec._wire import MAX_MULTIPLEXED_REQUEST
from .._errors import as_received
from .._io._runtime import log
from ._attempt import Attempt, first_ended
from ._call import DESCRIBE, Call, end_to_end
from ._connect import from_pool, from_session
from ._connection import Connection, Metadata, NotSent
from ._group import Group
from ._iterator import AsyncRemoteIterator
from ._member import TRANSPORT_ERRORS, Member
from ._multiplexing import prepare_attempt
from ._outcome import RAISED, RETURNED, Declined, Failed, Outcome, Pushback, classify, without_naming_error
from ._outlier import Step
from ._retries import Retries
from ._route import Route, contract_for, is_offered
from ._tracer import Ending

_UNKNOWN_MEMBER_TIMEOUT = 5.0  # seconds

_INHERITED = ": if its class inherits that from a library, override it to expose it"


class _NeedsPlain(Exception):
    """The request must not go over the lane that the attempt has got."""


class SlowPath:
    """Makes the attempts of one call, which has its slot."""

    __slots__ = ("_call", "_group", "_retries")

    def __init__(self, group: Group, call: Call) -> None:
        self._group = group
        self._call = call
        self._retries: Retries | None = None  # most calls need none

    async def go_on(self, member: Member | None) -> Any:
        """Return the result. ``member`` gets the next attempt; the fast path may have left an open one instead."""
        call, tracer = self._call, self._group.tracer
        waiting_since = call.attempts[0].sent if call.attempts else None
        while True:
            ended = None
            try:
                if member is not None and call.may_multiplex:
                    member = await self._prepare(member)
                if member is not None and (metadata := await self._send(member)):
                    return metadata if call.method.request == DESCRIBE else None
                if call.attempts and (ended := await first_ended(call.attempts, call.check_every, waiting_since)):
                    member = ended.member
                    return self._conclude_traced(ended) if tracer else self._conclude(ended)
            except Failed as failed:
                assert member is not None
                await self._begin_retries().note_failure(member, ended, failed)
            except Declined as declined:
                assert member is not None
                self._begin_retries().note_decline(member, declined)
            except Pushback as pushed_back:
                assert member is not None
                call.waits = {**call.waits, member: pushed_back.with_traceback(None)}
            except _NeedsPlain:
                continue
            except NotUnpacked as refusal:
                if not call.may_pack:
                    raise refusal.error from None
                call.start_over()
            waiting_since = None
            member = await self._begin_retries().next_member()
            if tracer and member:
                tracer.chosen(call, member)

    def _begin_retries(self) -> Retries:
        if self._retries is None:
            self._retries = Retries(self._group, self._call)
        return self._retries

    async def _prepare(self, chosen: Member) -> Member | None:
        unfit = self._retries.unfit_members() if self._retries is not None else ()
        member = await prepare_attempt(self._group, self._call, chosen, unfit)
        if self._retries is not None and self._is_hedge_for_slowness(chosen):
            self._retries.hedge = member
        return member

    async def _send(self, member: Member) -> Metadata | None:
        """Add an attempt to the call. If it needs no reply, return the member's metadata instead."""
        group, call, now = self._group, self._call, time.monotonic()
        connection = None
        is_sent = has_attempt = False
        try:
            member.calls.add(call)
            route = None
            if call.session is None and (connection := member.take(now, call.holder, not call.wants_lane)):
                if call.attempts and not group.policy.calls_nodes:
                    connection.trusted_until = 0.0  # A hedge pings first, so that its silence counts for max_crashes.
                needs_check = member.ejected or now > connection.trusted_until
                route = None if needs_check else connection.metadata.derived.get(call.method)
            if route is None:
                idle, connection = connection, None
                connection = await self._connect(member, idle)
                if connection is None:
                    return None
                route = self._route(member, connection)
                now = time.monotonic()
            assert connection is not None
            group.metadata = connection.metadata
            if call.method.request == DESCRIBE:
                return connection.metadata

            request, limit = self._request(member, connection, route, now)
            if route.oneway or len(request) > MAX_MULTIPLEXED_REQUEST:
                call.needs_plain = True
                if connection.is_lane:
                    raise _NeedsPlain
            group.returns_stream.setdefault(call.name, False)
            is_sent = True
            if route.oneway:
                await self._send_oneway(member, connection, route, bytes(request), limit)
                is_sent = False  # No reply is due, so the connection can be reused.
                return connection.metadata

            attempt = Attempt(member, connection, route.repeatable, now, limit)
            try:
                connection.begin(request)
            except TRANSPORT_ERRORS as error:
                attempt.error = error
            if group.tracer:
                group.tracer.sent(call, member, expects_reply=True)
            call.add_attempt(attempt, route.may_be_hedged)
            has_attempt = True
            return None
        finally:
            if not has_attempt:
                self._give_up(member, connection, is_reusable=not is_sent)

    async def _send_oneway(
        self, member: Member, connection: Connection, route: Route, request: bytes, limit: float
    ) -> None:
        try:
            await connection.stream.send(request, limit)
        except TRANSPORT_ERRORS as error:
            raise Failed(error, may_have_run=True, repeatable=route.repeatable) from None
        if self._group.tracer:
            self._group.tracer.sent(self._call, member, expects_reply=False)

    def _give_up(self, member: Member, connection: Connection | None, is_reusable: bool) -> None:
        member.calls.discard(self._call)
        if connection is not None and is_reusable:
            member.release(connection)
        elif connection is not None:
            connection.close()

    async def _connect(self, member: Member, idle: Connection | None) -> Connection | None:
        call = self._call
        if call.session is None:
            return await from_pool(self._group, call, member, idle)
        return await from_session(self._group, call, member, call.session)

    def _route(self, member: Member, connection: Connection) -> Route:
        """Work out how the calls of a method go over a connection."""
        group, method, metadata = self._group, self._call.method, connection.metadata
        route: Route | None = metadata.derived.get(method)
        if route is not None:
            return route
        group.metadata = metadata
        member.metadata = metadata
        group.slots.resize()

        if not is_offered(method, metadata):
            advice = _INHERITED if metadata.is_package or metadata.is_replicated else ""
            missing = AttributeError(
                f"remote object '{group.name}' has no exposed attribute or method '{method.name}'{advice}"
            )
            if not connection.pinned and self._others_may_offer(member):
                raise Failed(missing)
            self._reject(member, missing)

        contract = contract_for(method, metadata, self._server_decides(member, metadata))
        if method.declared and not contract and method.name not in group.overruled:
            group.overruled.add(method.name)
            log.warning(
                "%s.%s is marked %s in this client's class, but not at %s. The server decides, so it is not repeated",
                *(group.name, method.name, method.declared.name.lower(), member.uri),
            )
        route = metadata.derived[method] = Route(method, connection, member.object_id, contract)
        return route

    def _server_decides(self, member: Member, metadata: Metadata) -> bool:
        """Report whether a server announces all its contracts. A node may only forward the calls to a stock server."""
        if self._group.policy.calls_nodes:
            return False
        is_go_server = metadata.max_request > 0 and not member.is_node
        return metadata.sessionless or is_go_server

    def _others_may_offer(self, lacking: Member) -> bool:
        """Report whether another member may have the method, as during a rolling upgrade."""
        group, call = self._group, self._call
        if not group.policy.spreads_calls or call.key_hash is not None or call.name.startswith("__"):
            return False
        return any(_may_offer(call, member) for member in group.members if member is not lacking)

    def _request(
        self, member: Member, connection: Connection, route: Route, now: float
    ) -> tuple[bytes | Pieces, float]:
        """Return the message for an attempt, and when the attempt times out."""
        call = self._call
        if route.contract:
            route.identify(call, self._group.keys)
        elif call.maybe_ran or call.raised is not None:
            raise Failed(errors.ProtocolError("this server does not allow the call to be repeated"))

        if route.time_limit is not None:
            call.deadline = min(call.deadline, call.started + route.time_limit)
        limit = call.deadline
        if call.attempt_timeout is not None:
            limit = min(limit, now + call.wait + call.attempt_timeout * call.timeout_factor)

        # Each member is asked once to push back if it is busy, the last one too.
        is_tied = connection.pinned or call.key_hash is not None
        may_ask = route.offers_pushback and not is_tied and member not in call.waits
        may_push_back = may_ask and (self._is_hedge_for_slowness(member) or self._group.has_alternative_to(member))
        try:
            return route.request(call, connection, limit, may_push_back), limit
        except errors.ProtocolError as error:
            self._reject(member, error)

    def _is_hedge_for_slowness(self, member: Member) -> bool:
        """Report whether a member has the hedge of ``hedge_after``, while the first attempt is still open."""
        return self._retries is not None and self._retries.hedge is member and bool(self._call.attempts)

    def _conclude_traced(self, attempt: Attempt) -> Any:
        assert self._group.tracer is not None
        ending: Ending = "failed"
        try:
            result = self._conclude(attempt)
            ending = "ok"
            return result
        except Pushback:
            ending = "handed back"
            raise
        finally:
            self._group.tracer.ended(self._call, attempt.member, ending)

    def _conclude(self, attempt: Attempt) -> Any:
        """Return the result of an attempt that has ended, and give up its connection."""
        group, call = self._group, self._call
        member, connection = attempt.member, attempt.connection
        member.calls.discard(call)
        call.attempts.remove(attempt)
        if attempt.error is not None:
            connection.close()
            if isinstance(attempt.error, NotSent):
                raise Failed(attempt.error)
            group.slots.observe_failure(call.name, time.monotonic() - attempt.sent)
            raise Failed(attempt.error, may_have_run=True, repeatable=attempt.repeatable)

        member.answered_at = time.monotonic()
        reply = attempt.reply
        keeps_connection = False
        try:
            try:
                value = connection.decode(reply, call.typed)
            except NotUnpacked:
                raise
            except Exception as error:
                if self._is_hedge_for_slowness(member):
                    raise Declined(error, has_run=True) from None
                call.has_raised = bool(reply.flags & FLAGS_EXCEPTION)
                call.has_returned = not call.has_raised
                raise
            outcome = classify(reply.flags, reply.annotations, value)
            call.has_bulky_reply = reply.size > MAX_MULTIPLEXED_REQUEST or outcome is Outcome.ITERATOR
            if outcome is RETURNED:
                member.failures.end_streak(call.name)
                self._note_result(attempt)
            elif outcome is RAISED:
                member.failures.extend_streak(call.name)
                group.policy.note_exception(attempt, group.members)
                value = with_remote_traceback(as_received(value, call.name), member.location)
                value = without_naming_error(value, member.object_id)
                if self._goes_on_after(attempt, value):
                    member.readmit()
                    call.raised_annotations = end_to_end(reply.annotations)
                    raise Declined(value, has_run=True)
            elif outcome is Outcome.ITERATOR:
                value = self._iterator(attempt)
                keeps_connection = True
            else:
                self._fail(attempt, outcome, value)
            self._note_answer(attempt)
        finally:
            if not keeps_connection:
                member.release(connection)
        if outcome is RAISED:
            call.has_raised = True
            raise value
        return value

    def _note_result(self, attempt: Attempt) -> None:
        if attempt.is_late:
            attempt.member.failures.note_late_result()
        else:
            self._group.policy.note_result(attempt.member, attempt.sent)

    def _goes_on_after(self, attempt: Attempt, error: BaseException) -> bool:
        """Report whether the call continues after an exception of its method."""
        call = self._call
        if self._is_hedge_for_slowness(attempt.member):
            return True  # A hedge must not fail a call that would have succeeded without it.
        is_covered = call.options.retries(error) and attempt.repeatable
        return is_covered and self._group.policy.spreads_calls and call.may_move_from(attempt)

    def _iterator(self, attempt: Attempt) -> AsyncRemoteIterator:
        call, group, policy = self._call, self._group, self._group.policy
        stream = attempt.reply.annotations.pop(_annotations.STREAM, None)
        if not stream:
            raise errors.ProtocolError("the result is an iterator, but the server does not allow streaming")
        self._note_result(attempt)
        group.returns_stream[call.name] = True
        stream_id = bytes(stream).decode()
        items = AsyncRemoteIterator(
            attempt.member, attempt.connection, call.session, stream_id, call.timeout, call.name
        )
        items.heeds_outer_deadline = not policy.calls_nodes
        if policy.spreads_calls:
            items._on_end = functools.partial(_note_end_of_stream, group, attempt, call.name)
        return items

    def _note_answer(self, attempt: Attempt) -> None:
        group, call, now = self._group, self._call, time.monotonic()
        group.slots.admission.observe(call.method.name, now - attempt.sent, now)
        if attempt.member.ejected:
            attempt.member.readmit()
        if self._retries is not None:
            self._retries.note_answer()
            for other in call.attempts:
                if other.sent < attempt.sent and not other.is_late:
                    group.policy.note_failure(other, group.members)

        annotations = attempt.reply.annotations
        if _annotations.LEADER in annotations:
            leader = bytes(annotations[_annotations.LEADER]).decode(errors="replace")
            group.policy.note_leader(leader, group.members)
        if _annotations.IS_LEADER in annotations:
            group.policy.note_answer_of_leader(attempt.member)
        current_context.response_annotations = end_to_end(annotations) if annotations else {}

    def _fail(self, attempt: Attempt, outcome: Outcome, error: Exception) -> NoReturn:
        """End an attempt whose reply is neither a result nor an exception of the method."""
        match outcome:
            case Outcome.PUSHED_BACK:
                attempt.member.readmit()
                raise Pushback(attempt.reply.annotations[_annotations.PUSHBACK])
            case Outcome.DECLINED:
                attempt.member.readmit()
                attempt.member.failures.extend_streak(self._call.name)
                self._group.policy.note_exception(attempt, self._group.members)
                raise Declined(with_remote_traceback(error, attempt.member.location), has_run=False)
            case Outcome.BUSY | Outcome.UNAVAILABLE:
                raise Failed(error)
            case Outcome.UNKNOWN:
                raise Failed(error, may_have_run=True, repeatable=attempt.repeatable)
            case Outcome.GIVEN_UP:
                self._call.lost_attempts += 1
        self._reject(attempt.member, error)

    def _reject(self, member: Member, error: Exception) -> NoReturn:
        """End a call that no member would take. An earlier attempt may have run, though, or may still be answered."""
        call = self._call
        if call.attempts:
            raise Failed(error) from None
        if not call.maybe_ran and call.raised is None:
            raise error from None
        call.note_error(member, error)
        raise call.failure(self._group.name, "its repetition was rejected")


def _note_end_of_stream(group: Group, attempt: Attempt, method: str, has_raised: bool, step: Step) -> None:
    """Record how a generator has ended. Its opening proves little, since its body had not run by then."""
    attempt.member.failures.note_end_of_stream(has_raised)
    if has_raised:
        attempt.member.failures.extend_streak(method)
        group.policy.note_exception(attempt, group.members, step)
    else:
        attempt.member.failures.end_streak(method)


def _may_offer(call: Call, member: Member) -> bool:
    """Report whether a call should wait for a member that may have its method. A timeout does not rule it out."""
    error = call.errors.get(member.location)
    if member.fallback or not (error is None or isinstance(error, TimeoutError)):
        return False
    if error is None and not member.ejected:
        return True
    if member.metadata is not None:
        return is_offered(call.method, member.metadata)
    # It has never answered a handshake. The method may as well be misspelt, so the wait is limited.
    return time.monotonic() - call.started < min(call.timeout / 2, _UNKNOWN_MEMBER_TIMEOUT)
